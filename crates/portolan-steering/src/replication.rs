//! Replication without a leader, for the decisions of a group and for those of the fleet: a replica reads the stored state, replays
//! its pending changes on it, and writes the result by compare-and-swap.

use std::time::SystemTime;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};

use crate::status::event::Event;
use crate::store::StoreError;

/// With more pending changes than this, the store has been unreachable for a while. A group then drops new votes, and merges its models.
pub(crate) const BACKLOG: usize = 64;
/// Each conflict means that another replica made progress.
const MAX_CONFLICTS: usize = 32;

/// A state that replicas share.
pub(crate) trait Replicated: Clone + PartialEq {
    type Change;

    /// The result must only depend on the arguments, because each replica must arrive where the store will.
    fn replay(&mut self, change: &Self::Change, at: SystemTime) -> Vec<Event>;

    /// Whether the replica obeys a change before it is stored.
    fn anticipates(change: &Self::Change, link: Link) -> bool;
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Link {
    #[default]
    Works,
    /// The store fails, and other replicas may use it.
    Isolated,
    /// The store fails, and no other replica depends on it.
    Alone,
}

/// A shared state on one replica, which obeys most of its own changes at once. An outage of the store therefore delays no rollback.
///
/// Invariant: `state` is the stored state after the [anticipated](Replicated::anticipates) pending changes, in their order. A change
/// leaves `pending` when the store has taken it, and not before, so a conflict only repeats it on a newer state.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(bound(
    serialize = "S: Serialize, S::Change: Serialize",
    deserialize = "S: DeserializeOwned, S::Change: DeserializeOwned"
))]
pub(crate) struct Ledger<S: Replicated> {
    #[serde(rename = "decisions")]
    state: S,
    #[serde(deserialize_with = "known_changes")]
    pending: Vec<(S::Change, SystemTime)>,
    /// The stored state, unless it is equal to `state`.
    stored: Option<S>,
    #[serde(skip)]
    link: Link,
}

/// The next state for the store.
#[derive(Debug)]
pub(crate) struct Proposal<S> {
    pub(crate) state: S,
    pub(crate) events: Vec<Event>,
    /// The number of pending changes that it includes. `accept` removes them by position, so none may leave the ledger before.
    count: usize,
}

/// A key of the store, with the ledger of its state.
pub(crate) trait StoredKey {
    type State;

    /// Gives the stored state to the ledger, so that the replica obeys it even if it cannot write. Returns the next state, and
    /// whether the store lacks it.
    async fn read(&mut self) -> Result<(Proposal<Self::State>, bool), StoreError>;

    /// Returns `false` if the key has changed since it was read.
    async fn swap(&mut self, state: &Self::State) -> Result<bool, StoreError>;

    fn accepted(&mut self, proposal: Proposal<Self::State>);
}

/// Exchanges one state with the store. Only one exchange may run for a ledger at a time.
pub(crate) async fn replicate<K: StoredKey>(key: &mut K) -> Result<(), StoreError> {
    for _ in 0..MAX_CONFLICTS {
        let (proposal, is_news) = key.read().await?;
        if !is_news || key.swap(&proposal.state).await? {
            key.accepted(proposal);
            return Ok(());
        }
    }
    Err(StoreError::new(
        "other replicas keep changing the decisions",
    ))
}

impl Link {
    pub(crate) fn new(fails: bool, is_shared: bool) -> Self {
        match (fails, is_shared) {
            (false, _) => Self::Works,
            (true, true) => Self::Isolated,
            (true, false) => Self::Alone,
        }
    }
}

impl<S: Replicated> Ledger<S> {
    pub(crate) fn state(&self) -> &S {
        &self.state
    }

    pub(crate) fn stored(&self) -> &S {
        self.stored.as_ref().unwrap_or(&self.state)
    }

    /// The changes that are not stored yet.
    pub(crate) fn pending(&self) -> &[(S::Change, SystemTime)] {
        &self.pending
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.link == Link::Isolated
    }

    pub(crate) fn is_alone(&self) -> bool {
        self.link == Link::Alone
    }

    /// Whether the state includes all pending changes. Otherwise a caller that derives changes from the state would add them again.
    pub(crate) fn is_current(&self) -> bool {
        let mut pending = self.pending.iter();
        pending.all(|(change, _)| S::anticipates(change, self.link))
    }

    pub(crate) fn set_link(&mut self, link: Link) {
        if std::mem::replace(&mut self.link, link) != link {
            self.rebase(self.stored().clone(), |_| ());
        }
    }

    pub(crate) fn push(&mut self, change: S::Change, at: SystemTime) {
        self.stored.get_or_insert_with(|| self.state.clone());
        if S::anticipates(&change, self.link) {
            self.state.replay(&change, at);
        }
        self.pending.push((change, at));
    }

    /// Replays the pending changes on a stored state, after `edit` has removed the obsolete ones.
    pub(crate) fn rebase(
        &mut self,
        stored: S,
        edit: impl FnOnce(&mut Vec<(S::Change, SystemTime)>),
    ) {
        edit(&mut self.pending);
        self.state = stored.clone();
        for (change, at) in &self.pending {
            if S::anticipates(change, self.link) {
                self.state.replay(change, *at);
            }
        }
        self.stored = (self.state != stored).then_some(stored);
    }

    /// Removes pending changes without taking their effects back before the next read.
    pub(crate) fn forget(&mut self, edit: impl FnOnce(&mut Vec<(S::Change, SystemTime)>)) {
        edit(&mut self.pending);
    }

    /// Applies the first `count` pending changes to the stored state.
    pub(crate) fn propose(&self, count: usize) -> Proposal<S> {
        let (mut state, changes) = (self.stored().clone(), self.pending[..count].iter());
        let events = changes.flat_map(|(change, at)| state.replay(change, *at));
        Proposal {
            events: events.collect(),
            state,
            count,
        }
    }

    pub(crate) fn accept(&mut self, Proposal { state, count, .. }: Proposal<S>) {
        self.rebase(state, |pending| drop(pending.drain(..count)));
    }
}

impl<S: Replicated + Default> Default for Ledger<S> {
    fn default() -> Self {
        Self {
            state: S::default(),
            pending: Vec::new(),
            stored: None,
            link: Link::Works,
        }
    }
}

/// Skips the changes of a newer release.
fn known_changes<'de, D: Deserializer<'de>, C: DeserializeOwned>(
    input: D,
) -> Result<Vec<(C, SystemTime)>, D::Error> {
    let values = Vec::<serde_json::Value>::deserialize(input)?.into_iter();
    Ok(Vec::from_iter(
        values.filter_map(|value| serde_json::from_value(value).ok()),
    ))
}
