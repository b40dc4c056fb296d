//! Traces a NACK to the change that introduced it.
//!
//! Nodes ACK `a`, and NACK a route configuration of `x`. Then `y` edits another route in it, and is NACKed too. The newest change of
//! the resource is harmless. The search therefore starts at what the nodes last ran, and takes the first change after that.
//! But if `y` changes the message of the NACK, it has repaired `x` or added a fault, so the search takes `y`.
//! The repair can also have uncovered a second fault of `x`, so the result names `x` too.

use std::cmp::Reverse;

use portolan_core::{Resource, TypeUrl};
use portolan_steering::ConfigId;

use super::listing::Row;
use super::nacks::SeenNack;
use super::{Entry, History, is_configuration};
use crate::api::{EntryKey, NackJson};
use crate::type_names::type_name;

/// The number of listed NACKs, and of the messages of each.
const MAX_NACKS: usize = 16;
const MAX_REASONS: usize = 16;

impl History {
    /// One entry for each set of NACKed resources, newest first.
    pub(super) fn trace(&self, mut seen: Vec<SeenNack>) -> Vec<NackJson> {
        let rows = self.rows();
        // The node that has NACKed longest has witnessed the most changes.
        seen.sort_by_key(|nack| nack.since);
        let mut nacks = Vec::<NackJson>::new();
        for nack in seen {
            let is_same = |known: &&mut NackJson| {
                known.type_name == nack.type_name && known.resources == nack.resources
            };
            let Some(known) = nacks.iter_mut().find(is_same) else {
                nacks.push(self.describe(&rows, nack));
                continue;
            };
            known.node_count = known.node_count.saturating_add(nack.message.node_count);
            if known.reasons.len() < MAX_REASONS {
                known.reasons.push(nack.message);
            }
        }
        nacks.sort_by_key(|nack| Reverse(nack.since));
        nacks.truncate(MAX_NACKS);
        nacks
    }

    fn describe(&self, rows: &[Row<'_>], nack: SeenNack) -> NackJson {
        let origin = self.origin(rows, &nack);
        let key = |position: usize| EntryKey {
            id: rows[position].entry.json.id,
            since: rows[position].since(),
        };
        NackJson {
            type_name: nack.type_name,
            resources: nack.resources,
            node_count: nack.message.node_count,
            reasons: vec![nack.message],
            since: nack.since,
            changed_in: origin.as_ref().map(|origin| key(origin.position)),
            first_changed_in: origin.as_ref().and_then(|origin| origin.first).map(key),
            other_changes: origin.as_ref().map_or(0, |origin| origin.other_changes),
            accepted: origin.and_then(|origin| origin.accepted),
        }
    }

    /// Positions count from the newest row.
    fn origin(&self, rows: &[Row<'_>], nack: &SeenNack) -> Option<Origin> {
        let assigned = rows
            .iter()
            .position(|row| Some(row.entry.json.id) == nack.assigned)?;
        let suspects = Suspects::of(rows[assigned].entry, nack)?;
        let first_nacked = (assigned..rows.len()).find(|at| rows[*at].since() <= nack.since)?;
        // A node that has connected since cannot tell when its NACK began, as after a restart of the control plane.
        let is_witness = nack.connected_at <= rows[first_nacked].since();
        let last_ran = self.last_ran(rows, first_nacked, is_witness);
        let mut changes = Vec::new();
        for (position, row) in rows.iter().enumerate().skip(assigned) {
            let is_unacked = position <= first_nacked
                || (last_ran.is_some_and(|ran| position < ran) && !row.entry.was_only_acked());
            if !is_unacked && !changes.is_empty() {
                break;
            }
            // The change can be in a configuration that is no longer stored.
            let Some(replaced) = self.replaced_entry(row, rows.get(position + 1)) else {
                break;
            };
            let changed = suspects.count_changed(replaced, row.entry);
            if is_unacked && changed > 0 {
                changes.push(position);
            } else if changed > 0 {
                // A new node rejects what others have run since this change. The change must cover each suspect.
                return (changed == nack.resources.len()).then_some(Origin {
                    position,
                    first: None,
                    other_changes: 0,
                    accepted: None,
                });
            }
        }
        let oldest = *changes.last()?;
        let has_new_message = nack.message_since > nack.since;
        let precedes_message = |at: &usize| rows[*at].since() <= nack.message_since;
        let renewed = changes.iter().copied().find(precedes_message);
        // A rollback replaces all types, so its target must not have a NACK of another type either. Only steering records those.
        let accepted = self.last_ran(rows, oldest, false).filter(|_| self.steered);
        let accepted = accepted.map(|ran| rows[ran].entry).filter(|ran| {
            !ran.json.denied && suspects.count_changed(ran, rows[assigned].entry) > 0
        });
        let position = renewed.filter(|_| has_new_message).unwrap_or(oldest);
        Some(Origin {
            position,
            first: (oldest != position).then_some(oldest),
            other_changes: changes.len() - 1,
            accepted: accepted.map(|ran| ran.json.id),
        })
    }

    /// The row that the nodes ran before this one. A witness has ACKed the type in question there, even if it NACKed another one.
    fn last_ran(&self, rows: &[Row<'_>], position: usize, is_witness: bool) -> Option<usize> {
        let mut older = position + 1..rows.len();
        if !self.steered {
            return older.next();
        }
        let own = rows[position].entry.json.id;
        let mut served = self.served_before(rows, position);
        let id = served.find(|id| *id != own && (is_witness || !self.was_only_nacked(*id)))?;
        older.find(|at| rows[*at].entry.json.id == id)
    }
}

struct Origin {
    position: usize,
    /// The first rejected change, unless it is at `position`.
    first: Option<usize>,
    other_changes: usize,
    accepted: Option<ConfigId>,
}

struct Suspects<'a> {
    type_url: &'a TypeUrl,
    names: &'a [String],
}

impl<'a> Suspects<'a> {
    /// `None` for endpoints and secrets, which are no part of a configuration.
    fn of(assigned: &'a Entry, nack: &'a SeenNack) -> Option<Self> {
        let mut urls = assigned.snapshot.sets().map(|(url, _)| url);
        let type_url = urls.find(|url| type_name(url) == nack.type_name)?;
        let names = &nack.resources;
        is_configuration(type_url, assigned.steering.as_ref()).then_some(Self { type_url, names })
    }

    fn count_changed(&self, old: &Entry, new: &Entry) -> usize {
        let is_changed = |name: &&String| {
            let [before, after] = [old, new].map(|entry| {
                let resource = entry.snapshot.lookup(self.type_url, name).present();
                resource.map(Resource::version)
            });
            before != after
        };
        self.names.iter().filter(is_changed).count()
    }
}

impl Entry {
    fn was_only_acked(&self) -> bool {
        self.ack_status
            .is_some_and(|past| past.has_ack && !past.has_nack)
    }
}
