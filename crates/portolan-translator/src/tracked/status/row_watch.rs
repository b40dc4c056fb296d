//! A watch that pairs each status with its row. `edited_rows` explains why they belong together.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use portolan_core::GroupKey;

use super::watch::{LoopEnded, PartWatch};
use crate::tracked::tables::rows::Row;
use crate::tracked::{Map, PartStatus, Table};

/// Yields each row of a table with the [status](PartStatus) of that row, so that a controller can write "generation 14 is live" to its
/// database. Create it with [`PartWatch::with_rows`].
///
/// ```no_run
/// use portolan_translator::Publisher;
/// use portolan_translator::tracked::{Part, Table, Tables};
///
/// #[derive(PartialEq)]
/// struct Host {
///     generation: i64,
/// }
///
/// const HOSTS: Table<Host> = Table::new("hosts");
/// # const HOST: Part = Part::new("host", |_, _, _| Ok(()));
///
/// async fn report(publisher: &Publisher<Tables, String>) {
///     let mut hosts = publisher.watch_parts(HOST).with_includes().with_rows(HOSTS);
///     while let Some((name, host, status)) = hosts.next().await {
///         match host {
///             Some(host) => println!("generation {} of {name} is {}", host.generation, status.state()),
///             None => println!("{name} is deleted: {status}"),
///         }
///     }
/// }
/// ```
///
/// - The newest row of each key gets its final status, also if its result or its error equals that of the row before.
/// - A row never comes with the ACKs of another result. So an edit comes only after each affected group has translated it, as after a
///   [`flush`](crate::Publisher::flush), and the watch skips a row that is replaced before then.
/// - There is no queue. A slow reader costs one entry for each edited or deleted key, so drop a watch that you no longer read.
/// - After a timeout or a gate's panic, the effect of an edit on that group is unknown. All edited rows are then
///   [withheld](PartStatus::withheld) until the group publishes again.
pub struct RowWatch<G: GroupKey, V> {
    parts: PartWatch<G>,
    table: Table<V>,
    /// The revisions of the edits that the reader got without their result. Their keys stay listed.
    untranslated: Map<Arc<str>, u64>,
}

impl<G: GroupKey> PartWatch<G> {
    /// Also yields the row of `table` that has the key of each part, whenever the row or its status changes. Put the generation of your
    /// object into the row.
    ///
    /// The parts must have the same keys as their rows. A row without a part is [unused](crate::tracked::PartState::Unused).
    #[must_use]
    pub fn with_rows<V>(mut self, table: Table<V>) -> RowWatch<G, V>
    where
        V: PartialEq + Send + Sync + 'static,
    {
        if let Ok(groups) = self.groups() {
            self.edited = Some(groups.row_watches.add(table.id()));
        }
        RowWatch {
            parts: self,
            table,
            untranslated: Map::default(),
        }
    }
}

impl<G: GroupKey, V: Send + Sync + 'static> RowWatch<G, V> {
    /// The next key, with its row and the status of that row. It yields each row once at first. Returns `None` when the loop has ended.
    ///
    /// The row is `None` after its deletion, and for a part that runs without a row. A deleted object may serve until its state is
    /// [`Unused`](crate::tracked::PartState::Unused).
    ///
    /// The call is cancel safe.
    pub async fn next(&mut self) -> Option<(Arc<str>, Option<Arc<V>>, PartStatus)> {
        while let Ok(key) = self.parts.next_due().await {
            match self.examine(&key) {
                Ok(Some((row, status))) => return Some((key, row.map(value_of), status)),
                Ok(None) => {}
                Err(LoopEnded) => break,
            }
        }
        self.parts.end();
        None
    }

    /// Returns the row and its status if one of them has changed. A skipped key is listed, so a later round has it again.
    fn examine(&mut self, key: &Arc<str>) -> Result<Option<(Option<Row>, PartStatus)>, LoopEnded> {
        let groups = self.parts.groups()?;
        let edited = self.parts.edited.clone().ok_or(LoopEnded)?;
        let Some(reading) = edited.read(key, groups.row_watches.attempted()) else {
            return Ok(None);
        };
        // The order matters: the loop records a lost job before it counts as attempted, and the new states before it ends the loss.
        let lost_job = groups.lost_job();
        let status = self.parts.status(key)?;

        let edited_at = reading.edited_at;
        if let (Some(revision), Some(reason)) = (edited_at, lost_job) {
            let status = PartStatus {
                groups: status.groups,
                nodes: status.nodes,
                withheld: Some(reason),
                ..PartStatus::default()
            };
            let is_new_row = self.untranslated.insert(Arc::clone(key), revision) != edited_at;
            let is_new_status = self.parts.remember(key, &status);
            return Ok((is_new_row || is_new_status).then_some((reading.row, status)));
        }

        if !edited.finish(key, &reading) {
            return Ok(None);
        }
        self.untranslated.remove(key);
        let is_new_status = self.parts.remember(key, &status);
        Ok((edited_at.is_some() || is_new_status).then_some((reading.row, status)))
    }
}

impl<G: GroupKey, V> fmt::Debug for RowWatch<G, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut tuple = f.debug_tuple("RowWatch");
        tuple.field(&self.parts).field(&self.table).finish()
    }
}

fn value_of<V: Send + Sync + 'static>(row: Row) -> Arc<V> {
    let value: Arc<dyn Any + Send + Sync> = row.value;
    let value = value.downcast();
    value.expect("the type of the values is part of the identity of a table")
}
