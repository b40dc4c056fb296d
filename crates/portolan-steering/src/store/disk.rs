use std::collections::HashMap;
use std::fmt::{self, Display};
use std::fs::OpenOptions;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rusqlite::config::DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE;
use rusqlite::{Connection, OptionalExtension, TransactionBehavior};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{block_in_place, spawn_blocking};

use super::interface::{DecisionStore, StoreFuture};
use crate::archive::{Archive, Encoder, Secrets, decode};
use crate::config::digest;
use crate::lock::lock;
use crate::store_error::StoreError;

const FORMAT: i64 = 1;
const SCHEMA: &str = "
    PRAGMA journal_mode = WAL;
    BEGIN IMMEDIATE;
    CREATE TABLE IF NOT EXISTS archives (name TEXT PRIMARY KEY, checksum INTEGER NOT NULL, data BLOB NOT NULL);
    CREATE TABLE IF NOT EXISTS logs (name TEXT, number INTEGER, data BLOB NOT NULL, PRIMARY KEY (name, number));
    CREATE TABLE IF NOT EXISTS decisions (key TEXT PRIMARY KEY, revision INTEGER NOT NULL, value BLOB NOT NULL);
    CREATE TABLE IF NOT EXISTS clock AS SELECT 0 AS revision;
    PRAGMA user_version = 1;
    COMMIT;";

/// A log is rewritten when it has this many entries, or has grown by its first entry plus [`SLACK`] bytes.
const MAX_ENTRIES: i64 = 1024;
const SLACK: usize = 64 << 10;

/// The time between two checks for decisions of other processes.
const POLL: Duration = Duration::from_millis(100);

/// Stores publications and decisions in an SQLite database. Clones share the connection.
///
/// Each write is a transaction, and survives the end of the process at any point. A power failure can undo the last
/// publications, but no decision. Several processes on one machine can use the same file. Network file systems are not
/// supported.
///
/// ```no_run
/// use portolan_steering::{DiskStore, Steering};
///
/// let steering = Steering::builder().with_disk(DiskStore::open("/var/lib/control-plane/state.db")?);
/// # Ok::<(), portolan_steering::StoreError>(())
/// ```
#[derive(Clone)]
pub struct DiskStore {
    path: Arc<Path>,
    database: Arc<Mutex<Database>>,
}

struct Database {
    connection: Connection,
    logs: HashMap<String, Log>,
}

/// The log of a group as this process wrote it.
struct Log {
    encoder: Encoder,
    entries: i64,
    /// The bytes that can be appended before the log is rewritten.
    room: usize,
    /// The checksums of the log without and with its index.
    chain: i64,
    checksum: i64,
}

impl DiskStore {
    /// Opens or creates a database. On Unix, only its owner can read a new file.
    ///
    /// # Errors
    /// The directory does not exist, the file is not writable or is not a database, or a newer release has written it.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, StoreError> {
        let path = path.as_ref();
        let mut options = OpenOptions::new();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        // Closing an existing file would release the locks that SQLite holds on it.
        match options.write(true).create_new(true).open(path).map(drop) {
            Err(error) if !path.exists() => return Err(error_at(path, error)),
            _ => {}
        }
        let connection = Connection::open(path).map_err(|error| error_at(path, error))?;
        let database = Arc::new(Mutex::new(Database {
            connection,
            logs: HashMap::new(),
        }));
        let store = Self {
            path: path.into(),
            database,
        };
        match store.run(|database| database.number("PRAGMA user_version"))? {
            0 => store.run(|database| database.connection.execute_batch(SCHEMA))?,
            FORMAT => {}
            other => {
                return Err(error_at(
                    path,
                    format!("format {other} is not supported; this release reads format {FORMAT}"),
                ));
            }
        }
        store.run(|database| {
            // The `-wal` and `-shm` files remain after a stop, because the next start could not create them on a full disk.
            database
                .connection
                .set_db_config(SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true)?;
            database.number("PRAGMA journal_size_limit = 8388608")
        })?;
        store.with_max_size(1 << 30)
    }

    /// Limits the size of the database, in bytes. Default: 1 GiB. At the limit, the store behaves as on a full disk. The
    /// write-ahead log needs some MiB in addition, or the size of the largest group.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn with_max_size(self, bytes: u64) -> Result<Self, StoreError> {
        self.run(|database| {
            let pages = bytes / database.number("PRAGMA page_size")?.unsigned_abs();
            database.number(&format!("PRAGMA max_page_count = {}", pages.max(1)))
        })?;
        Ok(self)
    }

    pub(crate) fn groups(&self) -> Result<Vec<String>, StoreError> {
        self.run(|database| {
            let mut names = database.connection.prepare("SELECT name FROM archives")?;
            names.query_map([], |row| row.get(0))?.collect()
        })
    }

    pub(crate) fn load(&self, group: &str) -> Result<Archive, StoreError> {
        let bytes = self.run(|database| database.load(group))?;
        decode(&bytes.ok_or_else(|| {
            error_at(
                &self.path,
                "the checksum of the stored publications is wrong",
            )
        })?)
    }

    /// Replaces the archive of a group. Deletes it if it has no model.
    pub(crate) fn save(
        &self,
        group: &str,
        archive: &Archive,
        secrets: Secrets,
    ) -> Result<(), StoreError> {
        let save = || self.run(|database| database.save(group, archive, secrets));
        match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
            Ok(RuntimeFlavor::MultiThread) => block_in_place(save),
            _ => save(),
        }
    }

    fn run<T>(
        &self,
        work: impl FnOnce(&mut Database) -> rusqlite::Result<T>,
    ) -> Result<T, StoreError> {
        work(&mut lock(&self.database)).map_err(|error| error_at(&self.path, error))
    }

    fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> StoreFuture<'_, T> {
        let store = self.clone();
        let work = move || store.run(|database| work(&mut database.connection));
        Box::pin(async { spawn_blocking(work).await.map_err(StoreError::new)? })
    }
}

impl DecisionStore for DiskStore {
    fn get<'a>(&'a self, key: &'a str) -> StoreFuture<'a, Option<(u64, Vec<u8>)>> {
        let key = key.to_owned();
        self.spawn(move |connection| {
            let query = "SELECT revision, value FROM decisions WHERE key = ?";
            connection
                .query_row(query, [key], |row| Ok((revision(row)?, row.get(1)?)))
                .optional()
        })
    }

    fn list<'a>(&'a self, prefix: &'a str) -> StoreFuture<'a, (u64, Vec<(String, u64)>)> {
        let prefix = prefix.to_owned();
        self.spawn(move |connection| {
            let transaction = connection.transaction()?;
            let mut keys = transaction
                .prepare("SELECT revision, key FROM decisions WHERE instr(key, ?) = 1")?;
            let keys = keys.query_map([prefix], |row| Ok((row.get(1)?, revision(row)?)))?;
            Ok((clock(&transaction)?, keys.collect::<Result<_, _>>()?))
        })
    }

    fn swap<'a>(
        &'a self,
        key: &'a str,
        expected: u64,
        value: Option<Vec<u8>>,
    ) -> StoreFuture<'a, bool> {
        let key = key.to_owned();
        self.spawn(move |connection| {
            connection.execute_batch("PRAGMA synchronous = FULL")?;
            let transaction =
                connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            let current = transaction.query_row(
                "SELECT revision FROM decisions WHERE key = ?",
                [&key],
                revision,
            );
            if current.optional()?.unwrap_or(0) != expected {
                return Ok(false);
            }
            transaction.execute("UPDATE clock SET revision = revision + 1", [])?;
            match value {
                Some(value) => transaction.execute(
                    "REPLACE INTO decisions SELECT ?, revision, ? FROM clock",
                    (key, value),
                )?,
                None => transaction.execute("DELETE FROM decisions WHERE key = ?", [key])?,
            };
            transaction.commit().map(|()| true)
        })
    }

    fn changed(&self, after: u64) -> StoreFuture<'_, ()> {
        Box::pin(async move {
            while self.spawn(|connection| clock(connection)).await? == after {
                tokio::time::sleep(POLL).await;
            }
            Ok(())
        })
    }
}

impl fmt::Debug for DiskStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DiskStore").field(&self.path).finish()
    }
}

impl Database {
    fn number(&self, query: &str) -> rusqlite::Result<i64> {
        self.connection.query_row(query, [], |row| row.get(0))
    }

    /// The log and the index of a group, if their checksum is right.
    fn load(&mut self, group: &str) -> rusqlite::Result<Option<Vec<u8>>> {
        let transaction = self.connection.transaction()?;
        let mut entries =
            transaction.prepare("SELECT data FROM logs WHERE name = ? ORDER BY number")?;
        let mut parts: Vec<Vec<u8>> = entries
            .query_map([group], |row| row.get(0))?
            .collect::<Result<_, _>>()?;
        let query = "SELECT checksum, data FROM archives WHERE name = ?";
        let (checksum, index): (i64, _) =
            transaction.query_row(query, [group], |row| row.try_into())?;
        parts.push(index);
        let found = parts.iter().fold(0, |chain, part| link(chain, part));
        Ok((found == checksum).then(|| parts.concat()))
    }

    fn save(&mut self, group: &str, archive: &Archive, secrets: Secrets) -> rusqlite::Result<()> {
        // After an error, or a write of another process, the log starts again.
        let log = self.logs.remove(group);
        self.connection
            .execute_batch("PRAGMA synchronous = NORMAL")?;
        let transaction = self
            .connection
            .transaction_with_behavior(TransactionBehavior::Immediate)?;
        let query = "DELETE FROM archives WHERE name = ? RETURNING checksum";
        let stored: Option<i64> = transaction
            .query_row(query, [group], |row| row.get(0))
            .optional()?;
        let log = log.filter(|log| {
            Some(log.checksum) == stored && log.entries < MAX_ENTRIES && log.room > 0
        });
        if log.is_none() || archive.model().is_none() {
            transaction.execute("DELETE FROM logs WHERE name = ?", [group])?;
        }
        if archive.model().is_none() {
            return transaction.commit();
        }
        let mut log = log.unwrap_or_else(|| Log {
            encoder: Encoder::new(secrets),
            entries: 0,
            room: 0,
            chain: 0,
            checksum: 0,
        });
        let [entry, index] = log.encoder.encode(archive);
        log.room = match log.entries {
            0 => entry.len() + SLACK,
            _ => log.room.saturating_sub(entry.len()),
        };
        log.entries += 1;
        log.chain = link(log.chain, &entry);
        log.checksum = link(log.chain, &index);
        transaction.execute(
            "INSERT INTO logs VALUES (?, ?, ?)",
            (group, log.entries, entry),
        )?;
        transaction.execute(
            "INSERT INTO archives VALUES (?, ?, ?)",
            (group, log.checksum, index),
        )?;
        transaction.commit()?;
        self.logs.insert(group.to_owned(), log);
        Ok(())
    }
}

/// Continues a checksum. SQLite does not detect damage within values.
fn link(chain: i64, part: &[u8]) -> i64 {
    digest([&chain.to_le_bytes(), part]).cast_signed()
}

fn clock(connection: &Connection) -> rusqlite::Result<u64> {
    connection.query_row("SELECT revision FROM clock", [], revision)
}

fn revision(row: &rusqlite::Row<'_>) -> rusqlite::Result<u64> {
    row.get(0).map(i64::cast_unsigned)
}

fn error_at(path: &Path, error: impl Display) -> StoreError {
    StoreError::new(format!("{}: {error}", path.display()))
}
