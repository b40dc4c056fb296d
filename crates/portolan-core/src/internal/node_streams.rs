//! Finds the nodes that have lost a kind of stream. The status, waits, parts and rollouts share this rule.
//!
//! Without ADS, Envoy reconnects each stream after its own random pause. Say its CDS stream is back, and its LDS stream is not. Each open
//! stream has then ACKed, although the node lacks the newest listeners. On ADS, the session expects the missing requests instead.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::time::Duration;

use super::FastHasher;
use crate::well_known::{CLUSTER, LISTENER};
use crate::{Snapshot, TypeUrl};

/// Twice Envoy's longest pause before a reconnect. After this time, the node probably has another bootstrap. Until then, a loss keeps the
/// node unsettled, and prolongs waits and the steps of a rollout.
const RECONNECT_TIME: Duration = Duration::from_mins(1);

/// Clients choose their IDs, so the number of nodes with lost streams has a limit. A further node is judged by its open streams alone.
const MAX_NODES: usize = 100_000;

/// The gRPC service of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "only our crates use it")]
pub enum StreamKind {
    Aggregated,
    Single(TypeUrl),
}

impl StreamKind {
    /// Whether a client with this snapshot needs such a stream. Envoy closes its last EDS stream with its last EDS cluster, for example,
    /// but never closes the streams of its bootstrap.
    #[must_use]
    pub fn is_needed_for(&self, snapshot: &Snapshot) -> bool {
        match self {
            Self::Single(url) if *url != CLUSTER && *url != LISTENER => {
                snapshot.set(url).is_some_and(|set| !set.is_empty())
            }
            _ => true,
        }
    }
}

/// A kind of stream that a node had, and that has not reconnected.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_structs, reason = "only our crates use it")]
pub struct LostStream {
    pub kind: StreamKind,
    /// The end of the last such stream, on the caller's clock.
    pub since: Duration,
}

/// The open and the lost kinds of streams of each node. The keys are hashes, because a client can choose a long ID.
#[derive(Debug, Default)]
pub struct NodeStreams {
    hasher: FastHasher,
    /// Each kind with the number of its streams.
    open: HashMap<u64, Vec<(StreamKind, usize)>, FastHasher>,
    lost: HashMap<u64, Vec<LostStream>, FastHasher>,
    next_cleanup: Duration,
}

impl NodeStreams {
    pub fn opened(&mut self, node: &str, kind: &StreamKind) {
        let key = self.hasher.hash_one(node);
        let open = self.open.entry(key).or_default();
        if let Some((_, count)) = open.iter_mut().find(|(known, _)| known == kind) {
            *count += 1;
        } else {
            open.reserve_exact(1);
            open.push((kind.clone(), 1));
        }
        if let Some(lost) = self.lost.get_mut(&key) {
            lost.retain(|stream| stream.kind != *kind);
            if lost.is_empty() {
                self.lost.remove(&key);
            }
        }
    }

    /// Notes the end of a stream. Unless the client still [needs](StreamKind::is_needed_for) the stream, it has closed it on purpose.
    pub fn closed(&mut self, node: &str, kind: &StreamKind, is_needed: bool, now: Duration) {
        self.forget_old_losses(now);
        let key = self.hasher.hash_one(node);
        let Some(open) = self.open.get_mut(&key) else {
            return;
        };
        let Some(at) = open.iter().position(|(known, _)| known == kind) else {
            return;
        };
        open[at].1 -= 1;
        if open[at].1 > 0 {
            return;
        }
        open.swap_remove(at);
        let has_other_streams = !open.is_empty();
        if !has_other_streams {
            self.open.remove(&key);
        }

        let has_losses = self.lost.contains_key(&key);
        // A node that has only ADS is simply gone: no other stream could ACK in its place.
        let uses_only_ads = *kind == StreamKind::Aggregated && !has_other_streams && !has_losses;
        let has_room = has_losses || self.lost.len() < MAX_NODES;
        if is_needed && !uses_only_ads && has_room {
            self.lost.entry(key).or_default().push(LostStream {
                kind: kind.clone(),
                since: now,
            });
        }
    }

    /// The stream that a node has lacked for the longest time. An open ADS stream can replace any other.
    #[must_use]
    pub fn lost(&self, node: &str, now: Duration) -> Option<&LostStream> {
        if self.lost.is_empty() {
            return None;
        }
        let key = self.hasher.hash_one(node);
        let lost = self.lost.get(&key)?;
        let mut open = self.open.get(&key).into_iter().flatten();
        if open.any(|(kind, _)| *kind == StreamKind::Aggregated) {
            return None;
        }
        lost.iter().find(|stream| stream.can_reconnect(now))
    }

    fn forget_old_losses(&mut self, now: Duration) {
        if now < self.next_cleanup {
            return;
        }
        self.next_cleanup = now.saturating_add(RECONNECT_TIME);
        self.lost.retain(|_, lost| {
            lost.retain(|stream| stream.can_reconnect(now));
            !lost.is_empty()
        });
    }
}

impl LostStream {
    fn can_reconnect(&self, now: Duration) -> bool {
        now.saturating_sub(self.since) < RECONNECT_TIME
    }
}

#[cfg(test)]
mod tests {
    use super::StreamKind::{Aggregated, Single};
    use super::*;
    use crate::well_known::SECRET;

    const START: Duration = Duration::ZERO;

    fn with_streams(kinds: &[StreamKind]) -> NodeStreams {
        let mut streams = NodeStreams::default();
        for kind in kinds {
            streams.opened("a", kind);
        }
        streams
    }

    fn lost(streams: &NodeStreams, now: Duration) -> Option<StreamKind> {
        streams.lost("a", now).map(|stream| stream.kind.clone())
    }

    #[test]
    fn a_kind_is_lost_from_the_end_of_its_last_stream_until_the_next_one() {
        let secrets = Single(SECRET);
        let mut streams = with_streams(&[Single(CLUSTER), secrets.clone(), secrets.clone()]);
        streams.closed("a", &secrets, true, START);
        assert_eq!(lost(&streams, START), None);
        streams.closed("a", &secrets, true, START);
        assert_eq!(lost(&streams, START), Some(secrets.clone()));
        assert_eq!(lost(&streams, RECONNECT_TIME), None);
        streams.opened("a", &secrets);
        assert_eq!(lost(&streams, START), None);
    }

    #[test]
    fn ads_is_lost_if_another_stream_of_its_node_reconnects_first() {
        for order in [[Aggregated, Single(SECRET)], [Single(SECRET), Aggregated]] {
            let mut streams = with_streams(&order);
            for kind in &order {
                streams.closed("a", kind, true, START);
            }
            streams.opened("a", &Single(SECRET));
            assert_eq!(lost(&streams, START), Some(Aggregated));
        }
    }

    #[test]
    fn a_node_that_switches_to_ads_has_lost_nothing() {
        let mut streams = with_streams(&[Single(CLUSTER)]);
        streams.closed("a", &Single(CLUSTER), true, START);
        streams.opened("a", &Aggregated);
        assert_eq!(lost(&streams, START), None);
    }

    #[test]
    fn a_node_with_only_ads_and_an_unneeded_stream_leave_no_entry() {
        for (kind, is_needed) in [(Aggregated, true), (Single(SECRET), false)] {
            let mut streams = with_streams(std::slice::from_ref(&kind));
            streams.closed("a", &kind, is_needed, START);
            assert!(streams.open.is_empty() && streams.lost.is_empty());
        }
    }

    #[test]
    fn the_nodes_with_losses_are_limited_and_forgotten() {
        let mut streams = NodeStreams::default();
        let mut visit = |node: usize, now| {
            streams.opened(&node.to_string(), &Single(CLUSTER));
            streams.closed(&node.to_string(), &Single(CLUSTER), true, now);
            streams.lost.len()
        };
        let most = (0..=MAX_NODES).map(|node| visit(node, START)).max();
        assert_eq!(most, Some(MAX_NODES));
        assert_eq!(visit(0, RECONNECT_TIME), 1);
    }
}
