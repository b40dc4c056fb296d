//! The streams of a group.
//!
//! Each request of a REST client is a stream of its own, which ends with the response. Such a client polls every 30 s, for example, and
//! a rollout must count it in between. So the last request of each polling client stays in the list, marked as ended, until the next
//! request replaces it or two minutes have passed.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::{Index, IndexMut};
use std::sync::Arc;
use std::time::Duration;

use portolan_core::Snapshot;
use portolan_core::internal::NodeStreams;

use crate::configuration::ConfigId;
use crate::group::stream::Stream;
use crate::rollout::Outcome;

/// A polling client counts as a node for this time after each request.
const POLL_MEMORY: Duration = Duration::from_mins(2);
/// Limits for the remembered requests of a group: their number, and the size of the names of each one in bytes.
const MAX_POLLS: usize = 10_000;
const MAX_POLL_SIZE: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct Streams {
    by_id: BTreeMap<u64, Stream>,
    /// The id of the last request of each polling client, by [`Stream::poll_key`].
    last_polls: HashMap<u64, u64>,
    /// The kinds of streams that each node has or has lost, for `outcome`.
    kinds: NodeStreams,
}

impl Streams {
    /// `false` while a poll is remembered, so a polling client keeps the group in use.
    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Whether a stream has got a snapshot. A stream that waits for the first model cannot have tried an earlier one.
    pub(in crate::group) fn has_nodes(&self) -> bool {
        self.iter().any(|stream| stream.chosen.is_some())
    }

    /// The number of distinct voters. The count stops at `limit`, so it is cheap in a large group.
    pub(in crate::group) fn count_voters_up_to(&self, limit: usize) -> usize {
        let mut voters = BTreeSet::new();
        for stream in self.iter() {
            voters.insert(&stream.voter);
            if voters.len() >= limit {
                break;
            }
        }
        voters.len()
    }

    pub(in crate::group) fn get(&self, id: u64) -> Option<&Stream> {
        self.by_id.get(&id)
    }

    pub(in crate::group) fn get_mut(&mut self, id: u64) -> Option<&mut Stream> {
        self.by_id.get_mut(&id)
    }

    /// All streams, including the remembered polls.
    pub(in crate::group) fn iter(&self) -> impl Iterator<Item = &Stream> {
        self.by_id.values()
    }

    pub(in crate::group) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Stream> {
        self.by_id.values_mut()
    }

    /// The streams that have requested a type of the configuration. A stream for endpoints alone cannot test a change.
    pub(in crate::group) fn steered(&self) -> impl Iterator<Item = &Stream> {
        self.iter().filter(|stream| stream.is_steered())
    }

    /// The streams without the remembered polls.
    pub(in crate::group) fn open(&self) -> impl Iterator<Item = &Stream> {
        self.iter().filter(|stream| stream.ended.is_none())
    }

    pub(in crate::group) fn open_ids(&self) -> Vec<u64> {
        let mut ids = Vec::new();
        for (id, stream) in &self.by_id {
            if stream.ended.is_none() {
                ids.push(*id);
            }
        }
        ids
    }

    /// Returns the id of the stream, which a closed stream may have had before.
    pub(in crate::group) fn add(&mut self, stream: Stream) -> u64 {
        let id = match self.by_id.last_key_value() {
            Some((last, _)) => last + 1,
            None => 0,
        };
        if let Some(kind) = &stream.kind {
            self.kinds.opened(&stream.node, kind);
        }
        self.by_id.insert(id, stream);
        id
    }

    /// Notes the end of a removed stream. `model` shows whether its node will replace it.
    pub(in crate::group) fn note_end(
        &mut self,
        stream: &Stream,
        model: Option<&Snapshot>,
        now: Duration,
    ) {
        if let Some(kind) = &stream.kind {
            let is_needed = model.is_none_or(|model| kind.is_needed_for(model));
            self.kinds.closed(&stream.node, kind, is_needed, now);
        }
    }

    /// The answer of a stream, as a rollout counts it. An ACK proves nothing while its node has yet to reconnect another stream.
    pub(in crate::group) fn outcome(
        &self,
        stream: &Stream,
        config: ConfigId,
        now: Duration,
    ) -> Outcome {
        match stream.outcome(config) {
            Outcome::Acked if self.kinds.lost(&stream.node, now).is_some() => Outcome::Waiting,
            outcome => outcome,
        }
    }

    pub(in crate::group) fn remove(&mut self, id: u64) -> Option<Stream> {
        self.by_id.remove(&id)
    }

    /// The stream is a request of a polling client. It takes the place of the previous request of this client.
    pub(in crate::group) fn continue_poll(&mut self, id: u64) {
        let Some(stream) = self.by_id.get_mut(&id) else {
            return;
        };
        let is_first_turn = !stream.is_poll;
        stream.is_poll = true;
        if !is_first_turn || stream.subscriptions.is_empty() {
            return;
        }
        let key = stream.poll_key();
        if self.last_polls.len() >= MAX_POLLS && !self.last_polls.contains_key(&key) {
            return;
        }
        let Some(previous_id) = self.last_polls.insert(key, id) else {
            return;
        };
        // A previous request that is still open leaves the list when it closes.
        let has_ended = self
            .get(previous_id)
            .is_some_and(|previous| previous.ended.is_some());
        if has_ended
            && let Some(previous) = self.remove(previous_id)
            && let Some(stream) = self.get_mut(id)
        {
            stream.inherit_nack(previous);
        }
    }

    pub(in crate::group) fn is_last_poll(&self, id: u64, stream: &Stream) -> bool {
        stream.is_poll && self.last_polls.get(&stream.poll_key()) == Some(&id)
    }

    /// Puts a closed request back, without the data that a client could use to fill the memory.
    pub(in crate::group) fn remember_poll(&mut self, id: u64, mut stream: Stream, now: Duration) {
        stream.ended = Some(now);
        if stream.subscriptions.size() > MAX_POLL_SIZE {
            stream.subscriptions = Arc::default();
        }
        stream.acks.forget();
        self.by_id.insert(id, stream);
    }

    pub(in crate::group) fn has_max_polls(&self) -> bool {
        self.last_polls.len() == MAX_POLLS
    }

    pub(in crate::group) fn forget_old_polls(&mut self, now: Duration) {
        self.last_polls.retain(|_, id| {
            let ended = self.by_id.get(id).and_then(|stream| stream.ended);
            let is_old = ended.is_some_and(|ended| now >= ended + POLL_MEMORY);
            if is_old {
                self.by_id.remove(id);
            }
            !is_old
        });
    }
}

impl Index<u64> for Streams {
    type Output = Stream;

    fn index(&self, id: u64) -> &Stream {
        self.get(id).expect("a pass removes no open stream")
    }
}

impl IndexMut<u64> for Streams {
    fn index_mut(&mut self, id: u64) -> &mut Stream {
        self.get_mut(id).expect("a pass removes no open stream")
    }
}
