use std::time::Duration;

use portolan_core::{Name, Resource, ResourceFailure, TypeUrl};

/// A name that a client requested and the base of its group does not contain.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct RequestedName<K> {
    /// The group of the client. The result can depend on it.
    pub group: K,
    /// The type.
    pub type_url: TypeUrl,
    /// The name. For virtual hosts, this is `<route configuration>/<host>`. The name of the route configuration can contain
    /// slashes, so split at the last one.
    pub name: Name,
}

impl<K> RequestedName<K> {
    /// Creates a request for a name, as if a client of the group had sent it.
    pub fn new(group: K, type_url: TypeUrl, name: Name) -> Self {
        Self {
            group,
            type_url,
            name,
        }
    }

    pub(super) fn key(&self) -> (TypeUrl, Name) {
        (self.type_url.clone(), self.name.clone())
    }
}

/// The result of resolving a name.
#[derive(Clone, Debug)]
#[must_use]
pub struct Resolution {
    pub(super) found: Found,
    pub(super) keep: Keep,
}

#[derive(Clone, Debug)]
pub(super) enum Found {
    Resource(Resource),
    Absent,
    Failed(ResourceFailure),
}

/// How long a result is valid.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Keep {
    /// Until the last client unsubscribes from the name.
    #[default]
    WhileSubscribed,
    /// For this time, even without a subscription. Afterwards, the name is resolved again if a client is subscribed to
    /// it, and the old result remains published until then. The number of results without a subscription has [a
    /// limit](super::OnDemandLimits::with_kept).
    For(Duration),
}

impl Resolution {
    /// The name belongs to this resource. It must have the requested name, or have it as an alias.
    ///
    /// A resource has one result: the newest lookup of any of its names updates all subscribers. So return the same resource, with
    /// all aliases, for each name.
    pub fn found(resource: Resource) -> Self {
        Self::of(Found::Resource(resource))
    }

    /// The resource does not exist. Clients are notified according to the type, with a removal or with a resource
    /// without a body. Envoy requests a missing cluster only once. The first proxied request then fails immediately,
    /// and later ones wait for Envoy's own timeout unless the cluster appears.
    pub fn absent() -> Self {
        Self::of(Found::Absent)
    }

    /// The lookup has failed. Return this with [`ResourceFailure::unavailable`] while your source is down.
    ///
    /// Clients keep their resource, and the cache [tries again](super::OnDemandLimits::with_retry_after). The previous answer of
    /// the resolver remains without a time limit. A request that needs a new cluster waits for Envoy's own timeout.
    ///
    /// The codes `NOT_FOUND` and `PERMISSION_DENIED` count as answers, and replace the previous one.
    ///
    /// Clients and the log get the text of the failure verbatim, so it must not contain a secret.
    pub fn failed(failure: ResourceFailure) -> Self {
        Self::of(Found::Failed(failure))
    }

    /// Sets how long the result is valid. Default: [`Keep::WhileSubscribed`].
    pub fn keep(mut self, keep: Keep) -> Self {
        self.keep = keep;
        self
    }

    fn of(found: Found) -> Self {
        Self {
            found,
            keep: Keep::default(),
        }
    }
}

/// A task for the resolver.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step<K> {
    /// Resolve the name, and pass the result with the ticket to [`Resolutions::answer`](super::Resolutions::answer). A name that has to be resolved
    /// again has the same ticket.
    Resolve(Ticket, RequestedName<K>),
    /// Stop resolving the name, because its deadline passed or its result was set otherwise. A result would be ignored.
    Cancel(Ticket),
    /// Stop resolving the name and free its data, because no client is subscribed to it anymore. Occurs once for each
    /// ticket.
    Release(Ticket, RequestedName<K>),
}

/// Identifies a requested name while clients are subscribed to it or its result is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ticket(pub(super) u64);
