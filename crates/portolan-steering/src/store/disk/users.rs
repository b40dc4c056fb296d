//! Notices another process on the file. Each process lists itself and the groups that it writes in the table `users`, and renews its rows.
//!
//! A standby of release 0.1.12 has no row before its first write, so only its [lock](super::locks) shows it. The locks do not show a
//! second store in this process, or tell a server from a backup.

use std::path::Path;

use rusqlite::{Connection, OptionalExtension};
use tokio::sync::watch;

use super::locks::FileLocks;
use super::schema;
use crate::store::OtherProcess;

#[derive(Default)]
pub(super) struct OtherUsers {
    pub(super) found: watch::Sender<OtherProcess>,
    locks: FileLocks,
    /// SQLite's `data_version` at the first check and at the last one. Only the commits of other connections change it.
    first_version: Option<i64>,
    last_version: Option<i64>,
    /// The time at which another process has renewed one of its rows, in seconds since the epoch.
    renewed: Option<i64>,
}

impl OtherUsers {
    pub(super) fn of(path: &Path) -> Self {
        Self {
            locks: FileLocks::of(path),
            ..Self::default()
        }
    }

    /// Updates [`found`](Self::found). A row that was renewed before `stopped` belongs to a process that has stopped.
    pub(super) fn check(&mut self, connection: &Connection, process: Option<i64>, stopped: i64) {
        // Without the table, no process can be ruled out. The exchanges of the groups report the error.
        let found = process
            .and_then(|process| self.find(connection, process, stopped).ok())
            .unwrap_or(OtherProcess::Possible);
        self.found
            .send_if_modified(|known| std::mem::replace(known, found) != found);
    }

    fn find(
        &mut self,
        connection: &Connection,
        process: i64,
        stopped: i64,
    ) -> rusqlite::Result<OtherProcess> {
        let version = schema::number(connection, "PRAGMA data_version")?;
        let has_expired = self.renewed.is_some_and(|renewed| renewed < stopped);
        // The query can read a row for each group, so a process that is alone must not repeat it.
        if self.last_version != Some(version) || has_expired {
            self.renewed = connection
                .prepare("SELECT seen FROM users WHERE process != ? AND seen >= ? LIMIT 1")?
                .query_row((process, stopped), |row| row.get(0))
                .optional()?;
            self.last_version = Some(version);
        }
        let has_foreign_commit = *self.first_version.get_or_insert(version) != version;
        Ok(match self.renewed {
            None if self.locks.may_have_other_holder() => OtherProcess::Possible,
            None => OtherProcess::Absent,
            Some(_) if has_foreign_commit => OtherProcess::Live,
            Some(_) => OtherProcess::Possible,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg_attr(not(unix), ignore = "no other process can be ruled out")]
    fn a_row_from_before_the_start_is_only_live_after_a_commit_and_until_it_expires() {
        let directory = tempfile::tempdir().unwrap();
        let [own, other] = [(); 2].map(|()| schema::connect(&directory.path().join("db")).unwrap());
        schema::format(&own).unwrap();
        assert!(schema::add_users(&own));
        let rows = "INSERT INTO users VALUES ('edge', 1, 500), ('edge', 2, 100)";
        other.execute_batch(rows).unwrap();
        let mut users = OtherUsers::of(&directory.path().join("db"));
        let mut check = |stopped| {
            users.check(&own, Some(1), stopped);
            *users.found.borrow()
        };
        assert_eq!(check(100), OtherProcess::Possible);
        own.execute_batch("UPDATE users SET seen = 520 WHERE process = 1")
            .unwrap();
        assert_eq!(check(100), OtherProcess::Possible);
        other
            .execute_batch("UPDATE users SET seen = 120 WHERE process = 2")
            .unwrap();
        assert_eq!(check(120), OtherProcess::Live);
        assert_eq!(check(121), OtherProcess::Absent);
    }
}
