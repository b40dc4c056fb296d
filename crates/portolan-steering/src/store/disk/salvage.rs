//! Reads the rows around the damaged pages of a file.

use rusqlite::types::{Value, ValueRef};
use rusqlite::{Connection, Statement};

use super::damage::is_damage;
use super::overlay::{self, Stored};
use super::statements::Statements;

/// Each one has three columns. A rebuild loses the rows of any other table, except for `overlays`.
const TABLES: [&str; 4] = ["archives", "logs", "decisions", "contents"];
/// The damaged places of one table that are passed. Damaged row numbers could otherwise lead in a circle.
const MAX_GAPS: usize = 10_000;

/// The end of a query.
struct QueryEnd {
    last_row: Option<i64>,
    has_met_damage: bool,
}

/// Adds the readable rows of `file` to the same tables of `target`.
pub(super) fn copy_readable_rows(file: &Connection, target: &Connection) -> rusqlite::Result<()> {
    // All tables must be from the same moment, although another process may write.
    let reading = file.unchecked_transaction()?;
    let writing = target.unchecked_transaction()?;
    for table in TABLES {
        match copy_table(&reading, &writing, table) {
            Err(error) if is_damage(&error) => {}
            result => result?,
        }
    }
    copy_overlays(&reading, &writing)?;
    writing.commit()
}

/// Their table has no row numbers to jump by. So this looks up the overlay of each group whose index `target` has got.
fn copy_overlays(file: &Connection, target: &Connection) -> rusqlite::Result<()> {
    let mut select = target.prepare(
        "SELECT name, checksum FROM archives WHERE typeof(name) = 'text' AND typeof(checksum) = 'integer'",
    )?;
    let rows = select.query_map([], |row| row.try_into())?;
    let indexes: Vec<(String, i64)> = rows.collect::<Result<_, _>>()?;
    let mut reading = Statements::new(file);
    let mut writing = Statements::new(target);
    let mut unreadable = 0_usize;
    for (group, checksum) in indexes {
        match overlay::read(&mut reading, &group, checksum) {
            Ok(Stored::Nothing) => {}
            Ok(Stored::Ids(ids)) => overlay::put(&mut writing, &group, checksum, &ids)?,
            Ok(Stored::WrongChecksum) => unreadable += 1,
            Err(error) if is_damage(&error) => unreadable += 1,
            Err(error) => return Err(error),
        }
    }
    if unreadable > 0 {
        tracing::warn!(
            groups = unreadable,
            "the stored endpoints may lack the edits of their last ten minutes"
        );
    }
    Ok(())
}

/// Reads forwards up to a damaged page, jumps until it is past that page, and reads backwards to get the rows that it has skipped.
fn copy_table(file: &Connection, target: &Connection, table: &str) -> rusqlite::Result<()> {
    let select = format!("SELECT rowid, * FROM {table} NOT INDEXED WHERE rowid");
    let mut forwards = file.prepare(&format!("{select} > ? ORDER BY rowid"))?;
    let mut backwards = file.prepare(&format!("{select} <= ? ORDER BY rowid DESC"))?;
    let mut insert = target.prepare(&format!("INSERT OR IGNORE INTO {table} VALUES (?, ?, ?)"))?;

    let mut scan = copy_rows(&mut forwards, 0, &mut insert)?;
    let mut position = 0_i64;
    for _ in 0..MAX_GAPS {
        if !scan.has_met_damage || position == i64::MAX {
            break;
        }
        position = position.max(scan.last_row.unwrap_or(position));
        let mut jump = 1_i64;
        loop {
            position = position.saturating_add(jump);
            jump = jump.saturating_mul(2);
            scan = copy_rows(&mut forwards, position, &mut insert)?;
            let is_past_damage = scan.last_row.is_some() || !scan.has_met_damage;
            if is_past_damage || position == i64::MAX {
                break;
            }
        }
        copy_rows(&mut backwards, position, &mut insert)?;
    }
    Ok(())
}

fn copy_rows(
    query: &mut Statement<'_>,
    start: i64,
    insert: &mut Statement<'_>,
) -> rusqlite::Result<QueryEnd> {
    let mut scan = QueryEnd {
        last_row: None,
        has_met_damage: false,
    };
    let mut rows = query.query([start])?;
    loop {
        let row = match rows.next() {
            Ok(Some(row)) => row,
            Ok(None) => return Ok(scan),
            Err(error) if is_damage(&error) => {
                scan.has_met_damage = true;
                return Ok(scan);
            }
            Err(error) => return Err(error),
        };
        scan.last_row = Some(row.get(0)?);
        let values = [row.get_ref(1)?, row.get_ref(2)?, row.get_ref(3)?];
        if values.iter().all(is_readable) {
            // The supported versions of rusqlite have no common way to bind a borrowed value.
            let owned: [Value; 3] = [row.get(1)?, row.get(2)?, row.get(3)?];
            insert.execute(owned)?;
        }
    }
}

/// A later read of a text that is no UTF-8 would fail.
fn is_readable(value: &ValueRef<'_>) -> bool {
    match value {
        ValueRef::Text(text) => str::from_utf8(text).is_ok(),
        _ => true,
    }
}
