use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::nack_reader::NackReader;
use crate::{Name, TypeUrl};

/// The content of SotW responses for a resource type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SotwMode {
    /// Each response contains all subscribed resources. Clients delete resources that are missing in it.
    FullState,
    /// A response contains the changed resources. Clients keep all others.
    Partial,
    /// Each response contains all subscribed resources, but clients do not delete missing ones. Envoy's unified mux
    /// passes an empty update to each subscription that a response leaves out, and subscriptions to secrets and
    /// extension configurations reject that.
    Complete,
    /// The type is not available in SotW.
    Unsupported,
}

/// Whether clients apply the valid resources of a response that also holds an invalid one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnInvalid {
    /// It applies all valid resources. After a NACK they are re-sent only together with a correction.
    ///
    /// A client that is ready after its first ACK, such as ztunnel, then cannot start while one resource is invalid. With
    /// [`Stop`](Self::Stop), it gets the valid resources again, and is ready without the invalid one.
    Skip,
    /// It stops at the invalid resource, so that some of the valid ones are not applied. After a NACK the resources are
    /// re-sent in halves until the invalid one is alone in its response (C-197).
    Stop,
}

/// The delta answer to a subscribed name that does not exist. SotW responses never mention missing names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MissingName {
    /// The response lists the name in `removed_resources`.
    Report,
    /// Like [`Report`](Self::Report), unless another resource in the node's snapshot refers to the name. Clients would
    /// otherwise activate a warming cluster without endpoints.
    ReportUnlessReferenced,
    /// The response does not mention the name. If secrets or extension configurations were reported as removed, clients
    /// would reject or fail requests.
    Silent,
    /// The response contains a resource with the name as its alias and without a body. For virtual hosts, this means
    /// that the host does not exist.
    EmptyResource,
}

/// How to split a response that is too large for one message. [`SotwMode::FullState`] responses are never split.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResponseSplit {
    /// Do not split it. A resource can replace another one with the same key, and clients reject a response if both
    /// exist.
    Never,
    /// The first part contains the removals, because a new resource can need what a removed one used, for example the
    /// port of a listener.
    RemovalsFirst,
    /// The last part contains the removals, so that clients receive the replacements first.
    RemovalsLast,
}

/// How connections of a replaced listener use the resources of a type, while the client drains these connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Draining {
    /// They use the newest resources, or none.
    None,
    /// They continue with the version that they started with, as with listeners.
    KeepsVersion,
    /// The client stays subscribed to the resources that they use, as with route configurations.
    KeepsSubscription,
}

/// The behaviour of a resource type in the protocol.
///
/// You can define types of your own. All caches can serve them. For a type URL that is not registered, the server uses
/// [`ResourceType::unregistered`].
///
/// ```
/// use portolan_core::{ResourceType, SotwMode};
///
/// let widget = ResourceType::new("type.googleapis.com/acme.v1.Widget", "WDS")
///     .with_rank(700)
///     .with_sotw_mode(SotwMode::FullState)
///     .with_legacy_wildcard(true);
/// assert_eq!(widget.short_name(), "WDS");
/// ```
#[derive(Clone, Debug)]
pub struct ResourceType {
    url: TypeUrl,
    short_name: Cow<'static, str>,
    rank: u16,
    sotw_mode: SotwMode,
    legacy_wildcard: bool,
    missing_name: MissingName,
    resent_child: Option<TypeUrl>,
    per_source: bool,
    unordered: bool,
    split: ResponseSplit,
    on_invalid: OnInvalid,
    draining: Draining,
    nack_reader: Option<NackReader>,
    claims_rejected_version: bool,
}

impl ResourceType {
    /// The rank of types without a rank of their own, which is after all well-known types.
    pub const DEFAULT_RANK: u16 = 1000;

    /// Creates a type with rank [`DEFAULT_RANK`](Self::DEFAULT_RANK), partial SotW responses, no legacy wildcard, and
    /// reports of missing names.
    #[must_use]
    pub fn new(url: impl Into<TypeUrl>, short_name: impl Into<Cow<'static, str>>) -> Self {
        Self {
            url: url.into(),
            short_name: short_name.into(),
            ..Self::base(TypeUrl::from_static(""), "")
        }
    }

    /// Creates the definition for a type URL that is not registered. It is an ordinary type without resources.
    #[must_use]
    pub fn unregistered(url: impl Into<TypeUrl>) -> Self {
        let url = url.into();
        let short_name = Cow::Owned(url.message_name().to_owned());
        Self::new(url, short_name)
    }

    const fn base(url: TypeUrl, short_name: &'static str) -> Self {
        Self {
            url,
            short_name: Cow::Borrowed(short_name),
            rank: Self::DEFAULT_RANK,
            sotw_mode: SotwMode::Partial,
            legacy_wildcard: false,
            missing_name: MissingName::Report,
            resent_child: None,
            per_source: false,
            unordered: false,
            split: ResponseSplit::RemovalsLast,
            on_invalid: OnInvalid::Stop,
            draining: Draining::None,
            nack_reader: None,
            claims_rejected_version: false,
        }
    }

    /// Sets the position of the type if several types changed: the server sends lower ranks first. Runtime has 10,
    /// secrets 20, clusters 100, endpoints 200, listeners 300, filter chains 350, scoped routes 400, routes 500 and
    /// virtual hosts 600.
    #[must_use]
    pub const fn with_rank(mut self, rank: u16) -> Self {
        self.rank = rank;
        self
    }

    /// Sets the content of SotW responses. Default: [`SotwMode::Partial`].
    #[must_use]
    pub const fn with_sotw_mode(mut self, mode: SotwMode) -> Self {
        self.sotw_mode = mode;
        self
    }

    /// Sets whether a first request without names subscribes to all resources. Default: `false`. An explicit `*` works
    /// for every type.
    #[must_use]
    pub const fn with_legacy_wildcard(mut self, on: bool) -> Self {
        self.legacy_wildcard = on;
        self
    }

    /// Sets the delta answer to a missing name. Default: [`MissingName::Report`].
    #[must_use]
    pub const fn with_missing_name(mut self, rule: MissingName) -> Self {
        self.missing_name = rule;
        self
    }

    /// Sets the child type whose resources are re-sent, even if unchanged, after a resource of this type that refers to
    /// them. For example, a changed cluster stays warming until its endpoints arrive again. Default: none.
    #[must_use]
    pub fn with_resent_child(mut self, child: impl Into<TypeUrl>) -> Self {
        self.resent_child = Some(child.into());
        self
    }

    /// Whether clients hold a resource of this type once for each `ConfigSource` that refers to it, as Envoy does with
    /// secrets and route configurations. Default: no.
    ///
    /// The server then re-sends the resource behind each listener, cluster or extension configuration that refers to it
    /// through a new `ConfigSource`. The client does not request it again, since it is subscribed to the name already.
    #[must_use]
    pub const fn with_per_source(mut self, on: bool) -> Self {
        self.per_source = on;
        self
    }

    /// Sets whether changes of this type are sent while changes of lower ranks still wait. This is safe for resources
    /// without references, such as endpoints, secrets and runtime layers. Default: `false`.
    #[must_use]
    pub const fn with_unordered(mut self, on: bool) -> Self {
        self.unordered = on;
        self
    }

    /// Sets how to split a response that is too large. Default: [`ResponseSplit::RemovalsLast`].
    #[must_use]
    pub const fn with_split(mut self, split: ResponseSplit) -> Self {
        self.split = split;
        self
    }

    /// Sets whether clients apply the valid resources of a response that also holds an invalid one. Default:
    /// [`OnInvalid::Stop`]. With [`SotwMode::FullState`], it matters only to a [reader of NACKs](Self::with_nack_reader).
    #[must_use]
    pub const fn with_on_invalid(mut self, rule: OnInvalid) -> Self {
        self.on_invalid = rule;
        self
    }

    /// Sets a function that reads the names of the invalid resources from the message of a NACK. Default: the server knows the
    /// formats of Envoy and of gRPC's C core.
    ///
    /// Only the named resources then count as NACKed. With [`OnInvalid::Skip`], the others count as ACKed. With
    /// [`OnInvalid::Stop`], the server re-sends them without the named ones.
    ///
    /// The function gets the whole message as the client sent it, and must not block. If it panics, returns no name, or returns a
    /// name that the client was not sent or has already ACKed, the server handles the NACK as it does without the function.
    ///
    /// ```
    /// use portolan_core::{OnInvalid, ResourceType};
    ///
    /// // The client writes a line of the form `<name>: <error>` for each invalid widget.
    /// let widget = ResourceType::new("type.googleapis.com/acme.v1.Widget", "WDS")
    ///     .with_on_invalid(OnInvalid::Skip)
    ///     .with_nack_reader(|message| {
    ///         let entries = message.lines().filter_map(|line| line.split_once(": "));
    ///         entries.map(|(name, _error)| name.to_owned()).collect()
    ///     });
    /// ```
    #[must_use]
    pub fn with_nack_reader(
        mut self,
        read: impl Fn(&str) -> Vec<String> + Send + Sync + 'static,
    ) -> Self {
        self.nack_reader = Some(NackReader::new(read));
        self
    }

    /// Sets how draining connections use the resources. Default: [`Draining::None`]. Safe transitions keep clusters until these
    /// connections do not need them any more.
    #[must_use]
    pub const fn with_draining(mut self, draining: Draining) -> Self {
        self.draining = draining;
        self
    }

    /// See [`claims_rejected_version`](Self::claims_rejected_version).
    const fn with_claims_rejected_version(mut self, on: bool) -> Self {
        self.claims_rejected_version = on;
        self
    }

    /// The type URL.
    #[must_use]
    pub const fn url(&self) -> &TypeUrl {
        &self.url
    }

    /// A short name for logs and metrics, such as `CDS`.
    #[must_use]
    pub fn short_name(&self) -> &str {
        &self.short_name
    }

    /// See [`with_rank`](Self::with_rank).
    #[doc(hidden)]
    #[must_use]
    pub const fn rank(&self) -> u16 {
        self.rank
    }

    /// See [`with_sotw_mode`](Self::with_sotw_mode).
    #[doc(hidden)]
    #[must_use]
    pub const fn sotw_mode(&self) -> SotwMode {
        self.sotw_mode
    }

    /// See [`with_legacy_wildcard`](Self::with_legacy_wildcard).
    #[doc(hidden)]
    #[must_use]
    pub const fn legacy_wildcard(&self) -> bool {
        self.legacy_wildcard
    }

    /// See [`with_missing_name`](Self::with_missing_name).
    #[doc(hidden)]
    #[must_use]
    pub const fn missing_name(&self) -> MissingName {
        self.missing_name
    }

    /// See [`with_resent_child`](Self::with_resent_child).
    #[doc(hidden)]
    #[must_use]
    pub const fn resent_child(&self) -> Option<&TypeUrl> {
        self.resent_child.as_ref()
    }

    /// See [`with_per_source`](Self::with_per_source).
    #[doc(hidden)]
    #[must_use]
    pub const fn per_source(&self) -> bool {
        self.per_source
    }

    /// See [`with_unordered`](Self::with_unordered).
    #[doc(hidden)]
    #[must_use]
    pub const fn unordered(&self) -> bool {
        self.unordered
    }

    /// See [`with_split`](Self::with_split).
    #[doc(hidden)]
    #[must_use]
    pub const fn split(&self) -> ResponseSplit {
        self.split
    }

    /// See [`with_on_invalid`](Self::with_on_invalid).
    #[doc(hidden)]
    #[must_use]
    pub const fn on_invalid(&self) -> OnInvalid {
        self.on_invalid
    }

    /// Passes each panic of the NACK reader to `report`, because neither this crate nor the engine has a log.
    #[doc(hidden)]
    #[must_use]
    pub fn reporting_panics(mut self, report: impl Fn(&str) + Send + Sync + 'static) -> Self {
        self.nack_reader = self.nack_reader.map(|reader| reader.reporting(report));
        self
    }

    /// The names that the function of [`with_nack_reader`](Self::with_nack_reader) finds in a message. Empty without a function.
    #[doc(hidden)]
    #[must_use]
    pub fn read_nack(&self, message: &str) -> Vec<Name> {
        match &self.nack_reader {
            Some(reader) => reader.read(message),
            None => Vec::new(),
        }
    }

    /// See [`with_draining`](Self::with_draining).
    #[doc(hidden)]
    #[must_use]
    pub const fn draining(&self) -> Draining {
        self.draining
    }

    /// Whether the SotW clients of this type reconnect with the version that they received last, even if they NACKed it. Their
    /// version then proves nothing, so the server always answers their first request.
    #[doc(hidden)]
    #[must_use]
    pub const fn claims_rejected_version(&self) -> bool {
        self.claims_rejected_version
    }
}

/// The types of the xDS v3 API.
///
/// Each constant is a type URL. [`ResourceTypes::well_known`] contains the definitions.
pub mod well_known {
    use super::{Draining, MissingName, OnInvalid, ResourceType, ResponseSplit, SotwMode};
    use crate::TypeUrl;

    /// `envoy.config.cluster.v3.Cluster` (CDS).
    pub const CLUSTER: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/envoy.config.cluster.v3.Cluster");
    /// `envoy.config.endpoint.v3.ClusterLoadAssignment` (EDS).
    pub const ENDPOINT: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment");
    /// `envoy.config.endpoint.v3.LbEndpoint` (LEDS).
    pub const LOCALITY_ENDPOINT: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/envoy.config.endpoint.v3.LbEndpoint");
    /// `envoy.config.listener.v3.Listener` (LDS).
    pub const LISTENER: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/envoy.config.listener.v3.Listener");
    /// `envoy.config.listener.v3.FilterChain` (FCDS).
    pub const FILTER_CHAIN: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/envoy.config.listener.v3.FilterChain");
    /// `envoy.config.route.v3.RouteConfiguration` (RDS).
    pub const ROUTE: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/envoy.config.route.v3.RouteConfiguration");
    /// `envoy.config.route.v3.ScopedRouteConfiguration` (SRDS).
    pub const SCOPED_ROUTE: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/envoy.config.route.v3.ScopedRouteConfiguration");
    /// `envoy.config.route.v3.VirtualHost` (VHDS).
    pub const VIRTUAL_HOST: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/envoy.config.route.v3.VirtualHost");
    /// `envoy.extensions.transport_sockets.tls.v3.Secret` (SDS).
    pub const SECRET: TypeUrl = TypeUrl::from_static(
        "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret",
    );
    /// `envoy.service.runtime.v3.Runtime` (RTDS).
    pub const RUNTIME: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/envoy.service.runtime.v3.Runtime");
    /// `envoy.config.core.v3.TypedExtensionConfig` (ECDS).
    pub const EXTENSION_CONFIG: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/envoy.config.core.v3.TypedExtensionConfig");
    /// `ratelimit.config.ratelimit.v3.RateLimitConfig` (RLS). The client is the rate limit service, not a proxy.
    pub const RATE_LIMIT_CONFIG: TypeUrl =
        TypeUrl::from_static("type.googleapis.com/ratelimit.config.ratelimit.v3.RateLimitConfig");

    const fn of(url: TypeUrl, short_name: &'static str, rank: u16) -> ResourceType {
        ResourceType::base(url, short_name).with_rank(rank)
    }

    /// The definitions, ordered by rank.
    pub(super) fn descriptors() -> [ResourceType; 12] {
        use MissingName::{EmptyResource, ReportUnlessReferenced, Silent};
        use SotwMode::{Complete, FullState, Unsupported};
        [
            of(RUNTIME, "RTDS", 10).with_unordered(true),
            of(SECRET, "SDS", 20)
                .with_unordered(true)
                .with_sotw_mode(Complete)
                .with_per_source(true)
                .with_missing_name(Silent),
            // The rate limit service replaces its whole configuration with each response.
            of(RATE_LIMIT_CONFIG, "RLS", 30)
                .with_claims_rejected_version(true)
                .with_unordered(true)
                .with_sotw_mode(FullState)
                .with_legacy_wildcard(true),
            of(CLUSTER, "CDS", 100)
                .with_sotw_mode(FullState)
                .with_legacy_wildcard(true)
                .with_resent_child(ENDPOINT)
                .with_on_invalid(OnInvalid::Skip),
            of(ENDPOINT, "EDS", 200)
                .with_unordered(true)
                .with_missing_name(ReportUnlessReferenced),
            of(LOCALITY_ENDPOINT, "LEDS", 210)
                .with_unordered(true)
                .with_sotw_mode(Unsupported)
                .with_missing_name(ReportUnlessReferenced),
            of(EXTENSION_CONFIG, "ECDS", 250)
                .with_sotw_mode(Complete)
                .with_per_source(true)
                .with_missing_name(Silent),
            of(LISTENER, "LDS", 300)
                .with_sotw_mode(FullState)
                .with_legacy_wildcard(true)
                .with_split(ResponseSplit::RemovalsFirst)
                .with_draining(Draining::KeepsVersion)
                .with_on_invalid(OnInvalid::Skip),
            // Envoy's unified mux deletes the chains that a SotW response leaves out.
            of(FILTER_CHAIN, "FCDS", 350)
                .with_sotw_mode(Complete)
                .with_draining(Draining::KeepsVersion),
            of(SCOPED_ROUTE, "SRDS", 400)
                .with_per_source(true)
                .with_sotw_mode(FullState)
                .with_legacy_wildcard(true)
                .with_split(ResponseSplit::Never)
                .with_on_invalid(OnInvalid::Skip),
            of(ROUTE, "RDS", 500)
                .with_per_source(true)
                .with_draining(Draining::KeepsSubscription),
            of(VIRTUAL_HOST, "VHDS", 600)
                .with_sotw_mode(Unsupported)
                .with_legacy_wildcard(true)
                .with_missing_name(EmptyResource),
        ]
    }
}

/// The resource types that a server knows, by URL.
///
/// ```
/// use portolan_core::{ResourceType, ResourceTypes, well_known};
///
/// let types = ResourceTypes::well_known()
///     .with(ResourceType::new("type.googleapis.com/acme.v1.Widget", "WDS"));
/// assert_eq!(types.get(&well_known::CLUSTER).short_name(), "CDS");
/// assert_eq!(types.get("type.googleapis.com/x.Unknown").short_name(), "x.Unknown");
/// ```
#[derive(Clone, Debug)]
pub struct ResourceTypes(BTreeMap<TypeUrl, ResourceType>);

impl ResourceTypes {
    /// The types of the xDS v3 API that Envoy and gRPC use.
    #[must_use]
    pub fn well_known() -> Self {
        let types = well_known::descriptors();
        Self(types.into_iter().map(|t| (t.url.clone(), t)).collect())
    }

    /// Adds a type, or replaces its definition.
    #[must_use]
    pub fn with(mut self, resource_type: ResourceType) -> Self {
        self.0.insert(resource_type.url.clone(), resource_type);
        self
    }

    /// The definition for a URL, or [`ResourceType::unregistered`] if there is none.
    #[must_use]
    pub fn get(&self, url: impl AsRef<str>) -> ResourceType {
        let url = url.as_ref();
        match self.0.get(url) {
            Some(known) => known.clone(),
            None => ResourceType::unregistered(url),
        }
    }

    /// Whether the URL is registered.
    #[must_use]
    pub fn contains(&self, url: impl AsRef<str>) -> bool {
        self.0.contains_key(url.as_ref())
    }

    /// The registered types, ordered by URL.
    pub fn iter(&self) -> impl Iterator<Item = &ResourceType> {
        self.0.values()
    }
}

impl Default for ResourceTypes {
    fn default() -> Self {
        Self::well_known()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_delete_missing_resources_of_the_full_state_types() {
        let types = ResourceTypes::well_known();
        let full: Vec<_> = types
            .iter()
            .filter(|t| t.sotw_mode() == SotwMode::FullState)
            .map(ResourceType::short_name)
            .collect();
        assert_eq!(full, ["CDS", "LDS", "SRDS", "RLS"]);
    }

    #[test]
    fn referenced_types_have_a_lower_rank() {
        let types = ResourceTypes::well_known();
        let rank = |url: &TypeUrl| types.get(url).rank();
        let order = [
            &well_known::SECRET,
            &well_known::CLUSTER,
            &well_known::ENDPOINT,
            &well_known::LISTENER,
            &well_known::FILTER_CHAIN,
            &well_known::SCOPED_ROUTE,
            &well_known::ROUTE,
            &well_known::VIRTUAL_HOST,
        ];
        assert!(order.windows(2).all(|pair| rank(pair[0]) < rank(pair[1])));
    }

    #[test]
    fn a_url_without_the_prefix_is_a_different_type() {
        let types = ResourceTypes::well_known();
        assert!(!types.contains("envoy.config.cluster.v3.Cluster"));
        assert!(
            !types
                .get("envoy.config.cluster.v3.Cluster")
                .legacy_wildcard()
        );
    }
}
