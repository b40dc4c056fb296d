//! Checks one stream at the end of the server.
//!
//! The checker is independent of the session. From requests, publications and responses it derives what the client
//! knows, which names need a response, and which responses were rejected. It does not predict responses. It checks
//! whether each response has a reason, and whether none is missing when the session has nothing to send.

mod idle;
mod request;
mod response;
mod suspects;
mod type_state;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use portolan_core::TypeUrl;
use portolan_engine::{Event, Variant};

use self::type_state::TypeState;
use crate::model::content::{CDS, Content, Contents, KINDS, RDS, TYPES, number, of_type};
use crate::model::message::ModelResponse;
use crate::model::store::Store;

/// The contents of earlier responses with all resources, by type and version.
pub(crate) type Versions = BTreeMap<(usize, String), Vec<(usize, Content)>>;

/// How long a change waits for a client that does not answer.
const UNREAD: Duration = Duration::from_secs(5);

/// How long a client that has answered nothing may take for its next first request.
const NEXT_TYPE: Duration = Duration::from_secs(1);

/// The factor by which this delay is shorter after a timeout.
const AFTER_TIMEOUT: u32 = 5;

/// Maximum number of names that a server remembers individually after a stream has ended.
const REMEMBERED: usize = 64;

pub(crate) struct Rules {
    pub(crate) variant: Variant,
    /// All types are on this stream.
    pub(crate) aggregated: bool,
    pub(crate) max_unacked: usize,
    /// Responses are not split.
    pub(crate) unsplit: bool,
}

pub(crate) struct Checker {
    rules: Rules,
    types: [TypeState; TYPES],
    newest: u64,
    /// The newest response that the client has certainly read, according to its answers.
    read: u64,
    /// The newest response that the client has probably read, according to its subscriptions.
    read_at_most: u64,
    last: Option<Last>,
    /// The publications of the responses since the session was idle.
    publications: Vec<Arc<Contents>>,
    /// Whether the session reports the current NACK as stale, because it is about an earlier response than the newest.
    stale_nack: Option<bool>,
    settled: Option<(u64, bool)>,
    /// When the session was first idle after the last first request of a type.
    opened: Option<Duration>,
}

/// The previous response.
struct Last {
    at: usize,
    generation: u64,
}

/// State of a type that a server remembers after a stream has ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Unacked {
    /// Names that the client may or may not have.
    pub(crate) names: BTreeSet<usize>,
    /// Names that the server treats in the same way.
    pub(crate) more: BTreeSet<usize>,
    /// The newest content that the client was sent without an answer. A client that reports this version has it.
    pub(crate) newest: BTreeMap<usize, Content>,
    /// The version of the newest SotW response without an answer.
    pub(crate) version: Option<String>,
}

impl Unacked {
    fn is_empty(&self) -> bool {
        self.names.is_empty() && self.more.is_empty()
    }
}

/// An event that the session has to report after a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum RequestEvent {
    Acked(usize, u64),
    Nacked {
        at: usize,
        nonce: u64,
        stale: bool,
    },
    Stale(usize),
    SubscriptionChanged {
        at: usize,
        added: Vec<usize>,
        removed: Vec<usize>,
        wildcard: bool,
    },
}

impl RequestEvent {
    pub(crate) fn from_event(event: &Event) -> Option<Self> {
        let nonce = |nonce: &portolan_engine::Nonce| nonce.to_string().parse().expect("a number");
        let at = |url: &TypeUrl| KINDS.iter().position(|kind| kind.url == *url);
        Some(match event {
            Event::Acked {
                type_url, nonce: n, ..
            } => Self::Acked(at(type_url)?, nonce(n)),
            Event::Nacked {
                type_url,
                nonce: n,
                stale,
                ..
            } => Self::Nacked {
                at: at(type_url)?,
                nonce: nonce(n),
                stale: *stale,
            },
            Event::StaleNonce { type_url, .. } => Self::Stale(at(type_url)?),
            Event::SubscriptionChanged {
                type_url,
                added,
                removed,
                wildcard,
            } => Self::SubscriptionChanged {
                at: at(type_url)?,
                added: added.iter().map(|n| number(n)).collect(),
                removed: removed.iter().map(|n| number(n)).collect(),
                wildcard: *wildcard,
            },
            _ => return None,
        })
    }
}

impl Checker {
    pub(crate) fn new(rules: Rules, unacked: [Unacked; TYPES]) -> Self {
        let mut types = unacked.map(TypeState::new);
        // The ACK of the routes' cluster may have been lost with the previous stream.
        types[RDS].new_clusters = usize::from(types[CDS].unacked.names.contains(&0));
        Self {
            rules,
            types,
            newest: 0,
            read: 0,
            read_at_most: 0,
            last: None,
            publications: Vec::new(),
            stale_nack: None,
            settled: None,
            opened: None,
        }
    }

    /// The state that the server would remember if the stream ended now.
    pub(crate) fn unacked(&self) -> [Unacked; TYPES] {
        std::array::from_fn(|at| self.types[at].unacked())
    }

    pub(crate) fn variant(&self) -> Variant {
        self.rules.variant
    }

    /// All published resources of a type, if the last response means that a client that accepts it has all of them.
    pub(crate) fn everything(&self, at: usize, store: &Store) -> Option<Vec<(usize, Content)>> {
        let last = self.last.as_ref().filter(|last| last.at == at)?;
        let contents = store.publication(last.generation)?;
        let everything = self.types[at].subscription.is_pure_wildcard();
        (everything && self.rules.variant == Variant::Sotw)
            .then(|| of_type(&contents, at).collect())
    }

    /// Marks the newest response of a type as one that needs no answer. Only an empty response can be such.
    pub(crate) fn mark_optional(&mut self, response: &ModelResponse) -> Result<(), String> {
        if response.entries().next().is_some() {
            return Err("a response with content needs no answer".to_owned());
        }
        let newest = self.types[response.at].in_flight.back_mut();
        newest.expect("the response is in flight").is_optional = true;
        Ok(())
    }

    /// Above the limit, the session forgets an optional response first, and reports no event.
    pub(crate) fn forget_optional(&mut self, at: usize) {
        let in_flight = &mut self.types[at].in_flight;
        if in_flight.len() > self.rules.max_unacked
            && let Some(position) = in_flight.iter().position(|sent| sent.is_optional)
        {
            in_flight.remove(position);
        }
    }

    /// The session keeps no more responses than the limit.
    pub(crate) fn check_bounds(&self) -> Result<(), String> {
        let most = self.types.iter().map(|ty| ty.in_flight.len()).max();
        match most.is_some_and(|most| most > self.rules.max_unacked) {
            true => Err("more unacknowledged responses than the limit".to_owned()),
            false => Ok(()),
        }
    }

    /// Number of subscribed names of all types.
    pub(crate) fn names(&self) -> usize {
        self.types
            .iter()
            .map(|ty| ty.subscription.names.len())
            .sum()
    }

    pub(crate) fn event(&mut self, event: &Event) -> Result<(), String> {
        match event {
            Event::Settled {
                generation,
                rejecting,
            } => {
                let mut in_flight = self.types.iter().flat_map(|ty| &ty.in_flight);
                if in_flight.any(|sent| !sent.acked && !sent.is_optional) {
                    return Err("settled before all responses were answered".to_owned());
                }
                let settled = Some((generation.get(), *rejecting));
                match std::mem::replace(&mut self.settled, settled) == settled {
                    true => Err("settled twice".to_owned()),
                    false => Ok(()),
                }
            }
            Event::AssumedAcked { type_url, nonce } => {
                let at = KINDS.iter().position(|kind| kind.url == *type_url);
                let nonce = nonce.to_string().parse().expect("a number");
                self.types[at.expect("a type")].assume(nonce, self.rules.max_unacked)
            }
            _ => Ok(()),
        }
    }
}
