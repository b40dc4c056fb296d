//! Traces a NACK to the change that introduced it.
//!
//! Nodes ACK `a`, and NACK a route configuration of `x`. Then `y` edits another route in it, and is NACKed too. The newest change of
//! the resource is harmless. The search therefore starts at what the nodes last ran, and takes the first change after that.
//! But if `y` changes the message of the NACK, it has repaired `x` or added a fault, so the search takes `y`.
//! The repair can also have uncovered a second fault of `x`, so the result names `x` too.
//!
//! A *position* is an index into the rows, which are newest first. In the example, a node that has stayed connected has these:
//!
//! | position | row | name | meaning |
//! |--:|---|---|---|
//! | 0 | `y` | `assigned` | the configuration that the node should have. Newer rows cannot have caused its NACK |
//! | 1 | `x` | `first_nacked` | the newest row at the start of its NACK |
//! | 2 | `a` | `last_ran` | the row that the nodes ran before that |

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

    /// `None` if the stored rows do not show the change.
    fn origin(&self, rows: &[Row<'_>], nack: &SeenNack) -> Option<Origin> {
        let assigned = rows
            .iter()
            .position(|row| Some(row.entry.json.id) == nack.assigned)?;
        let nacked = NackedNames::of(rows[assigned].entry, nack)?;
        let first_nacked = (assigned..rows.len()).find(|at| rows[*at].since() <= nack.since)?;
        // A node that has connected since cannot tell when its NACK began, as after a restart of the control plane. An older one has
        // ACKed this type in the row before, even if it NACKed another type there.
        let has_seen_start = nack.connected_at <= rows[first_nacked].since();
        let nacked_rows = if has_seen_start {
            NackedRows::Count
        } else {
            NackedRows::AreSkipped
        };
        let last_ran = self.last_ran(rows, first_nacked, nacked_rows);
        let is_unacked = |position: usize| {
            let is_after_last_ran = last_ran.is_some_and(|ran| position < ran);
            position <= first_nacked
                || (is_after_last_ran && !rows[position].entry.was_only_acked())
        };
        // The number of NACKed resources that each row has changed. It ends at a row whose predecessor is no longer stored.
        let mut counts = (assigned..rows.len()).map_while(|position| {
            let row = &rows[position];
            let replaced = self.replaced_entry(row, rows.get(position + 1))?;
            Some((position, nacked.count_changed(replaced, row.entry)))
        });
        let (newest, changed) = counts.find(|(_, changed)| *changed > 0)?;
        if !is_unacked(newest) {
            // A new node rejects what others have run since this change. Any of the resources can be the invalid one, so the change
            // must cover each. No earlier row is known to work for this node, so none is offered as a rollback target.
            return (changed == nack.resources.len()).then_some(Origin {
                position: newest,
                first: None,
                other_changes: 0,
                accepted: None,
            });
        }
        let mut changes = vec![newest];
        for (position, changed) in counts.take_while(|(position, _)| is_unacked(*position)) {
            if changed > 0 {
                changes.push(position);
            }
        }
        let oldest = *changes.last()?;
        let has_new_message = nack.message_since > nack.since;
        let precedes_message = |at: &usize| rows[*at].since() <= nack.message_since;
        let renewed = changes.iter().copied().find(precedes_message);
        // A rollback replaces all types, so its target must not have a NACK of another type either. Only steering records those.
        let accepted = self.last_ran(rows, oldest, NackedRows::AreSkipped);
        // A rollback also reaches the nodes that do not NACK, and must not take the later edits from them that they have ACKed.
        // Newer rows than the assigned one belong to a rollout, which any rollback ends.
        let has_later_ack = rows[assigned..oldest].iter().any(|row| row.entry.has_ack());
        let accepted = accepted.map(|ran| rows[ran].entry).filter(|ran| {
            // A node that has connected since may have NACKed that row itself. For an older one, a NACK there has ended.
            let may_have_fault = !has_seen_start && ran.json.was_nacked;
            let is_safe = self.steered && !has_later_ack && !ran.json.denied && !may_have_fault;
            is_safe && nacked.count_changed(ran, rows[assigned].entry) > 0
        });
        let position = renewed.filter(|_| has_new_message).unwrap_or(oldest);
        Some(Origin {
            position,
            first: (oldest != position).then_some(oldest),
            other_changes: changes.len() - 1,
            accepted: accepted.map(|ran| ran.json.id),
        })
    }

    /// The row that the nodes ran before this one. Without steering, all nodes got each row.
    fn last_ran(&self, rows: &[Row<'_>], position: usize, nacked: NackedRows) -> Option<usize> {
        let mut older = position + 1..rows.len();
        if !self.steered {
            return older.next();
        }
        let own = rows[position].entry.json.id;
        let mut served = self.served_before(rows, position);
        let counts = |id| nacked == NackedRows::Count || !self.was_only_nacked(id);
        let id = served.find(|id| *id != own && counts(*id))?;
        older.find(|at| rows[*at].entry.json.id == id)
    }
}

/// Whether the nodes count as having run the configurations that they have only NACKed.
#[derive(Clone, Copy, PartialEq)]
enum NackedRows {
    Count,
    AreSkipped,
}

/// See the fields of [`NackJson`].
struct Origin {
    /// The change that has caused the present message.
    position: usize,
    /// The first rejected change, unless it is at `position`.
    first: Option<usize>,
    other_changes: usize,
    /// A target for a rollback: nodes have run it, it was not rolled back itself, and it has another version of a NACKed resource.
    accepted: Option<ConfigId>,
}

/// The resources of which at least one is invalid.
struct NackedNames<'a> {
    type_url: &'a TypeUrl,
    names: &'a [String],
}

impl<'a> NackedNames<'a> {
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
    fn has_ack(&self) -> bool {
        self.ack_status.is_some_and(|past| past.has_ack)
    }

    fn was_only_acked(&self) -> bool {
        self.ack_status
            .is_some_and(|past| past.has_ack && !past.has_nack)
    }
}
