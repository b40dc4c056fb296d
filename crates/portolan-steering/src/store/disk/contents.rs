//! The table `contents`, which has the resources and virtual hosts of all groups, and the sweep that deletes the unused ones.
//!
//! The table counts no references. A process of an earlier release can share the file during an upgrade, and would replace the
//! log of a group without counting. A sweep reads all logs instead. It waits until the table has grown by as many bytes as the
//! previous sweep found in use, so its cost is proportional to the writes.

use std::error::Error;
use std::time::Instant;

use rusqlite::types::ValueRef;
use rusqlite::{Connection, OptionalExtension, Statement};

use super::overlay;
use super::schema::{self, FORMAT};
use super::statements::Statements;
use crate::archive::{Content, ContentId, ContentIds, KnownContents, contents_of};

/// The least growth in bytes between two sweeps.
const MIN_GROWTH: usize = 64 << 10;
/// About the bytes that SQLite needs for the id of a row, and for its entry in the index.
const ROW_OVERHEAD: usize = 64;
/// After a sweep in a failed transaction, the next one waits for this multiple of its duration. On a full disk, each group retries
/// each second.
const PAUSE_FACTOR: u32 = 10;

pub(super) const SELECT: &str = "SELECT segments, data FROM contents WHERE id = ?";

/// A row that is already there is only replaced if it is damaged.
const INSERT: &str = "INSERT INTO contents VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET segments = excluded.segments, data = excluded.data
    WHERE segments IS NOT excluded.segments OR data IS NOT excluded.data";

/// The table as this process knows it.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) known: KnownContents,
    /// SQLite changes this number when another connection commits.
    data_version: Option<i64>,
    /// The bytes that can be added before the next sweep. It starts at 0, because the previous process may have left unused rows.
    room: usize,
    next_room: usize,
    /// The end of the pause after a sweep that was not committed.
    next_sweep: Option<Instant>,
}

impl Contents {
    /// Call it at the start of each transaction that uses [`known`](Self::known).
    pub(super) fn begin(&mut self, transaction: &Connection) -> rusqlite::Result<()> {
        let version = schema::number(transaction, "PRAGMA data_version")?;
        if self.data_version.replace(version) != Some(version) {
            // The other process may have swept a content that no log had at that time.
            self.known = KnownContents::default();
        }
        Ok(())
    }

    /// Whether no other process has committed since [`begin`](Self::begin).
    pub(super) fn is_current(&self, connection: &Connection) -> rusqlite::Result<bool> {
        let version = schema::number(connection, "PRAGMA data_version")?;
        Ok(self.data_version == Some(version))
    }

    /// Writes the new contents. Call it after the logs, so that a sweep can free the room of those that were replaced.
    pub(super) fn write(&mut self, transaction: &Connection) -> rusqlite::Result<()> {
        let format = schema::upgrade(transaction)?;
        let is_paused = self.next_sweep.is_some_and(|time| Instant::now() < time);
        // The logs of a later release may refer to contents in ways that this one does not know.
        let is_sweeping = self.room == 0 && !is_paused && format == FORMAT;
        self.next_room = self.room;
        if is_sweeping {
            let began = Instant::now();
            let swept = self.sweep(transaction);
            self.next_sweep = Some(Instant::now() + began.elapsed() * PAUSE_FACTOR);
            self.next_room = swept?.max(MIN_GROWTH);
        }
        if self.known.new_contents().is_empty() {
            return Ok(());
        }
        let mut insert = transaction.prepare(INSERT)?;
        for (id, Content { segments, data }) in self.known.new_contents() {
            insert.execute((&id.0, segments, &data[..]))?;
            let size = ROW_OVERHEAD + segments.len() + data.len();
            self.next_room = self.next_room.saturating_sub(size);
        }
        Ok(())
    }

    pub(super) fn committed(&mut self) {
        self.known.committed();
        self.room = self.next_room;
        self.next_sweep = None;
    }

    pub(super) fn rolled_back(&mut self, is_disk_full: bool) {
        self.known.rolled_back();
        if is_disk_full {
            self.room = 0;
        }
        self.next_room = self.room;
    }

    /// Deletes the contents that no log or overlay refers to. Returns the bytes of the logs and the remaining contents.
    fn sweep(&mut self, transaction: &Connection) -> rusqlite::Result<usize> {
        let mut used = ContentIds::default();
        used.extend(overlay::used_contents(&mut Statements::new(transaction))?);
        let mut used_bytes = 0;
        let mut logs = transaction.prepare("SELECT data FROM logs")?;
        let mut rows = logs.query([])?;
        while let Some(row) = rows.next()? {
            let entry = blob(row.get_ref(0)?);
            used.extend(contents_of(entry));
            used_bytes += entry.len();
        }

        // A new route configuration has no row yet, but can have old segments.
        for (id, content) in self.known.new_contents() {
            if used.contains(id) {
                used.extend(ContentId::list(&content.segments));
            }
        }
        for_each_list(transaction, |id, segments| {
            if used.contains(&id) {
                used.extend(ContentId::list(segments));
            }
        })?;

        let mut unused = Vec::<i64>::new();
        let mut contents = transaction
            .prepare("SELECT rowid, id, length(segments) + length(data) FROM contents")?;
        let mut rows = contents.query([])?;
        while let Some(row) = rows.next()? {
            if id_in(row.get_ref(1)?).is_some_and(|id| used.contains(&id)) {
                used_bytes += ROW_OVERHEAD + row.get::<_, u32>(2)? as usize;
            } else {
                unused.push(row.get(0)?);
            }
        }
        self.known.keep_only(&used);
        let mut delete = transaction.prepare("DELETE FROM contents WHERE rowid = ?")?;
        for row in unused {
            delete.execute([row])?;
        }
        Ok(used_bytes)
    }
}

/// Reads a content with the statement [`SELECT`]. A file of format 1 has no table for it.
pub(super) fn load(
    select: &mut rusqlite::Result<Statement<'_>>,
    id: ContentId,
) -> Result<Content, Box<dyn Error + Send + Sync>> {
    let select = select.as_mut().map_err(|error| error.to_string())?;
    let content = select.query_row([id.0], |row| {
        Ok(Content {
            segments: row.get(0)?,
            data: row.get::<_, Vec<u8>>(1)?.into(),
        })
    });
    Ok(content.optional()?.ok_or("a stored resource is missing")?)
}

/// The result of checking all rows.
#[derive(Default)]
pub(super) struct Checked {
    /// The contents that have the right checksum, as do all their segments.
    pub(super) intact: ContentIds,
    /// The numbers of the rows with a wrong checksum.
    pub(super) damaged_rows: Vec<i64>,
}

pub(super) fn check(transaction: &Connection) -> rusqlite::Result<Checked> {
    let mut checked = Checked::default();
    if !schema::has_contents(transaction)? {
        return Ok(checked);
    }
    let mut contents = transaction.prepare("SELECT rowid, id, segments, data FROM contents")?;
    let mut rows = contents.query([])?;
    while let Some(row) = rows.next()? {
        let computed = checksum(row.get_ref(2)?, row.get_ref(3)?);
        match id_in(row.get_ref(1)?) {
            Some(id) if computed == Some(id) => drop(checked.intact.insert(id)),
            _ => checked.damaged_rows.push(row.get(0)?),
        }
    }
    for_each_list(transaction, |id, segments| {
        if !ContentId::list(segments).all(|segment| checked.intact.contains(&segment)) {
            checked.intact.remove(&id);
        }
    })?;
    Ok(checked)
}

/// Whether the rows that are not `known` have the right checksums too. No log needs them, so they are few.
pub(super) fn are_others_intact(
    transaction: &Connection,
    known: &KnownContents,
) -> rusqlite::Result<bool> {
    if !schema::has_contents(transaction)? {
        return Ok(true);
    }
    // This reads only the index of the table.
    let mut ids = transaction.prepare("SELECT id FROM contents")?;
    let mut select = transaction.prepare(SELECT)?;
    let mut rows = ids.query([])?;
    while let Some(row) = rows.next()? {
        let Some(id) = id_in(row.get_ref(0)?) else {
            return Ok(false);
        };
        if known.has(id) {
            continue;
        }
        let computed =
            select.query_row([id.0], |row| Ok(checksum(row.get_ref(0)?, row.get_ref(1)?)));
        if computed.optional()?.flatten() != Some(id) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// `None` for a damaged value.
fn checksum(segments: ValueRef<'_>, data: ValueRef<'_>) -> Option<ContentId> {
    Some(ContentId::of(
        segments.as_blob().ok()?,
        data.as_blob().ok()?,
    ))
}

/// Calls `visit` with the id and the segments of each route configuration.
fn for_each_list(
    transaction: &Connection,
    mut visit: impl FnMut(ContentId, &[u8]),
) -> rusqlite::Result<()> {
    let mut lists =
        transaction.prepare("SELECT id, segments FROM contents WHERE length(segments) > 0")?;
    let mut rows = lists.query([])?;
    while let Some(row) = rows.next()? {
        if let Some(id) = id_in(row.get_ref(0)?) {
            visit(id, blob(row.get_ref(1)?));
        }
    }
    Ok(())
}

/// `None` for a damaged value.
fn id_in(value: ValueRef<'_>) -> Option<ContentId> {
    blob(value).try_into().ok().map(ContentId)
}

/// Empty for a damaged value.
fn blob(value: ValueRef<'_>) -> &[u8] {
    value.as_blob().unwrap_or_default()
}
