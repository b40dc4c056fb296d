use std::collections::BTreeMap;
use std::task::Waker;

use portolan_core::{Node, Peer, Snapshot, TurnEnd, TypeUrl};

use super::probe::Probe;
use super::variants::Variant;
use crate::config::{ConfigId, STEERED, digest, set_of};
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
    /// The requested types, each with the error of its last NACK.
    pub(super) types: BTreeMap<TypeUrl, String>,
    /// Whether the client has resources from an earlier stream.
    pub(super) is_resumed: bool,
    pub(super) loaded: Option<Variant>,
    /// The last answer to the loaded configuration.
    pub(super) answer: Option<Answer>,
    /// The last snapshot whose configuration the client ACKed.
    pub(super) acked: Option<Snapshot>,
    pub(super) probe: Option<Box<Probe>>,
    /// The configuration of the last search. A client gets one search for each configuration.
    pub(super) searched: Option<ConfigId>,
}

/// A client has answered all responses. The lists contain steered types.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) permitted: Snapshot,
    pub(super) nacked: Vec<TypeUrl>,
    /// The types with updates that a transition delays.
    pub(super) delayed: Vec<TypeUrl>,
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
            types: BTreeMap::new(),
            is_resumed: false,
            loaded: None,
            answer: None,
            acked: None,
            probe: None,
            searched: None,
        }
    }

    pub(crate) fn requested(&mut self, url: &str, has_versions: bool) {
        if self.types.contains_key(url) {
            return;
        }
        self.is_resumed |= has_versions;
        if url.len() <= MAX_ERROR && self.types.len() < MAX_TYPES {
            self.types.insert(url.into(), String::new());
            self.answer = None;
        }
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
        STEERED.iter().any(|url| self.types.contains_key(url))
    }

    pub(super) fn load(&mut self, variant: Variant) {
        if self.answer_to(&variant).is_none() {
            self.answer = None;
        }
        if self.probe.is_none() {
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
        self.loaded
            .as_ref()
            .filter(|loaded| loaded.snapshot.id() == turn.loaded.id())?;
        let nacked: Vec<_> = turn
            .nacked?
            .iter()
            .filter(|url| STEERED.contains(url))
            .cloned()
            .collect();
        let is_delayed = |url: &&TypeUrl| {
            let (loaded, permitted) = (set_of(turn.loaded, url), set_of(turn.permitted, url));
            !loaded.same_content(&permitted) && !loaded.diff_from(&permitted).upserts().is_empty()
        };
        let requested = STEERED.iter().filter(|url| self.types.contains_key(*url));
        let delayed: Vec<_> = requested.filter(is_delayed).cloned().collect();
        if nacked.is_empty() && delayed.is_empty() && self.is_steered() {
            self.acked = Some(turn.loaded.clone());
        }
        Some(self.answer.insert(Answer {
            permitted: turn.permitted.clone(),
            nacked,
            delayed,
        }))
    }
}

/// Limits the length of a text and removes control characters. Distinct texts stay distinct.
fn shorten(text: &str, max: usize) -> String {
    let fits = |(at, c): &(usize, char)| at + c.len_utf8() <= max && !c.is_control();
    let head: String = text
        .char_indices()
        .take_while(fits)
        .map(|(_, c)| c)
        .collect();
    match head.len() == text.len() {
        true => head,
        false => format!("{head}… {:016x}", digest([text])),
    }
}
