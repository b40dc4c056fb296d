//! The streams of a group, from their start to their end.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use portolan_core::internal::ReportedVersions;
use portolan_core::{SubscriptionChange, TurnEnd};

use super::answer::replacing_secret;
use super::state::{Group, notice};
use super::stream::Stream;

/// A polling client counts as a node for this time after each request.
const POLL_MEMORY: Duration = Duration::from_secs(120);
/// Limits for the remembered requests of a group: their number, and the size of the names of each one in bytes.
const MAX_POLLS: usize = 10_000;
const MAX_POLL_SIZE: usize = 4096;
/// The time in which the first nodes of a group connect.
const GATHERING: Duration = Duration::from_secs(2);

impl Group {
    /// Returns the id of the stream, and whether the driver has work because of it.
    pub(crate) fn open(&mut self, stream: Stream) -> (u64, bool) {
        let id = self.streams.last_key_value().map_or(0, |(id, _)| id + 1);
        let is_first = self.streams.is_empty();
        if is_first {
            self.join_withheld_change();
        }
        let needs_write = is_first && self.note_use();
        let is_news =
            is_first || self.notices.small.is_some() || self.decisions().rollout().is_some();
        self.streams.insert(id, stream);
        (id, needs_write || (is_news && self.settings.counts_nodes()))
    }

    /// Returns the waker of the stream, and whether the driver has work because of the end.
    pub(crate) fn close(&mut self, id: u64) -> (Option<Waker>, bool) {
        let Some(mut stream) = self.streams.remove(&id) else {
            return (None, false);
        };
        let waker = std::mem::replace(&mut stream.waker, Waker::noop().clone());
        if stream.is_poll && self.polls.get(&stream.subscriptions.digest(&stream.node)) == Some(&id)
        {
            stream.ended = Some(self.settings.clock.elapsed());
            if stream.subscriptions.size() > MAX_POLL_SIZE {
                stream.subscriptions = Arc::default();
            }
            stream.forget_acks();
            self.note_use();
            self.streams.insert(id, stream);
            return (Some(waker), self.polls.len() == MAX_POLLS);
        }
        self.note_ended(&stream);
        let needs_write = self.streams.is_empty() && self.note_use();
        let is_small = self.notices.small.is_some() || self.smallness().is_some();
        (Some(waker), needs_write || is_small)
    }

    /// The client has sent a request. `versions` is `None` if the request has some, but another view has not passed them on.
    pub(crate) fn requested(&mut self, id: u64, url: &str, versions: Option<ReportedVersions<'_>>) {
        let Some(stream) = self.streams.get_mut(&id) else {
            return;
        };
        if stream.types.contains_key(url) {
            return;
        }
        let has_versions = versions.is_none_or(|versions| !versions.is_empty());
        stream.requested(url, has_versions);
        // A type above the limit of the stream would have a first request again and again.
        let Some((url, _)) = stream.types.get_key_value(url) else {
            return;
        };
        if has_versions && self.settings.counts_nodes() && self.settings.types.contains(url) {
            stream.claims.add(url.clone(), versions);
            stream.uses_left_out = None;
        }
    }

    pub(crate) fn subscription_changed(&mut self, id: u64, change: &SubscriptionChange<'_>) {
        let is_needed =
            self.settings.counts_nodes() && self.settings.types.contains(change.type_url);
        if let Some(stream) = self.streams.get_mut(&id).filter(|_| is_needed) {
            stream.subscription_changed(change);
        }
    }

    /// Whether the stream has loaded the newest model, except for quarantined parts.
    pub(crate) fn has_model(&self, id: u64) -> bool {
        let stream = self
            .streams
            .get(&id)
            .filter(|stream| stream.probing.is_none());
        let loaded = stream.and_then(|stream| stream.loaded.as_ref());
        loaded
            .zip(self.newest_model())
            .is_some_and(|(loaded, model)| loaded.origin == model.id)
    }

    /// Returns whether the driver has work because of the turn.
    pub(crate) fn turn_ended(&mut self, id: u64, turn: &TurnEnd<'_>) -> bool {
        if turn.is_poll {
            self.continue_poll(id);
        }
        let Some(stream) = self.streams.get_mut(&id) else {
            return false;
        };
        let has_new_sets = self
            .archive
            .add_sent(turn.permitted, |url| stream.types.contains_key(url));
        self.is_unsaved |= has_new_sets;
        let Some(is_nacking) = stream
            .turn_ended(turn)
            .map(|answer| !answer.nacked.is_empty())
        else {
            return has_new_sets;
        };
        let answer = stream.answer.as_ref();
        if !is_nacking && answer.is_some_and(|answer| answer.delayed.is_empty()) {
            stream.has_rolled_back_parts = false;
        }
        let base = self.archive.ledger.decisions().base();
        if let Some(answer) = &mut stream.answer
            && let Some(base) = base.and_then(|id| self.archive.config(id))
        {
            let never_served = &stream.missing_secrets.before;
            let references = &*self.settings.references;
            answer.replacing_secret =
                replacing_secret(turn, &base.snapshot, never_served, references);
        }
        if let Some(loaded) = stream
            .loaded
            .as_ref()
            .filter(|_| stream.is_steered() && !stream.has_probe)
        {
            self.archive
                .note_answer(loaded.origin, loaded.content, is_nacking);
        }
        let content = stream.loaded.as_ref().map(|loaded| loaded.content);
        let needs_search = self.settings.quarantines
            && is_nacking
            && stream.searched != content
            && !stream.is_poll;
        let rollout = self.archive.ledger.decisions().rollout();
        let is_answer = rollout.is_some_and(|it| is_nacking || it.has_answers());
        has_new_sets || needs_search || is_answer || stream.probing.is_some()
    }

    /// Forgets polling clients that have stopped, and checks the size of the group. Returns a warning once.
    pub(crate) fn count_nodes(&mut self, now: Duration) -> Option<String> {
        self.polls.retain(|_, id| {
            let is_over = self
                .streams
                .get(id)
                .and_then(|stream| stream.ended)
                .is_some_and(|ended| now >= ended + POLL_MEMORY);
            !(is_over && self.streams.remove(id).is_some())
        });
        self.count_in_fleet();
        let (smallness, time) = (self.smallness(), self.settings.clock.time_at(now));
        notice(&mut self.notices.small, smallness, time);
        let lasting = self
            .notices
            .small
            .as_ref()
            .filter(|(_, since)| *since + GATHERING <= time);
        let was_reported = std::mem::replace(&mut self.notices.stays_small, lasting.is_some());
        lasting
            .filter(|_| !was_reported && !self.has_company())
            .map(|(text, _)| text.clone())
    }

    /// Whether a rollout, a search or the size of the group depends on the time.
    pub(crate) fn is_active(&self) -> bool {
        let notices = &self.notices;
        // The pass of the fleet judges a shared rollout.
        let is_tested =
            || self.archive.model().map(|it| it.id) == self.decisions().rollout().map(|it| it.to);
        let is_shared = self.shares_rollout(&self.fleet.view()) && is_tested();
        (self.decisions().rollout().is_some() && !is_shared)
            || self.membership.deferred.is_some()
            || self.is_pausing()
            || notices.probing.is_some()
            || (notices.small.is_some() && !notices.stays_small)
    }

    /// Whether a new model can affect streams that the cache does not wake.
    pub(crate) fn needs_pass(&self) -> bool {
        !self.decisions().is_idle()
            || !self.archive.ledger.pending().is_empty()
            || self.served() != self.target().map(|it| it.id)
    }

    pub(super) fn open_streams(&self) -> Vec<u64> {
        let open = self
            .streams
            .iter()
            .filter(|(_, stream)| stream.ended.is_none());
        open.map(|(id, _)| *id).collect()
    }

    /// Replaces the previous request of a polling client. Such a client NACKs only once, and then repeats its old version.
    fn continue_poll(&mut self, id: u64) -> Option<()> {
        let stream = self.streams.get_mut(&id)?;
        if std::mem::replace(&mut stream.is_poll, true) || stream.subscriptions.is_empty() {
            return None;
        }
        let key = stream.subscriptions.digest(&stream.node);
        if self.polls.len() >= MAX_POLLS && !self.polls.contains_key(&key) {
            return None;
        }
        let previous = self.polls.insert(key, id).filter(|previous| {
            self.streams
                .get(previous)
                .is_some_and(|it| it.ended.is_some())
        });
        let previous = self.streams.remove(&previous?)?;
        let stream = self.streams.get_mut(&id)?;
        if previous
            .answer_to(stream.loaded.as_ref()?)
            .is_some_and(|answer| !answer.nacked.is_empty())
        {
            (stream.answer, stream.types) = (previous.answer, previous.types);
        }
        Some(())
    }

    /// Describes the settings that cannot work with the nodes of this replica.
    fn smallness(&self) -> Option<String> {
        let (quorum, has_plan) = (self.settings.quorum, self.settings.plan.is_some());
        let (mut voters, needed) = (BTreeSet::new(), quorum.max(1 + usize::from(has_plan)));
        let is_enough = self
            .streams
            .values()
            .any(|stream| voters.insert(&stream.voter) && voters.len() >= needed);
        if is_enough || voters.is_empty() || !self.settings.counts_nodes() {
            return None;
        }
        let effects = [
            (has_plan && voters.len() == 1)
                .then(|| "the first step of a rollout reaches the whole group".to_owned()),
            (voters.len() < quorum).then(|| format!("NACKs cannot reach the quorum of {quorum}")),
        ];
        let effects = Vec::from_iter(effects.into_iter().flatten()).join(", and ");
        let nodes = match voters.len() {
            1 => "1 node".to_owned(),
            count => format!("{count} nodes"),
        };
        let unless = if self.settings.is_shared {
            ", unless other replicas have more nodes"
        } else {
            ""
        };
        Some(format!(
            "the group is too small: with {nodes}, {effects}{unless}"
        ))
    }
}
