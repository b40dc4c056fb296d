//! Looks for damage in a file at the start. It changes nothing; [`repair`](super::repair) does.

use std::path::Path;

use rusqlite::{Connection, ErrorCode};

use super::damage::{intact_rows, is_damage};
use super::log::{self, Rows};
use super::restore::Restoration;
use super::schema;
use crate::archive::{ContentId, KnownContents, contents_of};

/// The result of the check.
pub(super) enum Health {
    /// With the groups as the check has read them. A group of a later release can be unreadable without any damage.
    Intact(Box<Restoration>),
    Damaged(Problem),
}

/// The first damage in a file.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) text: String,
    pub(super) extent: Extent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    /// SQLite can read and write the file, but some values are wrong or missing.
    Rows,
    /// The pages or the tables are damaged, so a write could spread the damage.
    Structure,
}

/// Returns the format of a file, even if it is truncated. [`check`] then reports the damage.
pub(super) fn format(path: &Path, connection: &Connection) -> rusqlite::Result<i64> {
    schema::format(connection).or_else(|error| {
        if error.sqlite_error_code() != Some(ErrorCode::DatabaseCorrupt) {
            return Err(error);
        }
        // A file without a format belongs to another program, and must not be rebuilt.
        match schema::number(&schema::connect_leniently(path)?, "PRAGMA user_version")? {
            0 => Err(error),
            format => Ok(format),
        }
    })
}

pub(super) fn check(connection: &Connection) -> rusqlite::Result<Health> {
    match inspect(connection) {
        Err(error) if is_damage(&error) => Ok(Health::Damaged(Problem {
            text: error.to_string(),
            extent: Extent::Structure,
        })),
        result => result,
    }
}

fn inspect(connection: &Connection) -> rusqlite::Result<Health> {
    let damaged = |text, extent| Ok(Health::Damaged(Problem { text, extent }));
    // The check looks up each content in an index, which for 2,000 sidecars exceeds the default cache of 2 MiB. Each write uses it too.
    schema::set(connection, "PRAGMA cache_size = -8192")?;
    let transaction = connection.unchecked_transaction()?;
    let result: String =
        transaction.query_row("PRAGMA integrity_check(1)", [], |row| row.get(0))?;
    if result != "ok" {
        return damaged(result.replace('\n', " "), Extent::Structure);
    }
    schema::number(&transaction, "SELECT revision FROM clock")?;
    let restoration = Restoration::read(&transaction)?;
    if restoration.has_damaged_content {
        let text = "the checksum of a stored resource is wrong";
        return damaged(text.to_owned(), Extent::Rows);
    }
    if !restoration.has_all_groups()
        && let Some(text) = damaged_group(&transaction, &restoration.contents.known)?
    {
        return damaged(text, Extent::Rows);
    }
    Ok(Health::Intact(Box::new(restoration)))
}

/// Describes the first group with a wrong checksum, or that lacks a content.
fn damaged_group(
    transaction: &Connection,
    intact: &KnownContents,
) -> rusqlite::Result<Option<String>> {
    for group in log::groups(transaction)? {
        let rows = intact_rows(transaction, &group)?;
        if !rows.is_some_and(|rows| has_all_contents(&rows, |id| intact.has(id))) {
            return Ok(Some(format!(
                "the checksum of the group {group:?} is wrong, or it lacks a resource"
            )));
        }
    }
    Ok(None)
}

pub(super) fn has_all_contents(rows: &Rows, is_intact: impl Fn(ContentId) -> bool) -> bool {
    let mut ids = rows.entries.iter().flat_map(|entry| contents_of(entry));
    ids.all(is_intact)
}
