//! Sets a damaged file aside, and removes the damage from it.
//!
//! One transaction of SQLite makes the whole change, so a kill or a full disk leaves the old content or the repaired one. The file
//! keeps its identity, because another process may have it open.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, TransactionBehavior};

use super::check::{Extent, Problem, has_all_contents};
use super::damage::{intact_rows, is_damage};
use super::files::with_suffix;
use super::overlay::{self, Stored};
use super::statements::Statements;
use super::{contents, log, salvage, schema};
use crate::archive::{Reduced, without_lost_contents};

type RepairFault = Box<dyn Error + Send + Sync>;

/// Damage that a start has found.
#[derive(Debug)]
pub(super) struct Damage {
    pub(super) text: String,
    /// The copy of the damaged file, if there is one.
    pub(super) copy: Option<PathBuf>,
    pub(super) found: SystemTime,
}

/// The result of a repair.
#[derive(Default)]
struct Remains {
    whole_groups: usize,
    /// The groups that have lost some configurations or endpoints.
    reduced_groups: usize,
    lost_groups: usize,
    records: i64,
}

/// The process must have no connection to the file, because closing it after the copy releases the locks.
pub(super) fn repair(path: &Path, problem: &Problem) -> Damage {
    let copy = copy_of(path);
    let mut copied = set_aside(path, &copy);
    if copied.is_err() {
        discard(&copy);
    }
    let mut repaired = remove_damage(path, problem.extent);
    if repaired.is_err() && copied.is_ok() {
        // The file is unchanged, so the copy only takes the room that the repair may lack.
        discard(&copy);
        copied = Err(io::Error::other("the repair needed its room"));
        repaired = remove_damage(path, problem.extent);
    }

    let start = format!("{} is damaged: {}", path.display(), problem.text);
    let text = match (&repaired, &copied) {
        (Ok(remains), Ok(())) => format!("{start}; {}; {}", remains.describe(), advice(&copy)),
        (Ok(remains), Err(error)) => {
            format!(
                "{start}; {}; there is no copy of the damaged file: {error}",
                remains.describe()
            )
        }
        (Err(error), _) => format!(
            "{start}; the repair failed and has changed nothing: {error}; the next start tries again"
        ),
    };
    Damage {
        text,
        copy: copied.is_ok().then_some(copy),
        found: SystemTime::now(),
    }
}

/// The repair of an earlier process, whose copy still exists. That process may have ended before it could report the damage.
pub(super) fn earlier_damage(path: &Path) -> Option<Damage> {
    let copy = copy_of(path);
    let found = fs::metadata(&copy).ok()?.modified().ok()?;
    Some(Damage {
        text: format!(
            "an earlier start has repaired {}; {}",
            path.display(),
            advice(&copy)
        ),
        copy: Some(copy),
        found,
    })
}

fn copy_of(path: &Path) -> PathBuf {
    with_suffix(path, ".damaged")
}

fn advice(copy: &Path) -> String {
    format!(
        "delete the copy {} when you have checked your rollbacks",
        copy.display()
    )
}

/// An earlier copy is replaced, so that repeated damage does not fill the disk.
fn set_aside(path: &Path, copy: &Path) -> io::Result<()> {
    discard(copy);
    for suffix in ["", "-wal"] {
        let from = with_suffix(path, suffix);
        if fs::metadata(&from).is_ok_and(|file| file.len() > 0) {
            let mut file = schema::create_private(&with_suffix(copy, suffix))?;
            io::copy(&mut fs::File::open(from)?, &mut file)?;
            file.sync_all()?;
        }
    }
    Ok(())
}

fn discard(copy: &Path) {
    for suffix in ["", "-wal"] {
        // A file that stays makes the next copy fail, which is reported.
        let _ = fs::remove_file(with_suffix(copy, suffix));
    }
}

fn remove_damage(path: &Path, extent: Extent) -> Result<Remains, RepairFault> {
    let mut file = schema::connect_leniently(path)?;
    let result = match extent {
        Extent::Rows => remove_damaged_rows(&mut file),
        Extent::Structure => rebuild(&mut file),
    };
    // The pages of a failed transaction would keep the disk full. After a commit, the log is valid even if this fails.
    let _ = schema::empty_wal(&file);
    result
}

/// Builds a database from the readable rows in memory, and replaces all pages of the file by it.
fn rebuild(file: &mut Connection) -> Result<Remains, RepairFault> {
    let mut rebuilt = Connection::open_in_memory()?;
    // A file with a write-ahead log cannot change the size of its pages.
    let page_size = schema::number(file, "PRAGMA page_size")?;
    schema::set(&rebuilt, &format!("PRAGMA page_size = {page_size}"))?;
    schema::erase_deleted_data(&rebuilt)?;
    schema::format(&rebuilt)?;
    salvage::copy_readable_rows(file, &rebuilt)?;
    rebuilt.execute_batch(
        "DELETE FROM decisions WHERE typeof(key) != 'text' OR typeof(revision) != 'integer' OR typeof(value) != 'blob';
         DELETE FROM archives WHERE typeof(name) != 'text';",
    )?;
    // Other processes may know revisions that are lost, so the next ones must be higher than any of them.
    let micros = SystemTime::now().duration_since(UNIX_EPOCH)?.as_micros();
    let clock =
        "UPDATE clock SET revision = (SELECT max(?, ifnull(max(revision), 0)) FROM decisions)";
    rebuilt.execute(clock, [i64::try_from(micros)?])?;
    let remains = remove_damaged_rows(&mut rebuilt)?;

    let all_pages = -1;
    match Backup::new(&rebuilt, file)?.step(all_pages)? {
        StepResult::Done => Ok(remains),
        _ => Err("another process locks the file".into()),
    }
}

fn remove_damaged_rows(connection: &mut Connection) -> Result<Remains, RepairFault> {
    let transaction = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
    let scan = contents::scan(&transaction)?;
    for row in &scan.damaged_rows {
        transaction.execute("DELETE FROM contents WHERE rowid = ?", [row])?;
    }
    let mut remains = Remains::default();
    for group in log::groups(&transaction)? {
        let mut reduced = None;
        if let Some(rows) = intact_rows(&transaction, &group)? {
            if has_all_contents(&rows, |id| scan.reader.has(id)) {
                remains.whole_groups += 1;
                continue;
            }
            reduced = without_lost_contents(&rows.entries, &rows.index, &scan.reader)?;
        }
        if let Some(reduced) = reduced {
            replace_rows(&transaction, &group, &reduced)?;
            remains.reduced_groups += 1;
        } else {
            let mut statements = Statements::new(&transaction);
            log::delete(&mut statements, &group)?;
            overlay::delete(&mut statements, &group)?;
            remains.lost_groups += 1;
        }
    }
    transaction.execute_batch("DELETE FROM logs WHERE name NOT IN (SELECT name FROM archives)")?;
    let records = "SELECT count(*) FROM decisions WHERE key LIKE 'decisions/%'";
    remains.records = schema::number(&transaction, records)?;
    transaction.commit()?;
    Ok(remains)
}

/// An overlay belongs to the checksum of its index, so it must be written again with the reduced one.
fn replace_rows(transaction: &Connection, group: &str, reduced: &Reduced) -> rusqlite::Result<()> {
    let mut statements = Statements::new(transaction);
    let old_checksum = log::checksum(&mut statements, group)?.unwrap_or_default();
    let stored = overlay::read(&mut statements, group, old_checksum);
    let checksum = log::replace(transaction, group, &reduced.entries, &reduced.index)?;
    match stored {
        Ok(Stored::Ids(ids)) => overlay::put(&mut statements, group, checksum, &ids),
        Err(error) if !is_damage(&error) => Err(error),
        // A damaged row stays, so that the start reports it.
        Ok(Stored::Nothing | Stored::WrongChecksum) | Err(_) => Ok(()),
    }
}

impl Remains {
    fn describe(&self) -> String {
        format!(
            "the repair has kept {} groups whole, {} without the parts that needed a damaged row, and {} records of decisions, and has deleted {} groups",
            self.whole_groups, self.reduced_groups, self.records, self.lost_groups
        )
    }
}
