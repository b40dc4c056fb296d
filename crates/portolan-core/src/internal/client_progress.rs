//! How far a client has come in the publications of a node group.
//!
//! A stream settles only when all types are answered at the same moment, which may never happen on a busy stream. Its session
//! therefore reports *since when* each type and resource is behind. Only the session writes these values. A wait and the status of a
//! part are functions of the newest one.
//!
//! A value that is too old only prolongs a wait, but one that is too new is a false ACK. In doubt, the session writes `None` or 0.

#![expect(clippy::exhaustive_structs, reason = "only our crates use these")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::origin::ViewKey;
use crate::{Generation, Name, RejectedResource, Resource, ResourceSet, Snapshot, TypeUrl};

/// A turn of a session. Steering changes snapshots within a generation, so only the number orders all turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Checkpoint {
    /// Counts the turns since the client last had the whole model.
    pub turn: u64,
    /// The publication, in the numbers of the group.
    pub generation: Generation,
}

/// The progress of a client that has not settled on the whole model, or that rejects a resource.
#[derive(Clone, Debug, Default)]
pub struct ClientProgress {
    /// The view in whose numbers the generations are.
    pub view: ViewKey,
    /// The newest turn with the whole model. The client has answered it in each type that is missing from `types`.
    pub model_turn: Option<Checkpoint>,
    /// The requested, expected and delayed types.
    pub types: Vec<TypeProgress>,
    /// The snapshots that steering has sent instead of the model, until the client has ACKed the whole model again.
    pub substitute: Option<Substitute>,
    /// See [`DeliveryRecord::is_answered`](super::DeliveryRecord::is_answered).
    pub is_answered: bool,
    /// Whether a gRPC client lacks an unpublished resource. It then applies none of the responses that it ACKs.
    pub is_stalled: bool,
    /// The secrets that the client has requested since it last answered all clusters.
    pub requested_secrets: BTreeSet<Name>,
    /// Whether this stream has had a NACK since its client last rejected nothing. A rejected resource can also date from an earlier
    /// stream.
    pub has_own_nack: bool,
    /// Rises whenever the client may have lost a resource that it had ACKed.
    pub setbacks: u64,
}

impl ClientProgress {
    /// The publication of the newest turn, unless steering has replaced its snapshot.
    #[must_use]
    pub fn loaded(&self) -> Option<Generation> {
        let substitute = self.substitute.as_ref();
        if substitute.is_some_and(|substitute| substitute.is_current) {
            return None;
        }
        Some(self.model_turn?.generation)
    }

    /// One of the types.
    #[must_use]
    pub fn of_type(&self, url: &TypeUrl) -> Option<&TypeProgress> {
        self.types.iter().find(|progress| progress.url == *url)
    }

    /// Whether no type and no resource is behind `model_turn`.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        let mut types = self.types.iter();
        types.all(|progress| !progress.is_open && progress.behind.is_empty())
    }

    /// Whether the NACK of any resource lasts.
    #[must_use]
    pub fn has_nacked(&self) -> bool {
        self.types.iter().any(|of| !of.nacked.is_empty())
    }

    /// Drops all references to snapshots and resources, for a node that has disconnected.
    pub fn free_snapshots(&mut self) {
        self.substitute = None;
        for progress in &mut self.types {
            progress.delays = None;
            progress.rejected = Vec::new();
            for nacked in progress.nacked.values_mut() {
                nacked.substitute = None;
            }
        }
    }
}

/// The virtual hosts of one route configuration that have waited, each with the last turn in which the client has answered it.
pub type WaitingHosts = BTreeMap<Name, Option<Checkpoint>>;

/// The progress of a client in one type. An *answer* is an ACK or a NACK.
///
/// Say a stream has settled on publication 4, and its route configurations continue like this:
///
/// | publication | event | `answered` | `behind` | `open_since` |
/// |---|---|---|---|---|
/// | 5 | `r` is delayed | 5 | `r`: 4 | 6, apart from `delays` |
/// | 6 | `r` is sent | 5 | `r`: 4 | 5 |
/// | 6 | the client ACKs it | 6 | | 7 |
/// | 6 | `s` is newly requested | 6 | `s`: none | 0 |
#[derive(Clone, Debug)]
pub struct TypeProgress {
    /// The type.
    pub url: TypeUrl,
    /// Whether only other parts of a `MuxCache` serve the type. Its NACKs are then omitted.
    pub is_foreign: bool,
    /// Whether the client has ACKed any response.
    pub has_acked: bool,
    /// Whether the client lacked a permitted change in the newest turn with the model, had not answered one, or was expected to
    /// request more.
    pub is_open: bool,
    /// The newest turn in which the client has answered all resources, except for `behind` and `waiting_hosts`.
    pub answered: Option<Checkpoint>,
    /// The delayed and the newly requested resources, each with the last turn in which the client has answered it.
    pub behind: BTreeMap<Name, Option<Checkpoint>>,
    /// By route configuration. `behind` only describes the other hosts of such a mix.
    pub waiting_hosts: BTreeMap<Name, WaitingHosts>,
    /// The oldest publication that can have caused an unsent or unanswered response. Unlike `answered`, it falls with each NACK and
    /// each new subscription.
    pub open_since: Generation,
    /// The changes that a transition delays. Successive values share the list while it stays the same.
    pub delays: Option<Arc<Delays>>,
    /// The resources that count as NACKed in the newest turn, ordered by name.
    pub rejected: Vec<RejectedVersion>,
    /// Whether the session will re-send some of them once the client has accepted a cluster or a secret that is on its way.
    pub awaits_repair: bool,
    /// The history of these NACKs. It lasts until the client has answered the next version of the resource.
    pub nacked: BTreeMap<Name, NackedResource>,
    /// The newest NACK.
    pub last_nack: Option<TypeNack>,
}

impl TypeProgress {
    /// The progress in a type that the client has answered through this turn.
    #[must_use]
    pub fn new(url: TypeUrl, answered: Option<Checkpoint>) -> Self {
        Self {
            url,
            is_foreign: false,
            has_acked: false,
            is_open: false,
            answered,
            behind: BTreeMap::new(),
            waiting_hosts: BTreeMap::new(),
            open_since: Generation::default(),
            delays: None,
            rejected: Vec::new(),
            awaits_repair: false,
            nacked: BTreeMap::new(),
            last_nack: None,
        }
    }

    /// The last turn in which the client has answered a resource, apart from its waiting hosts.
    #[must_use]
    pub fn answered_resource(&self, name: &Name) -> Option<Checkpoint> {
        let own = self.behind.get(name);
        own.map_or(self.answered, |own| self.answered.min(*own))
    }

    /// The last turn in which the client has answered a member or, without one, a whole resource with its waiting hosts.
    #[must_use]
    pub fn answered_piece(&self, name: &Name, member: Option<&Name>) -> Option<Checkpoint> {
        let of_resource = self.answered_resource(name);
        let Some(hosts) = self.waiting_hosts.get(name) else {
            return of_resource;
        };
        let of_hosts = match member {
            Some(host) => hosts.get(host),
            None => hosts.values().min(),
        };
        of_hosts.map_or(of_resource, |last| of_resource.min(*last))
    }

    /// Whether the publication has any version of a rejected resource.
    #[must_use]
    pub fn rejects_existing(&self) -> bool {
        self.rejected.iter().any(|rejected| !rejected.is_removed)
    }
}

/// The updates and removals of one type that a transition delays.
#[derive(Debug)]
pub struct Delays {
    /// The names that differ between the two sets, each with the oldest publication that can have changed it.
    pub since: BTreeMap<Name, Generation>,
    /// The set of the newest publication.
    pub published: ResourceSet,
    /// The set that the session may send.
    pub permitted: ResourceSet,
}

/// A resource of a NACKed response, in its permitted version.
#[derive(Clone, Debug)]
pub struct RejectedVersion {
    /// The entry of the [record](super::DeliveryRecord::rejected).
    pub listed: RejectedResource,
    /// The permitted version.
    pub version: Resource,
    /// Whether the publication has removed the resource, and a transition keeps it.
    pub is_removed: bool,
}

/// The history of a resource that can have caused a NACK.
///
/// Say a client has answered the listener `https` in publication 4, and rejects it in 5 and 6. It then keeps the version of 4, and has
/// NACKed those through 6. The NACK concerns a value that changed in the listener in 5 or 6, but none of 3 or 7.
#[derive(Clone, Debug)]
pub struct NackedResource {
    /// The last turn in which the client has answered the resource before its first NACK.
    pub kept: Option<Checkpoint>,
    /// The first turn with a NACK for the present reason. Its generation is the newest one that can have had that mistake.
    pub first: Checkpoint,
    /// The last publication of which the client has the resource. `None` if it has NACKed the first version that it got.
    pub acked: Option<Generation>,
    /// The last publication that is known to have a NACKed version.
    pub newest: Option<Generation>,
    /// The NACKed snapshot, if steering has chosen it. It is newer than the publication in a rollout, and older during a write to the
    /// store, so only its contents show which changes the NACK concerns.
    pub substitute: Option<Snapshot>,
    /// The virtual hosts of which the client keeps a version from before `kept`, because they waited for a cluster.
    pub waiting_hosts: WaitingHosts,
    /// Those whose new version is in the NACKed resource. They are suspects, although they need not have changed since `kept`.
    pub released_hosts: Vec<Name>,
    /// The client's error, without its entries for other resources. `None` if it is unknown.
    pub message: Option<Arc<str>>,
    /// Whether this resource is known to be invalid. Otherwise the message can belong to another resource of the response.
    pub is_cause: bool,
    /// The last publication whose version is known to be invalid, if the resource has been a mere suspect since. A correction can
    /// share a response with the mistake of another tenant.
    pub doubted_after: Option<Generation>,
    /// Whether a cluster or a secret in flight, or the re-send that follows it, can still end the NACK.
    pub may_be_retried: bool,
}

/// The NACK of a whole response.
#[derive(Clone, Debug)]
pub struct TypeNack {
    /// The client's error.
    pub message: Arc<str>,
    /// The publication of the response or, if that is unknown, a later one.
    pub sent_in: Generation,
    /// Whether the response had only versions of `sent_in`, the client has answered no other one since, and the type is still open.
    /// `rejected` omits the resources that are in flight again, so a busy type may show its NACK only here.
    pub is_decisive: bool,
}

/// The snapshots that a client got instead of the model.
///
/// Say a client ACKs the host `shop` in publication 5, and a rollback takes it away. After the release, the listener with `shop` waits
/// for a cluster. The client has answered 5, but does not serve `shop` until it has ACKed that listener again. A host that the snapshot
/// of the rollback has too was never lost.
#[derive(Clone, Debug)]
pub struct Substitute {
    /// The last snapshot that the client has ACKed or else the first one, and the later ones. It may have applied any of them, so each
    /// can have taken a resource from it. Never empty.
    pub turns: Vec<SubstituteTurn>,
    /// Whether the newest turn lacked the model too.
    pub is_current: bool,
    /// Whether the client has ACKed the first snapshot, and has neither NACKed a later one nor got the model since.
    pub is_acked: bool,
}

/// The last turn with one snapshot of steering. The answers up to it prove nothing about the resources that the snapshot lacks.
#[derive(Clone, Debug)]
pub struct SubstituteTurn {
    /// See [`Checkpoint::turn`].
    pub turn: u64,
    /// The permitted part of the snapshot.
    pub snapshot: Snapshot,
}

/// The NACKs of one type that have arrived after the last turn of a stream.
#[derive(Clone, Debug)]
pub struct FinalNack {
    /// The type.
    pub type_url: TypeUrl,
    /// The client's error. `None` if there were several NACKs, so that any resource can be invalid.
    pub message: Option<Arc<str>>,
}
