//! The nodes that come and go during a step. A proxy that a change crashes sends no NACK, so its absence is the only evidence.
//!
//! Each node that was connected when the step began has a *seat*. A seat is *steady* while that connection lasts, or when a successor
//! has soaked. Replicas only add up numbers, because a successor can have another id and another replica. The seats of a replica that
//! stops remain in its last report, so a restart forgets no lost canary.
//!
//! | during the step | the step |
//! |---|---|
//! | a canary reconnects, or its pod is replaced | waits until the successor has soaked, on any replica, and gets a second soak time for that |
//! | a canary leaves without a successor | adds no node that existed before, times out, and names the lost canaries |
//! | canaries or their successors leave again, three times in all | fails at once, if that is at least half of its seats and three times the rate of the other nodes |
//! | the other nodes come and go too | tolerates as many lost canaries as their rate explains, and always one in 50 |
//! | there are no other nodes | tolerates the loss of half of its canaries, because waiting protects no further node |

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// If all streams are younger than this when a step begins, the first nodes of the group are just connecting.
const SETTLED: Duration = Duration::from_millis(500);
/// Then, or if no canary has a seat, the nodes that connect within this time get seats too.
const GATHERING: Duration = Duration::from_secs(5);
/// The nodes without a seat whose ids are remembered, and the lost canaries that a report names.
const MAX_REMEMBERED: usize = 1024;
const MAX_NAMED: usize = 5;
/// From this size on, a step can lose more canaries than the other nodes by chance.
const LARGE: usize = 10;

/// The turnover on one replica, or on all.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Turnover {
    canaries: Count,
    others: Count,
    /// Some canaries that have left, or have not soaked since.
    lost: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Count {
    seats: usize,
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
pub(crate) struct Attendance {
    pub(super) present: HashMap<String, Presence>,
    pub(super) ended: Vec<(String, Presence)>,
}

/// The memory of a judge about the nodes that have left.
#[derive(Debug, Default)]
pub(super) struct Seats {
    /// The streams that were open at this time have seats.
    began: Duration,
    is_gathered: bool,
    has_counted: bool,
    left: BTreeMap<String, Left>,
    /// Of the other nodes, and of the canaries.
    relapses: [usize; 2],
}

#[derive(Debug)]
struct Left {
    is_canary: bool,
    has_seat: bool,
}

impl Seats {
    pub(super) fn new(now: Duration) -> Self {
        Self {
            began: now,
            ..Self::default()
        }
    }

    /// For a newer change with the same canaries. They keep their seats, or each commit would find new nodes to crash.
    pub(super) fn inherited(mut self) -> Self {
        self.relapses = [0; 2];
        self
    }

    pub(super) fn count(&mut self, nodes: &Attendance, soak: Duration, now: Duration) -> Turnover {
        let oldest = || nodes.present.values().map(|presence| presence.opened).min();
        if !std::mem::replace(&mut self.has_counted, true)
            && oldest().is_some_and(|opened| now.saturating_sub(opened) < SETTLED)
        {
            self.began = now + GATHERING;
            self.is_gathered = true;
        }
        self.note_ended(nodes);
        let mut sides = [Count::default(); 2];
        let mut lost = BTreeSet::new();
        let has_soaked = |presence: &Presence| {
            presence
                .soaks_since
                .is_some_and(|since| now >= since.saturating_add(soak))
        };
        for (node, presence) in &nodes.present {
            let side = &mut sides[usize::from(presence.is_canary)];
            let has_stayed = self.has_stayed(node, presence);
            side.present += 1;
            side.seats += usize::from(has_stayed);
            side.steady += usize::from(has_stayed || has_soaked(presence));
        }
        for (node, left) in &self.left {
            sides[usize::from(left.is_canary)].seats += usize::from(left.has_seat);
            let is_back = nodes.present.get(node).is_some_and(has_soaked);
            if left.is_canary && !is_back && lost.len() < MAX_NAMED {
                lost.insert(node.clone());
            }
        }
        let [mut others, mut canaries] = sides;
        [others.relapses, canaries.relapses] = self.relapses;
        Turnover {
            canaries,
            others,
            lost,
        }
    }

    /// Gives seats to the first canaries if no replica has any.
    pub(super) fn gather(&mut self, total: &Turnover, now: Duration) {
        if total.canaries.seats == 0 && total.canaries.present > 0 && !self.is_gathered {
            self.began = now + GATHERING;
            self.is_gathered = true;
        }
    }

    /// A node that has started during the step, and so may have replaced a canary.
    pub(super) fn newcomer<'a>(&self, nodes: &'a Attendance) -> Option<&'a String> {
        let is_new = |(node, presence): &(&String, &Presence)| {
            !presence.is_canary && presence.opened > self.began && !self.left.contains_key(*node)
        };
        nodes
            .present
            .iter()
            .filter(is_new)
            .map(|(node, _)| node)
            .min()
    }

    fn has_stayed(&self, node: &str, presence: &Presence) -> bool {
        presence.opened <= self.began && !self.left.contains_key(node)
    }

    fn note_ended(&mut self, nodes: &Attendance) {
        let mut ended: Vec<_> = nodes.ended.iter().collect();
        ended.sort_by_key(|(_, presence)| presence.opened);
        let mut seen = HashSet::new();
        for (node, presence) in ended {
            // Without ADS, a running proxy closes the stream of each resource that it no longer needs.
            let oldest = nodes.present.get(node);
            if oldest.is_some_and(|oldest| oldest.opened <= presence.opened) || !seen.insert(node) {
                continue;
            }
            let is_canary = presence.is_canary;
            let has_seat = self.has_stayed(node, presence);
            self.relapses[usize::from(is_canary)] += usize::from(!has_seat);
            if has_seat || self.left.len() < MAX_REMEMBERED {
                self.left.entry(node.clone()).or_insert(Left {
                    is_canary,
                    has_seat,
                });
            }
        }
    }
}

impl Turnover {
    pub(super) fn add(&mut self, other: &Self) {
        for (sum, count) in [
            (&mut self.canaries, other.canaries),
            (&mut self.others, other.others),
        ] {
            sum.seats += count.seats;
            sum.present += count.present;
            sum.steady += count.steady;
            sum.relapses += count.relapses;
        }
        self.lost.extend(other.lost.iter().cloned());
    }

    /// Includes the seats of replicas that have stopped. `original` is the sum of the replicas that began the step.
    pub(super) fn include(&mut self, original: Self, nodes: &Attendance) {
        self.canaries.seats = self.canaries.seats.max(original.canaries.seats);
        self.others.seats = self.others.seats.max(original.others.seats);
        let lost = original.lost.into_iter();
        self.lost
            .extend(lost.filter(|node| !nodes.present.contains_key(node)));
    }

    /// The canaries that have no soaked successor, unless the turnover of the other nodes explains their number. `has_others` is set
    /// if there are other nodes although they may have no seats.
    pub(super) fn missing(&self, has_others: bool) -> usize {
        let own = self.canaries;
        let others = self.others;
        // If no node keeps a stream for the soak time, the streams have a maximum age.
        let is_all_new =
            others.steady == 0 && others.seats >= 3 && others.present > others.seats / 2;
        let there = if is_all_new { own.present } else { own.steady };
        let missing = own.seats.saturating_sub(there);
        let tolerated = if has_others || others.seats > 0 {
            self.usual_loss().max(own.seats / 50)
        } else {
            // Waiting protects no further node, so only a clear loss is worth a rollback.
            own.seats / 2
        };
        if missing > tolerated { missing } else { 0 }
    }

    /// Whether the other nodes have left too, if there were any.
    pub(super) fn is_general(&self) -> bool {
        self.canaries.seats == 0 || (self.others.seats > 0 && self.others.present == 0)
    }

    /// Whether no canary would be missing if the present ones had soaked.
    pub(super) fn has_successors(&self, has_others: bool) -> bool {
        let mut soaked = self.clone();
        soaked.canaries.steady = soaked.canaries.present;
        soaked.missing(has_others) == 0
    }

    /// Whether a seat is empty, and no successor has left. The change has then at most crashed its first canaries.
    pub(super) fn needs_successor(&self) -> bool {
        self.canaries.present < self.canaries.seats && !self.relapses_exceed(1)
    }

    pub(super) fn is_flapping(&self) -> bool {
        let own = self.canaries;
        self.others.seats > 0 && own.relapses >= (own.seats / 2).max(3) && self.relapses_exceed(3)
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
        Vec::from_iter(named.map(|node| format!("{node:?}"))).join(", ")
    }

    fn relapses_exceed(&self, factor: usize) -> bool {
        let own = self.canaries;
        let others = self.others;
        own.relapses.saturating_mul(others.seats.max(1))
            > (factor * others.relapses).saturating_mul(own.seats)
    }

    /// The canaries that would be missing at the rate of the other nodes.
    fn usual_loss(&self) -> usize {
        let seats = self.canaries.seats;
        let others = self.others;
        // The two further seats keep one or two other nodes from excusing all canaries.
        let sample = others.seats as f64 + 2.0;
        let rate = others.seats.saturating_sub(others.steady) as f64 / sample;
        let mean = seats as f64 * rate;
        let chance = 3.0 * (mean * (1.0 - rate) * (1.0 + seats as f64 / sample)).sqrt();
        let most = if seats >= LARGE { seats / 2 } else { 0 };
        (mean as usize).max(most.min((mean + chance) as usize))
    }
}
