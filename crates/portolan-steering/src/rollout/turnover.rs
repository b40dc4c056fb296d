//! The nodes that come and go during a step. A proxy that a change crashes sends no NACK, so its absence is the only evidence.
//!
//! Each node that was connected when the step began has a *slot*. A slot is *steady* while that connection lasts, or when a successor
//! has soaked. Replicas only add up numbers, because a successor can have another id and another replica. The slots of a replica that
//! stops remain in its last report, so a restart forgets no lost canary.
//!
//! Say a step begins with 3 canaries and 20 other nodes. One canary crashes, so 2 of 3 slots are steady. The other nodes have lost no
//! slot, so chance does not explain that, and one canary is *missing*. Its replacement connects, and is present. After its soak time
//! the third slot is steady again. If the replacement crashes too, that is a *relapse*.
//!
//! | during the step | the step |
//! |---|---|
//! | a canary reconnects, or its pod is replaced | waits until the successor has soaked, on any replica, and gets a second soak time for that |
//! | a canary leaves without a successor | adds no node that existed before, times out, and names the lost canaries |
//! | canaries or their successors leave again, three times in all | fails at once, if that is at least half of its slots and three times the rate of the other nodes |
//! | the other nodes come and go too | tolerates as many lost canaries as their rate explains, and always one in 50 |
//! | the other nodes all reconnect within the soak time | counts the present canaries, even if they have not soaked |
//! | there are no other nodes | tolerates the loss of half of its canaries, because waiting protects no further node |

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// If all streams are younger than this when a step begins, the first nodes of the group are just connecting.
const SETTLED: Duration = Duration::from_millis(500);
/// Then, or if no canary has a slot, the nodes that connect within this time get slots too.
const GATHERING: Duration = Duration::from_secs(5);
/// The nodes without a slot whose ids are remembered, and the lost canaries that a report names.
const MAX_REMEMBERED: usize = 1024;
const MAX_NAMED: usize = 5;
/// From this size on, a step can lose more canaries than the other nodes by chance.
const LARGE: usize = 10;

/// The turnover on one replica, or on all. It is stored in reports, so a new field needs a serde default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Turnover {
    canaries: Count,
    others: Count,
    /// Some canaries that have left, or have not soaked since. Messages name them, and the judge drafts a successor for a drafted one.
    lost: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Count {
    #[serde(rename = "seats")]
    slots: usize,
    present: usize,
    steady: usize,
    /// How often a node left again, or a successor left. The replacement of each pod causes none.
    relapses: usize,
}

/// A node by its oldest stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Presence {
    pub(crate) is_canary: bool,
    pub(crate) opened: Duration,
    /// Since when it uses its configuration; `None` for a canary that has not answered.
    pub(crate) soaks_since: Option<Duration>,
}

/// The nodes of this replica, and those whose streams have ended since the last pass.
#[derive(Debug, Default)]
pub(crate) struct ConnectedNodes {
    pub(super) present: HashMap<String, Presence>,
    pub(super) ended: Vec<(String, Presence)>,
}

/// The memory of a judge about the nodes that have left.
#[derive(Debug, Default)]
pub(super) struct Slots {
    /// The streams that were open at this time have slots.
    began: Duration,
    /// Whether `began` was moved, which happens only once.
    is_gathered: bool,
    has_counted: bool,
    left: BTreeMap<String, Left>,
    canary_relapses: usize,
    other_relapses: usize,
}

#[derive(Debug)]
struct Left {
    is_canary: bool,
    has_slot: bool,
}

impl Slots {
    pub(super) fn new(now: Duration) -> Self {
        Self {
            began: now,
            ..Self::default()
        }
    }

    /// For a newer change with the same canaries. They keep their slots, or each commit would find new nodes to crash.
    pub(super) fn inherited(mut self) -> Self {
        self.canary_relapses = 0;
        self.other_relapses = 0;
        self
    }

    pub(super) fn count(
        &mut self,
        nodes: &ConnectedNodes,
        soak: Duration,
        now: Duration,
    ) -> Turnover {
        if !self.has_counted {
            self.has_counted = true;
            let oldest = nodes.present.values().map(|presence| presence.opened).min();
            if oldest.is_some_and(|opened| now.saturating_sub(opened) < SETTLED) {
                self.start_gathering(now);
            }
        }
        self.note_ended(nodes);

        let mut turnover = Turnover::default();
        turnover.canaries.relapses = self.canary_relapses;
        turnover.others.relapses = self.other_relapses;
        for (node, presence) in &nodes.present {
            let count = turnover.count_of(presence.is_canary);
            count.present += 1;
            if self.has_stayed(node, presence) {
                count.slots += 1;
                count.steady += 1;
            } else if presence.has_soaked(soak, now) {
                // A successor brings no slot of its own, but fills that of a node that has left.
                count.steady += 1;
            }
        }
        for (node, left) in &self.left {
            if left.has_slot {
                turnover.count_of(left.is_canary).slots += 1;
            }
            let is_back = nodes
                .present
                .get(node)
                .is_some_and(|presence| presence.has_soaked(soak, now));
            if left.is_canary && !is_back && turnover.lost.len() < MAX_NAMED {
                turnover.lost.insert(node.clone());
            }
        }
        turnover
    }

    /// Gives slots to the first canaries if no replica has any.
    pub(super) fn gather(&mut self, total: &Turnover, now: Duration) {
        if total.canaries.slots == 0 && total.canaries.present > 0 && !self.is_gathered {
            self.start_gathering(now);
        }
    }

    /// A node that has started during the step, and so may have replaced a canary. Of several, the one with the least id.
    pub(super) fn newcomer<'a>(&self, nodes: &'a ConnectedNodes) -> Option<&'a str> {
        let mut newcomers = Vec::new();
        for (node, presence) in &nodes.present {
            let is_new = presence.opened > self.began && !self.left.contains_key(node);
            if is_new && !presence.is_canary {
                newcomers.push(node.as_str());
            }
        }
        newcomers.into_iter().min()
    }

    fn start_gathering(&mut self, now: Duration) {
        self.began = now + GATHERING;
        self.is_gathered = true;
    }

    fn has_stayed(&self, node: &str, presence: &Presence) -> bool {
        presence.opened <= self.began && !self.left.contains_key(node)
    }

    fn note_ended(&mut self, nodes: &ConnectedNodes) {
        let mut ended: Vec<_> = nodes.ended.iter().collect();
        ended.sort_by_key(|(_, presence)| presence.opened);
        let mut seen = HashSet::new();
        for (node, presence) in ended {
            // Without ADS, a running proxy closes the stream of each resource that it no longer needs.
            if let Some(oldest) = nodes.present.get(node)
                && oldest.opened <= presence.opened
            {
                continue;
            }
            // All streams of a node end together, and only the oldest one counts.
            if !seen.insert(node) {
                continue;
            }
            let is_canary = presence.is_canary;
            let has_slot = self.has_stayed(node, presence);
            if !has_slot && is_canary {
                self.canary_relapses += 1;
            } else if !has_slot {
                self.other_relapses += 1;
            }
            // The slots cannot grow during the step, but a client can connect with any number of ids.
            if has_slot || self.left.len() < MAX_REMEMBERED {
                self.left.entry(node.clone()).or_insert(Left {
                    is_canary,
                    has_slot,
                });
            }
        }
    }
}

impl Presence {
    fn has_soaked(&self, soak: Duration, now: Duration) -> bool {
        self.soaks_since
            .is_some_and(|since| now >= since.saturating_add(soak))
    }
}

impl Count {
    fn add(&mut self, other: Self) {
        self.slots += other.slots;
        self.present += other.present;
        self.steady += other.steady;
        self.relapses += other.relapses;
    }
}

impl Turnover {
    pub(super) fn add(&mut self, other: &Self) {
        self.canaries.add(other.canaries);
        self.others.add(other.others);
        self.lost.extend(other.lost.iter().cloned());
    }

    pub(super) fn has_canary_slots(&self) -> bool {
        self.canaries.slots > 0
    }

    /// Whether both have the same effect as the argument of [`include`](Self::include).
    pub(super) fn has_same_slots(&self, other: &Self) -> bool {
        self.canaries.slots == other.canaries.slots
            && self.others.slots == other.others.slots
            && self.lost == other.lost
    }

    /// Includes the slots of replicas that have stopped. `original` is the sum of the replicas that began the step.
    pub(super) fn include(&mut self, original: Self, nodes: &ConnectedNodes) {
        self.canaries.slots = self.canaries.slots.max(original.canaries.slots);
        self.others.slots = self.others.slots.max(original.others.slots);
        for node in original.lost {
            if !nodes.present.contains_key(&node) {
                self.lost.insert(node);
            }
        }
    }

    /// The canaries that have no soaked successor, unless the turnover of the other nodes explains their number. `has_others` is set
    /// if there are other nodes although they may have no slots.
    pub(super) fn missing(&self, has_others: bool) -> usize {
        let own = self.canaries;
        let others = self.others;
        // If no other node keeps a stream for the soak time, the streams have a maximum age, and no canary can soak either. Fewer
        // than three nodes could reconnect by chance. Unless most of them are present, they have left rather than reconnected.
        let have_maximum_age =
            others.steady == 0 && others.slots >= 3 && others.present > others.slots / 2;
        let filled = if have_maximum_age {
            own.present
        } else {
            own.steady
        };
        let missing = own.slots.saturating_sub(filled);
        let tolerated = if has_others || others.slots > 0 {
            self.usual_loss().max(own.slots / 50)
        } else {
            // Waiting protects no further node, so only a clear loss is worth a rollback.
            own.slots / 2
        };
        if missing > tolerated { missing } else { 0 }
    }

    /// Whether the other nodes have left too, if there were any. The judge then pauses the timeout of a step without nodes.
    pub(super) fn is_general(&self) -> bool {
        self.canaries.slots == 0 || (self.others.slots > 0 && self.others.present == 0)
    }

    /// Whether no canary would be missing if the present ones had soaked. The step then gets its second soak time.
    pub(super) fn has_successors(&self, has_others: bool) -> bool {
        let mut soaked = self.clone();
        soaked.canaries.steady = soaked.canaries.present;
        soaked.missing(has_others) == 0
    }

    /// Whether a slot is empty, and no successor has left. The change has then at most crashed its first canaries.
    pub(super) fn needs_successor(&self) -> bool {
        self.canaries.present < self.canaries.slots && !self.relapses_exceed(1)
    }

    pub(super) fn is_flapping(&self) -> bool {
        let own = self.canaries;
        let are_many = own.relapses >= usize::max(own.slots / 2, 3);
        // Without other nodes, a fault of the network would look the same.
        self.others.slots > 0 && are_many && self.relapses_exceed(3)
    }

    pub(super) fn has_lost(&self, node: &str) -> bool {
        self.lost.contains(node)
    }

    /// Some of the lost canaries, for a message.
    pub(super) fn names(&self) -> String {
        if self.lost.is_empty() {
            return "(ids unknown, because their server stopped or restarted)".to_owned();
        }
        let named = self.lost.iter().take(MAX_NAMED);
        let quoted: Vec<_> = named.map(|node| format!("{node:?}")).collect();
        quoted.join(", ")
    }

    fn count_of(&mut self, is_canary: bool) -> &mut Count {
        if is_canary {
            &mut self.canaries
        } else {
            &mut self.others
        }
    }

    /// Whether the canaries have more than `factor` times as many relapses per slot as the other nodes.
    fn relapses_exceed(&self, factor: usize) -> bool {
        let own = self.canaries;
        let others = self.others;
        own.relapses.saturating_mul(others.slots.max(1))
            > (factor * others.relapses).saturating_mul(own.slots)
    }

    /// The canaries that would be missing at the rate of the other nodes.
    fn usual_loss(&self) -> usize {
        let slots = self.canaries.slots;
        let others = self.others;
        // The two further slots keep one or two other nodes from excusing all canaries.
        let sample = others.slots as f64 + 2.0;
        let rate = others.slots.saturating_sub(others.steady) as f64 / sample;
        let mean = slots as f64 * rate;
        let expected = mean as usize;
        if slots < LARGE {
            return expected;
        }
        // Three standard deviations of the loss, whose rate is itself only estimated from the sample.
        let variance = mean * (1.0 - rate) * (1.0 + slots as f64 / sample);
        let by_chance = (mean + 3.0 * variance.sqrt()) as usize;
        // Chance alone excuses at most half of the canaries.
        expected.max(by_chance.min(slots / 2))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_change_inherits_the_slots_without_the_relapses() {
        let now = Duration::from_secs(20);
        let mut slots = Slots::new(Duration::from_secs(10));
        let mut nodes = ConnectedNodes::default();
        for (node, opened) in [("first", 0), ("successor", 15)] {
            let presence = Presence {
                is_canary: true,
                opened: Duration::from_secs(opened),
                soaks_since: None,
            };
            nodes.ended.push((node.to_owned(), presence));
        }
        let before = slots.count(&nodes, Duration::ZERO, now).canaries;
        assert_eq!((before.slots, before.relapses), (1, 1));

        let after = slots
            .inherited()
            .count(&ConnectedNodes::default(), Duration::ZERO, now)
            .canaries;
        assert_eq!((after.slots, after.relapses), (1, 0));
    }
}
