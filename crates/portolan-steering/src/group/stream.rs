use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use portolan_core::internal::text::cut;
use portolan_core::well_known::{CLUSTER, SECRET};
use portolan_core::{Name, Node, Peer, Snapshot, SubscriptionChange, TurnEnd, TypeUrl, ValueId};

use super::answer::Answer;
use super::claims::Claims;
use super::kept::Kept;
use super::probing::Probing;
use super::subscriptions::Subscriptions;
use super::variants::Variant;
use crate::config::{ConfigId, digest, set_of};
use crate::config_types::ConfigTypes;
use crate::settings::Settings;

/// Limits for texts from clients that reach the store, in bytes.
const MAX_NAME: usize = 160;
const MAX_ERROR: usize = 512;
/// Further types of a stream get no stored resources, and their NACKs have no effect.
const MAX_TYPES: usize = 64;

/// The state of one stream.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(super) node: String,
    pub(super) voter: String,
    /// The name and the version of the client.
    pub(super) client: String,
    pub(super) chosen_in: Option<usize>,
    pub(super) waker: Waker,
    /// The start of the stream, and the time since when it has its configuration.
    pub(super) opened: Duration,
    pub(super) loaded_since: Duration,
    steered: ConfigTypes,
    /// The requested types, each with the error of its last NACK.
    pub(super) types: BTreeMap<TypeUrl, String>,
    /// Whether the client has resources from an earlier stream.
    pub(super) is_resumed: bool,
    /// Empty without a plan or a quarantine.
    pub(super) claims: Claims,
    /// Whether the client has left a rolled-back configuration, and has not ACKed a whole one since.
    pub(super) has_rolled_back_parts: bool,
    /// See [`arrivals`](super::arrivals).
    pub(super) kept: Option<Kept>,
    /// Whether the client may use a piece that the variant with this content [leaves out](super::left_out).
    pub(super) uses_left_out: Option<(ConfigId, bool)>,
    /// Whether the client may have resources that this replica lacks.
    pub(super) has_resources: bool,
    /// Empty without a plan or a quarantine.
    pub(super) subscriptions: Arc<Subscriptions>,
    /// The changed resources of a rollout to which the client subscribes, with the ids of the change.
    pub(super) interest: Option<([ConfigId; 2], u64)>,
    /// The snapshot of the last offer that the stream loaded.
    pub(super) offered: Option<ValueId>,
    /// Set if that offer was the snapshot of the cache, see [`waking`](super::waking).
    pub(super) cache_epoch: Option<u64>,
    /// The last offer, if it was a whole variant.
    pub(super) loaded: Option<Variant>,
    /// Whether `loaded` is a probe, whose ACK is none of its origin.
    pub(super) has_probe: bool,
    /// The last answer to the loaded configuration.
    pub(super) answer: Option<Answer>,
    pub(super) missing_secrets: MissingSecrets,
    /// The last configuration that the client ACKed, and the one before.
    pub(super) acked: Option<Acked>,
    acked_before: Option<Acked>,
    /// Whether a configuration was replaced before the client had answered it.
    was_overtaken: bool,
    pub(super) probing: Option<Box<Probing>>,
    /// Whether the stream is one request of a polling client, and when it ended.
    pub(super) is_poll: bool,
    pub(super) ended: Option<Duration>,
    /// The configuration of the last search. A client gets one search for each configuration.
    pub(super) searched: Option<ConfigId>,
}

/// The secrets that a client has requested in vain.
#[derive(Debug, Default)]
pub(super) struct MissingSecrets {
    /// With the loaded configuration.
    now: Vec<Name>,
    /// With the configuration before it.
    pub(super) before: Vec<Name>,
}

/// A stream that ended during a rollout.
#[derive(Debug)]
pub(super) struct Ended {
    pub(super) node: String,
    pub(super) chosen_in: Option<usize>,
    pub(super) opened: Duration,
    pub(super) had_change: bool,
}

/// A configuration as a client ACKed it. The client only received the subscribed resources.
#[derive(Clone, Debug)]
pub(super) struct Acked {
    content: ConfigId,
    pub(super) snapshot: Snapshot,
    pub(super) subscriptions: Arc<Subscriptions>,
}

impl Stream {
    /// Calls functions of the user, so the caller must not hold a lock.
    pub(crate) fn new(node: &Node, peer: &Peer, waker: Waker, settings: &Settings) -> Self {
        let client = format!("{} {}", node.user_agent_name(), node.user_agent_version());
        Self {
            node: shorten(node.id(), MAX_ERROR),
            voter: shorten(&(settings.voter)(node, peer), MAX_NAME),
            client: shorten(&client, MAX_NAME / 2),
            chosen_in: settings.plan.as_ref().and_then(|plan| plan.chosen_in(node)),
            waker,
            opened: settings.clock.elapsed(),
            loaded_since: Duration::ZERO,
            steered: settings.types.clone(),
            types: BTreeMap::new(),
            is_resumed: false,
            claims: Claims::default(),
            has_rolled_back_parts: false,
            kept: None,
            uses_left_out: None,
            has_resources: false,
            subscriptions: Arc::default(),
            interest: None,
            offered: None,
            cache_epoch: None,
            loaded: None,
            has_probe: false,
            answer: None,
            missing_secrets: MissingSecrets::default(),
            acked: None,
            acked_before: None,
            was_overtaken: false,
            probing: None,
            is_poll: false,
            ended: None,
            searched: None,
        }
    }

    pub(super) fn requested(&mut self, url: &str, has_versions: bool) {
        if self.types.contains_key(url) {
            return;
        }
        if has_versions && !self.is_resumed {
            // The stream may have loaded the snapshot of a new node, which does not apply to this client.
            (self.is_resumed, self.has_resources, self.loaded) = (true, true, None);
        }
        if url.len() <= MAX_ERROR && self.types.len() < MAX_TYPES {
            self.types.insert(url.into(), String::new());
            self.answer = None;
        }
    }

    pub(super) fn subscription_changed(&mut self, change: &SubscriptionChange<'_>) {
        Arc::make_mut(&mut self.subscriptions).change(change);
        self.interest = None;
        // The client has not answered for the added names yet.
        self.answer
            .take_if(|answer| answer.nacked.is_empty() && !change.added.is_empty());
    }

    pub(crate) fn nacked(&mut self, url: &TypeUrl, error: &str) {
        if let Some(last) = self.types.get_mut(url) {
            error.clone_into(last);
        }
    }

    /// The error of the last NACK of a type, short enough for the store.
    pub(super) fn error(&self, url: &TypeUrl) -> String {
        shorten(self.types.get(url).map_or("", String::as_str), MAX_ERROR)
    }

    pub(super) fn is_steered(&self) -> bool {
        self.steered.iter().any(|url| self.types.contains_key(url))
    }

    /// Whether the client may use resources although it has not ACKed a whole configuration on this stream.
    pub(super) fn may_use_unknown(&self) -> bool {
        self.is_resumed || self.was_overtaken
    }

    pub(super) fn load(&mut self, variant: Variant, now: Duration) {
        let loaded = self.loaded.as_ref();
        if loaded.is_none_or(|it| it.origin != variant.origin) {
            self.loaded_since = now;
            self.missing_secrets.before = std::mem::take(&mut self.missing_secrets.now);
        }
        self.has_probe = self.probing.is_some();
        self.was_overtaken |=
            self.answer.is_none() && loaded.is_some_and(|it| it.content != variant.content);
        if self.answer_to(&variant).is_none() {
            self.keep_acked_types();
            self.answer = None;
        }
        self.has_resources |= variant.lack.is_none();
        if self.probing.is_none() {
            self.searched
                .take_if(|searched| *searched != variant.content);
        }
        self.loaded = Some(variant);
    }

    pub(super) fn answer_to(&self, variant: &Variant) -> Option<&Answer> {
        let is_loaded = self.loaded.as_ref()?.content == variant.content;
        self.answer.as_ref().filter(|_| is_loaded)
    }

    /// Returns the answer, if the turn ended with one.
    pub(super) fn turn_ended(&mut self, turn: &TurnEnd<'_>) -> Option<&Answer> {
        let loaded = self.loaded.as_ref()?;
        if loaded.snapshot.id() != turn.loaded.id() {
            return None;
        }
        let content = loaded.content;
        let nacked = self.nacked_types(turn)?;
        let mut delayed = Vec::new();
        let mut rejected = BTreeMap::<_, BTreeSet<_>>::new();
        // A polling client has no record, and no transitions.
        if let Some(record) = turn.record {
            for (url, _) in &record.delayed_updates {
                let is_requested = self.steered.contains(url) && self.types.contains_key(url);
                if is_requested && !delayed.contains(url) {
                    delayed.push(url.clone());
                }
            }
            for resource in &record.rejected {
                if nacked.contains(&resource.type_url) {
                    let of_type = rejected.entry(resource.type_url.clone()).or_default();
                    of_type.insert(resource.name.clone());
                }
            }
            let missing = record.missing_secrets.iter();
            self.missing_secrets.now = missing.map(|secret| secret.name.clone()).collect();
        }
        if !nacked.is_empty() {
            // A client ACKs a listener before it subscribes to the routes that it then NACKs.
            let was_acked = self.acked.as_ref().map(|acked| acked.content) == Some(content);
            if was_acked {
                self.acked = self.acked_before.take();
            }
        } else if delayed.is_empty() && !self.subscriptions.is_empty() {
            let before = self.acked.replace(Acked {
                content,
                snapshot: turn.loaded.clone(),
                subscriptions: Arc::clone(&self.subscriptions),
            });
            if let Some(before) = before.filter(|before| before.content != content) {
                self.acked_before = Some(before);
            }
        }
        Some(self.answer.insert(Answer {
            permitted: turn.permitted.clone(),
            nacked,
            rejected,
            delayed,
            replacing_secret: None,
        }))
    }

    /// The steered types that the client NACKed, or `None` until it has answered.
    ///
    /// A secret can stay pending for as long as its source is invalid. A client that only waits for such secrets has answered, or one
    /// tenant's mistake would stop all searches and rollouts.
    fn nacked_types(&self, turn: &TurnEnd<'_>) -> Option<Vec<TypeUrl>> {
        let has_pending = |url: &TypeUrl| set_of(turn.permitted, url).has_pending();
        let mut nacked = if let Some(nacked) = turn.nacked {
            nacked.to_vec()
        } else {
            let record = turn.record?;
            let waits_only_for_secrets = record.unanswered.is_empty()
                && has_pending(&SECRET)
                && !self.steered.iter().any(has_pending);
            if !waits_only_for_secrets {
                return None;
            }
            let rejected = record.rejected.iter();
            rejected.map(|resource| resource.type_url.clone()).collect()
        };
        nacked.dedup();
        nacked.retain(|url| self.steered.contains(url));
        Some(nacked)
    }

    /// Frees the snapshots that only a search needs.
    pub(super) fn forget_acks(&mut self) {
        (self.acked, self.acked_before) = (None, None);
    }

    /// The client moves on from a configuration of which it NACKed some types. It uses the other types, so a later probe must not
    /// return to their older versions.
    fn keep_acked_types(&mut self) {
        let (Some(answer), Some(loaded), Some(acked)) =
            (&self.answer, &self.loaded, &mut self.acked)
        else {
            return;
        };
        if answer.nacked.is_empty() {
            return;
        }
        let is_taken = |url: &&TypeUrl| {
            self.subscriptions.has_type(url)
                && !answer.nacked.contains(url)
                && !answer.delayed.contains(url)
        };
        let mut sets = Vec::new();
        for url in self.steered.iter().filter(is_taken) {
            let (mut set, old) = (set_of(&loaded.snapshot, url), set_of(&acked.snapshot, url));
            if *url == CLUSTER {
                // The NACKed types still use the removed clusters.
                let mut all = old.edit();
                set.diff_from(&old)
                    .upserts()
                    .iter()
                    .for_each(|cluster| _ = all.upsert(cluster.clone()));
                set = all.finish();
            }
            Arc::make_mut(&mut acked.subscriptions).copy_type(url, &self.subscriptions);
            sets.push((url.clone(), set));
        }
        acked.snapshot = acked.snapshot.with_sets(sets);
        acked.content = self.steered.id(&acked.snapshot);
    }
}

/// Limits the length of a text and removes control characters. Distinct texts stay distinct.
fn shorten(text: &str, max: usize) -> String {
    let head = cut(text, max).split(char::is_control).next().unwrap_or("");
    match head.len() == text.len() {
        true => head.to_owned(),
        false => format!("{head}… {:016x}", digest([text])),
    }
}
