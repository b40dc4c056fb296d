//! Checks a file at the start, and sets damaged parts aside.

use std::collections::HashSet;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use rusqlite::config::DbConfig::{SQLITE_DBCONFIG_RESET_DATABASE, SQLITE_DBCONFIG_WRITABLE_SCHEMA};
use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, ErrorCode, params_from_iter};

use super::contents;
use super::files::with_suffix;
use super::log;
use super::schema;
use crate::archive::{ContentId, contents_of};

/// Each one has three columns.
const TABLES: [&str; 4] = ["archives", "logs", "decisions", "contents"];

/// The result of a check that found damage.
#[derive(Debug)]
pub(super) struct Damage {
    pub(super) text: String,
    /// The copy of the damaged file, unless the repair failed.
    pub(super) copy: Option<PathBuf>,
    pub(super) found: SystemTime,
}

/// Returns the format of a file, even if it is truncated. [`check`] then reports the damage.
pub(super) fn format(path: &Path, connection: &Connection) -> rusqlite::Result<i64> {
    schema::format(connection).or_else(|error| {
        if error.sqlite_error_code() != Some(ErrorCode::DatabaseCorrupt) {
            return Err(error);
        }
        // A file without a format belongs to another program, and must not be rebuilt.
        match schema::number(&connect_leniently(path)?, "PRAGMA user_version")? {
            0 => Err(error),
            format => Ok(format),
        }
    })
}

/// SQLite only reads a file that is shorter than its header says if the schema is writable.
fn connect_leniently(path: &Path) -> rusqlite::Result<Connection> {
    let connection = schema::connect(path)?;
    connection.set_db_config(SQLITE_DBCONFIG_WRITABLE_SCHEMA, true)?;
    Ok(connection)
}

/// Returns a description of the first damage in a file.
pub(super) fn check(connection: &Connection) -> rusqlite::Result<Option<String>> {
    let inspect = || {
        let transaction = connection.unchecked_transaction()?;
        let result: String =
            transaction.query_row("PRAGMA integrity_check(1)", [], |row| row.get(0))?;
        if result != "ok" {
            return Ok(Some(result.replace('\n', " ")));
        }
        schema::number(&transaction, "SELECT revision FROM clock")?;
        let contents = contents::check(&transaction)?;
        if !contents.damaged_rows.is_empty() {
            return Ok(Some(
                "the checksum of a stored resource is wrong".to_owned(),
            ));
        }
        Ok(unreadable_groups(&transaction, &contents.intact)?
            .first()
            .map(|group| {
                format!("the checksum of the group {group:?} is wrong, or it lacks a resource")
            }))
    };
    inspect().or_else(|error: rusqlite::Error| match error.sqlite_error_code() {
        // An error without a code concerns the type or the number of values.
        None | Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase) => {
            Ok(Some(error.to_string()))
        }
        Some(_) => Err(error),
    })
}

/// Copies a damaged file, and rebuilds it from its readable rows. The process must have no connection to it, because closing the
/// copied file releases the locks.
pub(super) fn repair(path: &Path, problem: &str) -> Damage {
    let (found, copy) = (SystemTime::now(), with_suffix(path, ".damaged"));
    let repaired = set_aside(path, &copy)
        .map_err(Box::from)
        .and_then(|()| rebuild(path));
    let start = format!("{} is damaged: {problem}", path.display());
    match repaired {
        Ok((groups, records)) => Damage {
            text: format!(
                "{start}; {groups} groups and {records} records of decisions were readable; delete the copy {} when you have checked them",
                copy.display()
            ),
            copy: Some(copy),
            found,
        },
        Err(error) => Damage {
            text: format!("{start}; the repair failed: {error}"),
            copy: None,
            found,
        },
    }
}

/// An earlier copy is replaced, so that repeated damage does not fill the disk.
fn set_aside(path: &Path, copy: &Path) -> io::Result<()> {
    for suffix in ["", "-wal"] {
        let (from, to) = (with_suffix(path, suffix), with_suffix(copy, suffix));
        match fs::remove_file(&to) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ if fs::metadata(&from).is_ok_and(|file| file.len() > 0) => {
                let mut file = schema::create_private(&to)?;
                io::copy(&mut fs::File::open(from)?, &mut file)?;
                file.sync_all()?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Rebuilds the file in place, because another process may have it open. Returns the numbers of groups and records.
fn rebuild(path: &Path) -> Result<(usize, i64), Box<dyn Error>> {
    let connection = connect_leniently(path)?;
    let rows = TABLES.map(|table| salvage(&connection, table));
    connection.set_db_config(SQLITE_DBCONFIG_RESET_DATABASE, true)?;
    connection.execute_batch("VACUUM")?;
    drop(connection);
    let mut connection = schema::connect(path)?;
    schema::format(&connection)?;
    let transaction =
        connection.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate)?;
    for (table, rows) in TABLES.iter().zip(rows) {
        let mut insert =
            transaction.prepare(&format!("INSERT OR IGNORE INTO {table} VALUES (?, ?, ?)"))?;
        rows.into_iter()
            .try_for_each(|row| insert.execute(params_from_iter(row)).map(drop))?;
    }
    transaction.execute_batch(
        "DELETE FROM decisions WHERE typeof(key) != 'text' OR typeof(revision) != 'integer' OR typeof(value) != 'blob';
         DELETE FROM archives WHERE typeof(name) != 'text';",
    )?;
    let contents = contents::check(&transaction)?;
    for row in contents.damaged_rows {
        transaction.execute("DELETE FROM contents WHERE rowid = ?", [row])?;
    }
    for group in unreadable_groups(&transaction, &contents.intact)? {
        log::delete(&transaction, &group)?;
    }
    transaction.execute_batch("DELETE FROM logs WHERE name NOT IN (SELECT name FROM archives)")?;
    // Other processes may know revisions that are lost, so the next ones must be higher than any of them.
    let micros = SystemTime::now().duration_since(UNIX_EPOCH)?.as_micros();
    let clock =
        "UPDATE clock SET revision = (SELECT max(?, ifnull(max(revision), 0)) FROM decisions)";
    transaction.execute(clock, [i64::try_from(micros)?])?;
    let records = schema::number(
        &transaction,
        "SELECT count(*) FROM decisions WHERE key LIKE 'decisions/%'",
    )?;
    let groups = log::groups(&transaction)?.len();
    transaction.commit()?;
    Ok((groups, records))
}

/// Reads a table from both ends, up to the damage.
fn salvage(connection: &Connection, table: &str) -> Vec<Vec<Value>> {
    let mut found = Vec::new();
    for order in ["ASC", "DESC"] {
        let mut read = || -> rusqlite::Result<()> {
            let mut query = connection.prepare(&format!(
                "SELECT * FROM {table} NOT INDEXED ORDER BY rowid {order}"
            ))?;
            let mut rows = query.query([])?;
            while let Some(row) = rows.next()? {
                let value = |at| owned(row.get_ref(at).ok()?);
                found.extend((0..3).map(value).collect::<Option<Vec<_>>>());
            }
            Ok(())
        };
        if read().is_ok() {
            break;
        }
    }
    found
}

/// Returns `None` for a text that is no UTF-8. Before 0.39, the conversion of rusqlite panics for it.
fn owned(value: ValueRef<'_>) -> Option<Value> {
    Some(match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number) => Value::Integer(number),
        ValueRef::Real(number) => Value::Real(number),
        ValueRef::Text(text) => Value::Text(str::from_utf8(text).ok()?.to_owned()),
        ValueRef::Blob(bytes) => Value::Blob(bytes.to_vec()),
    })
}

/// The groups with a wrong checksum, or with a resource that is missing or damaged.
fn unreadable_groups(
    transaction: &Connection,
    intact: &HashSet<ContentId>,
) -> rusqlite::Result<Vec<String>> {
    let is_readable = |group: &str| {
        let Ok(Some(rows)) = log::read(transaction, group) else {
            return false;
        };
        let mut ids = rows.entries.iter().flat_map(|entry| contents_of(entry));
        ids.all(|id| intact.contains(&id))
    };
    let mut groups = log::groups(transaction)?;
    groups.retain(|group| !is_readable(group));
    Ok(groups)
}
