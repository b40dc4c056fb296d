//! The configuration that the nodes ran before another one.
//!
//! The nodes run `a`. The rollout of `x` fails, and `y` repairs only the NACKed part of `x`. The nodes go from `a` to `y`, so `y` brings
//! them the other parts of `x` too. A comparison of `y` with `x` would hide these.

use portolan_steering::ConfigId;

use super::listing::Row;
use super::{Entry, History};

impl History {
    /// The configuration from which nodes came to that of a row. `None` without steering, which alone records this, and if no
    /// node was sent the row's configuration.
    pub(super) fn base(&self, rows: &[Row<'_>], position: usize) -> Option<&Entry> {
        let entry = rows[position].entry;
        let ack_status = entry.ack_status?;
        let is_answered = ack_status.has_ack || ack_status.has_nack;
        if !is_answered && !entry.json.served && !entry.json.on_canaries {
            return None;
        }
        let mut earlier = self.served_before(rows, position);
        // During a lasting NACK, Envoy applies the valid parts of each change, so such an entry keeps its own edit.
        let id = if self.was_only_nacked(entry.json.id) {
            earlier.next()?
        } else {
            earlier.find(|id| !self.was_only_nacked(*id))?
        };
        // A revert of a change that no node ran would be an empty difference.
        self.entry(id).filter(|_| id != entry.json.id)
    }

    /// The configurations that the group served before it sent that of a row, newest first.
    pub(super) fn served_before(
        &self,
        rows: &[Row<'_>],
        position: usize,
    ) -> impl Iterator<Item = ConfigId> + use<'_> {
        let row = &rows[position];
        let id = row.entry.json.id;
        let newer = rows[..position]
            .iter()
            .rfind(|newer| newer.entry.json.id == id);
        let until = newer.map(Row::since);
        let own_period = self.periods.iter().position(|&(config, since)| {
            config == id && since >= row.since() && until.is_none_or(|until| since < until)
        });
        let end = match own_period {
            Some(own) => own,
            None if row.entry.json.on_canaries && until.is_none() => self.periods.len(),
            None => self
                .periods
                .partition_point(|(_, since)| *since <= row.since()),
        };
        self.periods[..end].iter().rev().map(|(config, _)| *config)
    }

    /// Whether nodes have NACKed a configuration, and none has ACKed it.
    pub(super) fn was_only_nacked(&self, id: ConfigId) -> bool {
        let mut ack_statuses = self.ack_statuses.iter();
        ack_statuses.any(|past| past.id == id && past.has_nack && !past.has_ack)
    }
}
