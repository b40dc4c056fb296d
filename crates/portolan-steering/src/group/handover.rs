//! Tells the next process which Envoys need no re-send.
//!
//! With rollouts, the versions of an Envoy are only true if it has NACKed nothing. A server therefore trusts them only if it has seen the
//! end of the previous stream. A stream ends *settled* if its Envoy has ACKed all that it got. An orderly stop stores these nodes:
//!
//! | second | event | the disk has the node |
//! |--:|---|---|
//! | 0 | SIGTERM ends the stream settled, and the process writes the archive | yes |
//! | 3 | the next process reads the list, and writes its first model without it | no |
//! | 5 | the node reconnects, and is trusted. The entry is used up | no |
//!
//! The node gets no change before that write. So if it NACKs one and the process crashes, the third process does not trust it.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use crate::archive::SettledNodes;
use crate::configuration::digest;

/// The time for a restart, and for Envoy's longest pause before a reconnect. Later, the node may have used another server.
const MAX_AGE: Duration = Duration::from_mins(1);
/// For each group. Further nodes get the re-send, which is always safe. A wrong entry would make the server trust false versions.
const MAX_NODES: usize = 65_536;

/// The recent ends of the streams of a group.
#[derive(Debug, Default)]
pub(crate) struct Handover {
    /// By a hash of the node id. A node with an open stream has no settled entry, unless another proxy shares its id.
    ends: BTreeMap<u64, End>,
    /// The last removal of old entries.
    swept: Option<SystemTime>,
}

#[derive(Clone, Copy, Debug)]
struct End {
    at: SystemTime,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Settled at an earlier process.
    Inherited,
    /// Settled at this process. The server remembers that itself.
    Settled,
    /// It stays until it is old. Two proxies can share an id, and the settled one must not vouch for the other.
    Unsettled,
}

impl Handover {
    pub(super) fn inherit(stored: SettledNodes) -> Self {
        let mut handover = Self::default();
        for (node, at) in stored {
            let kind = Kind::Inherited;
            handover.ends.insert(node, End { at, kind });
        }
        handover
    }

    /// A stream opens. Returns whether the previous one has just ended settled at an earlier process.
    pub(super) fn take(&mut self, node: &str, now: SystemTime) -> bool {
        let node = digest([node]);
        let Some(&end) = self.ends.get(&node) else {
            return false;
        };
        if end.kind != Kind::Unsettled {
            self.ends.remove(&node);
        }
        end.kind == Kind::Inherited && is_recent(end.at, now)
    }

    pub(super) fn stream_ended(&mut self, node: &str, is_settled: bool, now: SystemTime) {
        if !self.swept.is_some_and(|swept| is_recent(swept, now)) {
            self.ends.retain(|_, end| is_recent(end.at, now));
            self.swept = Some(now);
        }
        let node = digest([node]);
        let may_note = match self.ends.get(&node) {
            Some(end) if end.kind == Kind::Unsettled => !is_settled || !is_recent(end.at, now),
            Some(_) => true,
            None => self.ends.len() < MAX_NODES,
        };
        if !may_note {
            return;
        }
        let kind = if is_settled {
            Kind::Settled
        } else {
            Kind::Unsettled
        };
        self.ends.insert(node, End { at: now, kind });
    }

    /// The list for the next process. A node that has not returned yet keeps the time of its earlier stream.
    pub(super) fn settled_nodes(&self, now: SystemTime) -> SettledNodes {
        let mut nodes = SettledNodes::new();
        for (node, end) in &self.ends {
            if end.kind != Kind::Unsettled && is_recent(end.at, now) {
                nodes.insert(*node, end.at);
            }
        }
        nodes
    }
}

/// A time in the future is from another setting of the clock, so its age is unknown.
fn is_recent(time: SystemTime, now: SystemTime) -> bool {
    now.duration_since(time).is_ok_and(|age| age < MAX_AGE)
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn restart(handover: &Handover, now: SystemTime) -> Handover {
        Handover::inherit(handover.settled_nodes(now))
    }

    #[test]
    fn an_entry_counts_for_a_minute_after_the_end_of_its_stream_however_many_processes_pass_it_on()
    {
        let mut first = Handover::default();
        first.stream_ended("n", true, at(100));
        let second = restart(&first, at(101));
        for (now, is_trusted) in [(99, false), (159, true), (160, false)] {
            let mut third = restart(&second, at(130));
            assert_eq!(third.take("n", at(now)), is_trusted, "{now}");
        }
    }

    #[test]
    fn a_settled_stream_does_not_vouch_for_another_proxy_with_its_id() {
        for ends in [[true, false], [false, true]] {
            let mut handover = Handover::default();
            for is_settled in ends {
                assert!(!handover.take("n", at(100)));
                handover.stream_ended("n", is_settled, at(100));
            }
            assert!(handover.settled_nodes(at(100)).is_empty());
            handover.stream_ended("n", true, at(160));
            assert_eq!(handover.settled_nodes(at(160)).len(), 1);
        }
    }

    #[test]
    fn the_list_has_a_limit_and_old_entries_make_room() {
        let full = (0..MAX_NODES as u64).map(|node| (node, at(100)));
        let mut handover = Handover::inherit(full.collect());
        handover.stream_ended("n", true, at(100));
        assert_eq!(handover.ends.len(), MAX_NODES);
        handover.stream_ended("n", true, at(160));
        assert_eq!(handover.ends.len(), 1);
    }
}
