//! The rows of a group: a log of encoded sets in `logs`, and an index with a checksum over both in `archives`.

use rusqlite::{Connection, OptionalExtension};

use crate::archive::{Archive, Encoder, Secrets};
use crate::config::digest;

/// A log is rewritten when it has this many entries, or has grown by its first entry plus [`SLACK`] bytes.
const MAX_ENTRIES: usize = 1024;
const SLACK: usize = 64 << 10;

/// The log of a group as this process wrote it.
pub(super) struct Log {
    encoder: Encoder,
    /// The number of committed entries, and their checksum with the index.
    written: usize,
    checksum: Option<i64>,
    /// The entries of failed writes. A retry only encodes the changes since.
    unwritten: Vec<Vec<u8>>,
    /// The bytes that can be appended before the log is rewritten.
    room: usize,
    /// The checksums of all entries, without and with the newest index.
    chain: i64,
    next_checksum: i64,
}

impl Log {
    pub(super) fn new(secrets: Secrets) -> Self {
        Self {
            encoder: Encoder::new(secrets),
            written: 0,
            checksum: None,
            unwritten: Vec::new(),
            room: SLACK,
            chain: 0,
            next_checksum: 0,
        }
    }

    /// Whether the next write replaces all rows of the group.
    pub(super) fn is_new(&self) -> bool {
        self.written == 0
    }

    /// Writes an archive within a transaction. Call [`committed`](Self::committed) after its end.
    pub(super) fn write(
        &mut self,
        transaction: &Connection,
        group: &str,
        archive: &Archive,
        secrets: Secrets,
    ) -> rusqlite::Result<()> {
        // After a write of another process, the log starts again.
        let is_own = self.is_new() || checksum(transaction, group)? == self.checksum;
        if !is_own || self.room == 0 || self.written + self.unwritten.len() >= MAX_ENTRIES {
            *self = Self::new(secrets);
        }
        let [entry, index] = self.encoder.encode(archive);
        if !entry.is_empty() {
            self.room = match self.written + self.unwritten.len() {
                0 => entry.len() + SLACK,
                _ => self.room.saturating_sub(entry.len()),
            };
            self.chain = link(self.chain, &entry);
            self.unwritten.push(entry);
        }
        if self.is_new() {
            delete(transaction, group)?;
        }
        let mut insert = transaction.prepare("INSERT INTO logs VALUES (?, ?, ?)")?;
        for (number, entry) in (self.written as i64 + 1..).zip(&self.unwritten) {
            insert.execute((group, number, entry))?;
        }
        self.next_checksum = link(self.chain, &index);
        let mut replace = transaction.prepare("REPLACE INTO archives VALUES (?, ?, ?)")?;
        replace
            .execute((group, self.next_checksum, index))
            .map(drop)
    }

    pub(super) fn committed(&mut self) {
        self.written += std::mem::take(&mut self.unwritten).len();
        self.checksum = Some(self.next_checksum);
    }
}

pub(super) fn groups(connection: &Connection) -> rusqlite::Result<Vec<String>> {
    connection
        .prepare("SELECT name FROM archives")?
        .query_map([], |row| row.get(0))?
        .collect()
}

pub(super) fn checksum(connection: &Connection, group: &str) -> rusqlite::Result<Option<i64>> {
    let mut query = connection.prepare("SELECT checksum FROM archives WHERE name = ?")?;
    query.query_row([group], |row| row.get(0)).optional()
}

/// The checksum, and the log followed by the index. `None` if the checksum is wrong. The caller holds a transaction.
pub(super) fn read(
    transaction: &Connection,
    group: &str,
) -> rusqlite::Result<Option<(i64, Vec<u8>)>> {
    let mut entries =
        transaction.prepare("SELECT data FROM logs WHERE name = ? ORDER BY number")?;
    let mut parts: Vec<Vec<u8>> = entries
        .query_map([group], |row| row.get(0))?
        .collect::<Result<_, _>>()?;
    let mut query = transaction.prepare("SELECT checksum, data FROM archives WHERE name = ?")?;
    let (checksum, index): (i64, _) = query.query_row([group], |row| row.try_into())?;
    parts.push(index);
    let found = parts.iter().fold(0, |chain, part| link(chain, part));
    Ok((found == checksum).then(|| (checksum, parts.concat())))
}

pub(super) fn delete(transaction: &Connection, group: &str) -> rusqlite::Result<()> {
    transaction
        .prepare("DELETE FROM logs WHERE name = ?")?
        .execute([group])?;
    transaction
        .prepare("DELETE FROM archives WHERE name = ?")?
        .execute([group])
        .map(drop)
}

/// Continues a checksum. SQLite does not detect damage within values.
fn link(chain: i64, part: &[u8]) -> i64 {
    digest([&chain.to_le_bytes(), part]).cast_signed()
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use portolan_core::Snapshot;
    use portolan_core::well_known::ENDPOINT;
    use portolan_testkit::fixture;

    use super::super::schema;
    use super::*;
    use crate::archive::decode;
    use crate::config::Config;

    #[test]
    fn a_retry_only_encodes_the_changes_since_the_failed_write() {
        let mut connection = Connection::open_in_memory().unwrap();
        schema::format(&connection).unwrap();
        let mut snapshot = Snapshot::builder();
        snapshot
            .insert(fixture::endpoints("large", "x".repeat(50_000)).into())
            .unwrap();
        let (mut snapshot, mut log) = (snapshot.build(), Log::new(Secrets::Omit));
        for attempt in 0..3 {
            let mut next = snapshot.edit();
            next.upsert(fixture::endpoints("small", attempt).into())
                .unwrap();
            snapshot = next.build();
            let archive = Archive {
                history: vec![Config::new(snapshot.clone(), UNIX_EPOCH)],
                ..Archive::default()
            };
            let transaction = connection.transaction().unwrap();
            log.write(&transaction, "edge", &archive, Secrets::Omit)
                .unwrap();
            if attempt == 2 {
                transaction.commit().unwrap();
            }
        }
        assert_eq!(
            Vec::from_iter(log.unwritten.iter().map(|entry| entry.len() > 500)),
            [true, false, false]
        );
        let restored = decode(&read(&connection, "edge").unwrap().unwrap().1).unwrap();
        assert_eq!(
            restored.model().unwrap().snapshot.version_info(&ENDPOINT),
            snapshot.version_info(&ENDPOINT)
        );
    }
}
