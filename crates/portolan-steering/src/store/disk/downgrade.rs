//! Converts a file to format 1, for the return to an earlier release.

use std::error::Error;
use std::fmt::Display;
use std::path::Path;

use rusqlite::{Connection, ErrorCode, TransactionBehavior};

use super::contents;
use super::log;
use super::schema::{self, FORMAT};
use super::statements::Statements;
use crate::archive::{ContentReader, entry_in_format_1, index_in_format_1};

/// Gives each group a copy of its resources. One transaction does that, so an interrupted conversion changes nothing.
pub(super) fn to_format_1(path: &Path) -> Result<(), Box<dyn Error + Send + Sync>> {
    // SQLite would create a missing file.
    std::fs::metadata(path)?;
    let mut connection = schema::connect(path)?;
    // A running process would convert the file back with its next write. In this mode, each other connection makes the file busy.
    schema::set(&connection, "PRAGMA locking_mode = EXCLUSIVE")?;
    let result = convert(&mut connection);
    // As after a normal stop, a copy of the one file is then a backup. After a failure, this frees the room of the transaction.
    let emptied = schema::try_empty_wal(&connection);
    // The conversion is committed, and each release reads it from the log.
    if let (Ok(()), Err(error)) = (&result, emptied) {
        tracing::warn!(%error, "cannot move the write-ahead log into the file; keep both");
    }
    result
}

fn convert(connection: &mut Connection) -> Result<(), Box<dyn Error + Send + Sync>> {
    let transaction = match connection.transaction_with_behavior(TransactionBehavior::Exclusive) {
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseBusy) => {
            return Err("a process has the file open; stop it first".into());
        }
        other => other?,
    };
    match schema::number(&transaction, "PRAGMA user_version")? {
        0 => return Err("the file is not a store".into()),
        1 => return Ok(()),
        FORMAT => {}
        other => return Err(schema::unsupported(other).into()),
    }
    {
        let mut select = transaction.prepare(contents::SELECT);
        let mut load = |id| contents::load(&mut select, id);
        let mut reader = ContentReader::new(&mut load);
        for group in log::groups(&transaction)? {
            let damaged = |cause: &dyn Display| {
                format!(
                    "the group {group:?} is damaged: {cause}; start this release once, so that it repairs the file"
                )
            };
            let Some(mut rows) = log::read(&mut Statements::new(&transaction), &group)? else {
                return Err(damaged(&"its checksum is wrong").into());
            };
            for entry in &mut rows.entries {
                *entry = entry_in_format_1(entry, &mut reader).map_err(|cause| damaged(&cause))?;
            }
            rows.index = index_in_format_1(&rows.index);
            log::replace(&transaction, &group, &rows.entries, &rows.index)?;
        }
    }
    transaction.execute_batch(
        "DROP TABLE contents; DROP TABLE IF EXISTS overlays; PRAGMA user_version = 1",
    )?;
    Ok(transaction.commit()?)
}
