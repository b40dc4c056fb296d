//! Opens a file, and creates its tables.

use std::fs::OpenOptions;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use rusqlite::config::DbConfig::{
    SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, SQLITE_DBCONFIG_WRITABLE_SCHEMA,
};
use rusqlite::{Connection, ErrorCode};

/// Format 2 adds the table `contents` to format 1.
pub(super) const FORMAT: i64 = 2;

const TABLES: &str = "
    BEGIN IMMEDIATE;
    CREATE TABLE IF NOT EXISTS archives (name TEXT PRIMARY KEY, checksum INTEGER NOT NULL, data BLOB NOT NULL);
    CREATE TABLE IF NOT EXISTS logs (name TEXT, number INTEGER, data BLOB NOT NULL, PRIMARY KEY (name, number));
    CREATE TABLE IF NOT EXISTS decisions (key TEXT PRIMARY KEY, revision INTEGER NOT NULL, value BLOB NOT NULL);
    CREATE TABLE IF NOT EXISTS clock AS SELECT 0 AS revision;";

const CONTENTS: &str = "
    CREATE TABLE IF NOT EXISTS contents (id BLOB PRIMARY KEY, segments BLOB NOT NULL, data BLOB NOT NULL);
    PRAGMA user_version = 2;";

/// The processes that serve each group. Earlier releases ignore the table, so it is a part of format 1.
const USERS: &str = "CREATE TABLE IF NOT EXISTS users (name TEXT, process INTEGER, seen INTEGER NOT NULL, PRIMARY KEY (name, process)) WITHOUT ROWID";

/// How long a write waits for the lock of another process. Keep it below `LIMIT` in `store/deadline.rs`, which also covers this wait.
const BUSY: Duration = Duration::from_secs(2);
/// How long a process waits for another one that creates the same file.
const CREATION: Duration = Duration::from_secs(30);
/// How long another process may need from the creation of the file to its first write.
const FIRST_WRITE: Duration = Duration::from_millis(500);

/// Creates a file that only its owner can read on Unix.
pub(super) fn create_private(path: &Path) -> io::Result<std::fs::File> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create_new(true).open(path)
}

/// Whether an existing file is empty, and no other process is just creating it. SQLite takes a file of one byte as empty.
pub(super) fn stays_empty(path: &Path) -> bool {
    let began = Instant::now();
    while std::fs::metadata(path).is_ok_and(|file| file.len() <= 1) {
        if began.elapsed() >= FIRST_WRITE {
            return true;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    false
}

pub(super) fn connect(path: &Path) -> rusqlite::Result<Connection> {
    let connection = Connection::open(path)?;
    connection.busy_timeout(BUSY)?;
    // The `-wal` and `-shm` files remain after a stop, because the next start could not create them on a full disk.
    connection.set_db_config(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
    // A container may have no temporary directory.
    set(&connection, "PRAGMA temp_store = MEMORY")?;
    erase_deleted_data(&connection)?;
    Ok(connection)
}

/// SQLite only reads a file that is shorter than its header says if the schema is writable.
pub(super) fn connect_leniently(path: &Path) -> rusqlite::Result<Connection> {
    let connection = connect(path)?;
    connection.set_db_config(SQLITE_DBCONFIG_WRITABLE_SCHEMA, true)?;
    Ok(connection)
}

/// A deleted secret must not stay in a free page.
pub(super) fn erase_deleted_data(connection: &Connection) -> rusqlite::Result<()> {
    set(connection, "PRAGMA secure_delete = ON")
}

/// Moves the write-ahead log into the file. Returns whether no other process prevented that.
pub(super) fn empty_wal(connection: &Connection) -> rusqlite::Result<bool> {
    Ok(number(connection, "PRAGMA wal_checkpoint(TRUNCATE)")? == 0)
}

/// Like [`empty_wal`], but does not wait for a reader such as a backup.
pub(super) fn try_empty_wal(connection: &Connection) -> rusqlite::Result<bool> {
    connection.busy_timeout(Duration::ZERO)?;
    let result = empty_wal(connection);
    connection.busy_timeout(BUSY)?;
    result
}

/// Returns the format of the file, after creating the tables of an empty one.
pub(super) fn format(connection: &Connection) -> rusqlite::Result<i64> {
    patiently(connection, || {
        match number(connection, "PRAGMA user_version")? {
            0 => set(connection, "PRAGMA journal_mode = WAL")
                .and_then(|()| connection.execute_batch(TABLES))
                .and_then(|()| connection.execute_batch(CONTENTS))
                .and_then(|()| connection.execute_batch("COMMIT"))
                .map(|()| FORMAT),
            format => Ok(format),
        }
    })
}

/// Turns a file of format 1 into one of format 2, and returns the format. The transaction writes the first group that refers to
/// contents, so a full disk or a crash leaves a valid file of one format or the other. Groups of format 1 stay readable in both.
pub(super) fn upgrade(transaction: &Connection) -> rusqlite::Result<i64> {
    match number(transaction, "PRAGMA user_version")? {
        1 => transaction.execute_batch(CONTENTS).map(|()| FORMAT),
        format => Ok(format),
    }
}

pub(super) fn has_contents(connection: &Connection) -> rusqlite::Result<bool> {
    Ok(number(connection, "PRAGMA user_version")? > 1)
}

pub(super) fn unsupported(format: i64) -> String {
    format!("format {format} is not supported; this release reads formats 1 and {FORMAT}")
}

/// Sets the options that a backup or an earlier release lacks.
pub(super) fn complete(connection: &Connection) -> rusqlite::Result<()> {
    patiently(connection, || {
        set(connection, "PRAGMA journal_mode = WAL")?;
        set(connection, "PRAGMA journal_size_limit = 8388608")
    })
}

/// Runs a `PRAGMA` that returns its new value. In `execute_batch`, that row is an error with rusqlite 0.32 to 0.34 and `bundled-full`.
pub(super) fn set(connection: &Connection, pragma: &str) -> rusqlite::Result<()> {
    let mut statement = connection.prepare(pragma)?;
    let mut rows = statement.query([])?;
    while rows.next()?.is_some() {}
    Ok(())
}

/// Whether a version of SQLite, such as 3,051,002 for 3.51.2, can corrupt a file that two connections write. SQLite calls this the
/// WAL-reset bug, and has corrected it in three branches.
pub(super) fn has_wal_fault(version: i32) -> bool {
    !matches!(version, 3_044_006..3_045_000 | 3_050_007..3_051_000 | 3_051_003..)
}

/// Returns whether the file has the table of users. A full or locked file works without it.
pub(super) fn add_users(connection: &Connection) -> bool {
    connection.execute_batch(USERS).is_ok()
}

pub(super) fn number(connection: &Connection, query: &str) -> rusqlite::Result<i64> {
    connection.prepare(query)?.query_row([], |row| row.get(0))
}

pub(super) fn is_read_only(error: &rusqlite::Error) -> bool {
    error.sqlite_error_code() == Some(ErrorCode::ReadOnly)
}

pub(super) fn is_full(error: &rusqlite::Error) -> bool {
    error.sqlite_error_code() == Some(ErrorCode::DiskFull)
}

pub(super) fn is_busy(error: &rusqlite::Error) -> bool {
    matches!(
        error.sqlite_error_code(),
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked)
    )
}

/// SQLite does not wait for the lock when it changes the journal mode.
fn patiently<T>(
    connection: &Connection,
    work: impl Fn() -> rusqlite::Result<T>,
) -> rusqlite::Result<T> {
    let began = Instant::now();
    loop {
        match work() {
            Err(error) if is_busy(&error) && began.elapsed() < CREATION => {
                if !connection.is_autocommit() {
                    connection.execute_batch("ROLLBACK")?;
                }
                std::thread::sleep(Duration::from_millis(10));
            }
            result => return result,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sqlite_of_rusqlite_before_0_39_has_the_wal_fault() {
        for faulty in [3_044_005, 3_046_000, 3_050_006, 3_051_001, 3_051_002] {
            assert!(has_wal_fault(faulty), "{faulty}");
        }
        for corrected in [3_044_006, 3_050_007, 3_051_003, 3_053_000] {
            assert!(!has_wal_fault(corrected), "{corrected}");
        }
    }
}
