//! The table `overlays`, which has the endpoints that changed since the last write of a group's [log and index](super::log).
//!
//! The index has the assignments `a` 1 and `b` 1. The edits `a` 2, `b` 2 and `a` 3 each replace the group's one row, which finally has
//! the ids of `a` 3 and `b` 2. A restart puts these over the endpoints of the stored model. The next write of the index deletes the row.
//!
//! The checksum of the row continues that of the index. An earlier release replaces the index without deleting the row, which then no
//! longer fits and is ignored.

use portolan_core::Snapshot;
use portolan_core::well_known::ENDPOINT;
use rusqlite::OptionalExtension;

use super::statements::Statements;
use crate::archive::{Archive, ContentId, ContentReader, KnownContents, has_inline_secret};
use crate::configuration::digest;

/// The first overlay creates the table, so that a file on a full disk opens without it.
const TABLE: &str = "CREATE TABLE IF NOT EXISTS overlays (name TEXT PRIMARY KEY, checksum INTEGER NOT NULL, ids BLOB NOT NULL) WITHOUT ROWID";

/// SQLite keeps about 1,000 bytes of such a row in its page, and needs further pages for the rest.
const MAX_SHORT_IDS: usize = 50;

/// The row of a group.
pub(super) enum Stored {
    Nothing,
    /// The row is damaged, or belongs to an earlier index.
    WrongChecksum,
    Ids(Vec<u8>),
}

/// The ids of the assignments that turn the model `indexed` into `model`. `None` if these differ in any other way.
pub(super) fn encode(
    indexed: &Snapshot,
    model: &Snapshot,
    contents: &mut KnownContents,
) -> Option<Vec<u8>> {
    if !is_same_except_endpoints(indexed, model) {
        return None;
    }
    let old = indexed.set(&ENDPOINT)?;
    let new = model.set(&ENDPOINT)?;
    let diff = new.diff_from(old);
    if !diff.removals().is_empty() || old.has_pending() || new.has_pending() {
        return None;
    }
    let mut ids = Vec::new();
    for assignment in diff.upserts().iter().chain(diff.retimed()) {
        // The log must lose a replaced secret, and the contents must get none.
        if old.get(assignment.name()).is_some_and(has_inline_secret) {
            return None;
        }
        ids.extend(contents.add_unless(assignment, has_inline_secret)?.0);
    }
    Some(ids)
}

/// Each edit compares and writes all ids again, so a long overlay makes the following edits more expensive than a new index would.
pub(super) fn is_long(ids: &[u8]) -> bool {
    ids.len() > MAX_SHORT_IDS * size_of::<ContentId>()
}

fn is_same_except_endpoints(old: &Snapshot, new: &Snapshot) -> bool {
    for (url, _) in old.sets().chain(new.sets()) {
        let sets = old.set(url).zip(new.set(url));
        let is_same = *url == ENDPOINT || sets.is_some_and(|(old, new)| old.same_content(new));
        if !is_same || old.label(url) != new.label(url) {
            return false;
        }
    }
    old.coverage() == new.coverage()
}

pub(super) fn put(
    statements: &mut Statements<'_>,
    group: &str,
    checksum_of_index: i64,
    ids: &[u8],
) -> rusqlite::Result<()> {
    statements.get(TABLE)?.execute([])?;
    let replace = statements.get("REPLACE INTO overlays VALUES (?, ?, ?)")?;
    replace
        .execute((group, checksum_of_row(checksum_of_index, ids), ids))
        .map(drop)
}

pub(super) fn read(
    statements: &mut Statements<'_>,
    group: &str,
    checksum_of_index: i64,
) -> rusqlite::Result<Stored> {
    if !has_table(statements)? {
        return Ok(Stored::Nothing);
    }
    let query = statements.get("SELECT checksum, ids FROM overlays WHERE name = ?")?;
    let row: Option<(i64, Vec<u8>)> = query.query_row([group], |row| row.try_into()).optional()?;
    let Some((checksum, ids)) = row else {
        return Ok(Stored::Nothing);
    };
    if checksum != checksum_of_row(checksum_of_index, &ids) {
        return Ok(Stored::WrongChecksum);
    }
    Ok(Stored::Ids(ids))
}

pub(super) fn delete(statements: &mut Statements<'_>, group: &str) -> rusqlite::Result<()> {
    if has_table(statements)? {
        statements
            .get("DELETE FROM overlays WHERE name = ?")?
            .execute([group])?;
    }
    Ok(())
}

/// The contents that a sweep must keep.
pub(super) fn used_contents(statements: &mut Statements<'_>) -> rusqlite::Result<Vec<ContentId>> {
    let mut used = Vec::new();
    if has_table(statements)? {
        let mut rows = statements.get("SELECT ids FROM overlays")?.query([])?;
        while let Some(row) = rows.next()? {
            used.extend(ContentId::list(
                row.get_ref(0)?.as_blob().unwrap_or_default(),
            ));
        }
    }
    Ok(used)
}

/// Puts the overlay of a group into its model. After an error, the model still has the readable assignments of the overlay.
pub(super) fn restore(
    statements: &mut Statements<'_>,
    group: &str,
    checksum_of_index: i64,
    archive: &mut Archive,
    reader: &ContentReader,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let ids = match read(statements, group, checksum_of_index)? {
        Stored::Nothing => return Ok(()),
        Stored::WrongChecksum => {
            return Err(
                "their row is damaged, or a release before 0.1.5 has written the group since"
                    .into(),
            );
        }
        Stored::Ids(ids) => ids,
    };
    let Some(model) = archive.history.last_mut() else {
        return Ok(());
    };
    if ids.is_empty() {
        return Ok(());
    }
    let indexed = model.snapshot.set(&ENDPOINT).cloned().unwrap_or_default();
    let mut endpoints = indexed.edit();
    let mut result = Ok(());
    for id in ContentId::list(&ids) {
        match reader.resource(&ENDPOINT, id) {
            Ok(assignment) => {
                endpoints.upsert(assignment);
            }
            Err(error) => result = Err(error),
        }
    }
    let edited = model.snapshot.with_sets([(ENDPOINT, endpoints.finish())]);
    model.snapshot = edited.into();
    result
}

fn checksum_of_row(checksum_of_index: i64, ids: &[u8]) -> i64 {
    digest([&checksum_of_index.to_le_bytes(), ids]).cast_signed()
}

fn has_table(statements: &mut Statements<'_>) -> rusqlite::Result<bool> {
    statements
        .get("SELECT 1 FROM sqlite_master WHERE name = 'overlays'")?
        .exists([])
}

#[cfg(test)]
mod tests {
    use rusqlite::Connection;

    use super::*;

    #[test]
    fn only_a_row_with_a_wrong_checksum_is_an_error() {
        let connection = Connection::open_in_memory().unwrap();
        let mut statements = Statements::new(&connection);
        put(&mut statements, "edge", 1, &[]).unwrap();
        let reader = ContentReader::default();
        let mut fails = |group, checksum| {
            let mut archive = Archive::default();
            restore(&mut statements, group, checksum, &mut archive, &reader).is_err()
        };
        assert!(!fails("edge", 1));
        assert!(!fails("other", 2));
        assert!(fails("edge", 2));
    }
}
