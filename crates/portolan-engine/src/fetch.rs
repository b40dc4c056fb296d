use alloc::string::String;
use alloc::vec::Vec;

use portolan_core::{
    Name, Publication, ResourceSet, ResourceType, Selection, SubscriptionChange, Version,
};

use crate::config::Scope;
use crate::message::{Response, SotwRequest};
use crate::request::{Load, resolve};
use crate::subscription::Subscription;
use crate::subscription::update::InvalidName;
use crate::{ClientFeatures, Nonce, ProtocolError, Reason, SessionConfig, TtlPolicy, Variant};

/// A unary request, which gets one response and no updates (C-049).
///
/// The server does not remember the client: the request has its names, and the version that it has. A response holds every
/// requested resource that exists (C-411). Its version identifies exactly these, so that the version does not cover further
/// names (C-408); labels are not sent. The nonce and the error of a request are ignored. Responses include TTLs as
/// on a stream.
///
/// ```
/// use portolan_core::{Publication, Resource, ResourceTypes, Snapshot, well_known::CLUSTER};
/// use portolan_engine::internal::{Fetch, Scope, SotwRequest};
/// use portolan_engine::SessionConfig;
///
/// let mut builder = Snapshot::builder();
/// builder.insert(Resource::builder(CLUSTER, "a", &b"\x0a\x01a"[..]))?;
/// let publication = Publication::first(builder.build());
///
/// let scope = Scope::Single(ResourceTypes::well_known().get(CLUSTER));
/// let config = SessionConfig::default();
/// let fetch = Fetch::new(&SotwRequest::default(), &scope, &config)?;
/// let response = fetch.answer(&publication).expect("the snapshot covers clusters");
/// assert_eq!(response.resources.len(), 1);
///
/// let mut again = SotwRequest::default();
/// again.version = response.version.to_string();
/// assert!(Fetch::new(&again, &scope, &config)?.has(&response));
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Fetch {
    resource_type: ResourceType,
    subscription: Subscription,
    wanted: Vec<Name>,
    version: String,
    ttl: TtlPolicy,
    features: ClientFeatures,
    /// Whether the request has no names, which subscribes some clients to all resources.
    has_no_names: bool,
}

impl Fetch {
    /// Reads a request. As on a stream, a request without names requests all resources of some types.
    ///
    /// # Errors
    /// The client broke the protocol, or exceeds a limit.
    pub fn new(
        request: &SotwRequest,
        scope: &Scope,
        config: &SessionConfig,
    ) -> Result<Self, ProtocolError> {
        let resource_type = resolve(scope, config.types(), &request.type_url)?;
        let mut load = Load::default();
        load.add(&request.names);
        load.check(resource_type.url(), "resource_names", config.limits())?;
        let features = ClientFeatures::default();
        let legacy_wildcard = config.has_legacy_wildcard(&resource_type, features);
        let mut subscription = Subscription::new(Variant::Sotw);
        let change = subscription
            .apply_sotw(&request.names, legacy_wildcard)
            .map_err(|InvalidName(field)| ProtocolError::InvalidText {
                type_url: resource_type.url().clone(),
                field,
            })?;
        Ok(Self {
            resource_type,
            subscription,
            wanted: change.added.to_vec(),
            version: request.version.clone(),
            ttl: config.ttl(),
            features,
            has_no_names: request.names.is_empty(),
        })
    }

    /// Sets the features of the client. Default: [`ClientFeatures::default`].
    #[must_use]
    pub fn with_features(mut self, features: ClientFeatures) -> Self {
        if self.has_no_names && !features.legacy_wildcard() {
            self.subscription = Subscription::new(Variant::Sotw);
        }
        self.features = features;
        self
    }

    /// Returns the requested names. Pass them to the view before you load it.
    #[must_use]
    pub fn subscription(&self) -> SubscriptionChange<'_> {
        let wildcard = self.subscription.is_wildcard();
        SubscriptionChange::new(self.resource_type.url(), &self.wanted, &[], wildcard)
    }

    /// Whether a requested name is still being looked up, so that a response would lack it (C-235).
    #[must_use]
    pub fn waits(&self, publication: &Publication) -> bool {
        let set = publication.snapshot().set(self.resource_type.url());
        set.is_some_and(|set| self.wanted.iter().any(|name| set.is_pending(name)))
    }

    /// Returns the response from a publication, or `None` if its snapshot does not cover the type.
    #[must_use]
    pub fn answer(&self, publication: &Publication) -> Option<Response> {
        let set = publication.snapshot().set(self.resource_type.url())?;
        let mut resources = self.subscription.select(set);
        let version = version_of(&resources, set);
        let errors = resources.take_failed();
        Some(Response {
            variant: Variant::Sotw,
            type_url: self.resource_type.url().clone(),
            version,
            nonce: Nonce::new(1),
            resources,
            errors,
            missing: Default::default(),
            removed: Default::default(),
            generation: publication.generation(),
            heartbeats: Vec::new(),
            timed: Variant::Sotw.carries_ttls(self.features, self.ttl),
            reason: Reason::Reply,
        })
    }

    /// Whether the client has this response already, according to its version (C-406).
    #[must_use]
    pub fn has(&self, response: &Response) -> bool {
        response.version == *self.version
    }
}

/// The version of a selection: that of the set if the selection has all of it.
fn version_of(selection: &Selection, set: &ResourceSet) -> Version {
    if selection.len() == set.entries_len() {
        return set.version().clone();
    }
    let selected = ResourceSet::new(selection.iter().cloned());
    let selected = selected.expect("resources of one set have one type and differ in name");
    selected.version().clone()
}

#[cfg(test)]
mod tests {
    use core::assert_matches;

    use bytes::Bytes;
    use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER};
    use portolan_core::{Resource, ResourceFailure, ResourceTypes, Snapshot, TypeUrl};

    use super::*;
    use crate::Limits;

    fn publication(resources: &[(&TypeUrl, &str, &'static [u8])]) -> Publication {
        let mut builder = Snapshot::builder();
        for (type_url, name, body) in resources {
            builder
                .insert(Resource::builder(*type_url, *name, *body))
                .unwrap();
        }
        Publication::first(builder.build())
    }

    fn fetch(type_url: &TypeUrl, names: &[&str], version: &str) -> Fetch {
        let scope = Scope::Single(ResourceTypes::well_known().get(type_url));
        Fetch::new(
            &request("", names, version),
            &scope,
            &SessionConfig::default(),
        )
        .unwrap()
    }

    fn request(type_url: &str, names: &[&str], version: &str) -> SotwRequest {
        let names = names.iter().map(|n| Bytes::copy_from_slice(n.as_bytes()));
        SotwRequest {
            type_url: type_url.into(),
            names: names.collect(),
            version: version.into(),
            ..SotwRequest::default()
        }
    }

    fn names(response: &Response) -> Vec<&str> {
        response
            .resources
            .iter()
            .map(|r| r.name().as_str())
            .collect()
    }

    #[test]
    fn a_response_holds_all_requested_resources_that_exist() {
        let publication = publication(&[(&ENDPOINT, "a", b"1"), (&ENDPOINT, "b", b"1")]);
        let response = fetch(&ENDPOINT, &["b", "missing"], "").answer(&publication);
        assert_eq!(names(&response.unwrap()), ["b"]);
        let all = fetch(&ENDPOINT, &["*"], "").answer(&publication).unwrap();
        assert_eq!(names(&all), ["a", "b"]);
        let none = fetch(&ENDPOINT, &[], "").answer(&publication).unwrap();
        assert_eq!(names(&none), [""; 0]);
    }

    #[test]
    fn a_request_without_names_is_a_wildcard_for_some_types() {
        let publication = publication(&[(&CLUSTER, "a", b"1"), (&ENDPOINT, "a", b"1")]);
        let all = fetch(&CLUSTER, &[], "").answer(&publication).unwrap();
        assert_eq!(names(&all), ["a"]);
        let config = SessionConfig::default().with_legacy_wildcard(false);
        let scope = Scope::Single(ResourceTypes::well_known().get(CLUSTER));
        let strict = Fetch::new(&SotwRequest::default(), &scope, &config).unwrap();
        assert_eq!(names(&strict.answer(&publication).unwrap()), [""; 0]);
        let by_name = ClientFeatures::default().with_legacy_wildcard(false);
        let none = fetch(&CLUSTER, &[], "").with_features(by_name);
        assert_eq!(names(&none.answer(&publication).unwrap()), [""; 0]);
        let star = fetch(&CLUSTER, &["*"], "").with_features(by_name);
        assert_eq!(names(&star.answer(&publication).unwrap()), ["a"]);
    }

    #[test]
    fn a_version_does_not_cover_further_names() {
        let publication = publication(&[
            (&ENDPOINT, "a", b"1"),
            (&ENDPOINT, "b", b"1"),
            (&ENDPOINT, "c", b"1"),
        ]);
        let one = fetch(&ENDPOINT, &["a"], "").answer(&publication).unwrap();
        let version = one.version.as_str();
        assert!(fetch(&ENDPOINT, &["a"], version).has(&one));
        let more = fetch(&ENDPOINT, &["a", "b"], version);
        assert!(!more.has(&more.answer(&publication).unwrap()));
        let all = fetch(&ENDPOINT, &["*"], version);
        assert!(!all.has(&all.answer(&publication).unwrap()));
    }

    #[test]
    fn the_version_depends_on_the_requested_resources_only() {
        let before = publication(&[(&ENDPOINT, "a", b"1"), (&ENDPOINT, "b", b"1")]);
        let after = publication(&[(&ENDPOINT, "a", b"1"), (&ENDPOINT, "b", b"2")]);
        let version = |names: &[&str], publication| {
            let response = fetch(&ENDPOINT, names, "").answer(publication);
            response.unwrap().version
        };
        assert_eq!(version(&["a"], &before), version(&["a"], &after));
        assert_ne!(version(&["a", "b"], &before), version(&["a", "b"], &after));
    }

    #[test]
    fn c357_resource_errors_are_sent_and_change_the_version() {
        let healthy = publication(&[(&ENDPOINT, "a", b"1")]);
        let mut failing = healthy.snapshot().edit();
        let failure = ResourceFailure::unavailable("no");
        failing.upsert_failure(ENDPOINT, "b", failure).unwrap();
        let failing = Publication::first(failing.build());
        let ask = |names: &[&str], publication| fetch(&ENDPOINT, names, "").answer(publication);
        let before = ask(&["a", "b"], &healthy).unwrap();
        let after = ask(&["a", "b"], &failing).unwrap();
        assert_eq!(names(&after), ["a"]);
        assert_eq!(after.errors.len(), 1);
        assert!(!fetch(&ENDPOINT, &["a", "b"], before.version.as_str()).has(&after));
        let of_one = |publication| ask(&["a"], publication).unwrap().version;
        assert_eq!(of_one(&healthy), of_one(&failing));
    }

    #[test]
    fn c235_a_request_waits_for_pending_names() {
        let mut early = publication(&[(&ENDPOINT, "a", b"1")]).snapshot().edit();
        early.upsert_pending(ENDPOINT, "b").unwrap();
        let early = Publication::first(early.build());
        let both = fetch(&ENDPOINT, &["a", "b"], "");
        assert!(both.waits(&early));
        assert_eq!(names(&both.answer(&early).unwrap()), ["a"]);
        assert_eq!(both.subscription().added, ["a".into(), "b".into()]);
        assert!(!both.subscription().wildcard);
        let everything = fetch(&ENDPOINT, &["*"], "");
        assert!(!everything.waits(&early) && everything.subscription().wildcard);
    }

    #[test]
    fn labels_are_not_sent() {
        let mut labelled = publication(&[(&CLUSTER, "a", b"1")]).snapshot().edit();
        labelled.set_label(CLUSTER, "v1");
        let publication = Publication::first(labelled.build());
        let response = fetch(&CLUSTER, &[], "v1").answer(&publication).unwrap();
        assert_ne!(response.version, "v1");
        assert!(!fetch(&CLUSTER, &[], "v1").has(&response));
    }

    #[test]
    fn a_type_that_the_snapshot_does_not_cover_gets_no_response() {
        let mut only = Snapshot::builder();
        only.cover_only([CLUSTER]);
        let publication = Publication::first(only.build());
        assert!(fetch(&LISTENER, &[], "").answer(&publication).is_none());
        assert!(fetch(&CLUSTER, &[], "").answer(&publication).is_some());
    }

    #[test]
    fn the_limits_of_a_stream_apply() {
        let scope = Scope::Single(ResourceTypes::well_known().get(CLUSTER));
        let limits = Limits::default().with_names(1).with_name_bytes(3);
        let config = SessionConfig::default().with_limits(limits);
        let error = |request: &SotwRequest| Fetch::new(request, &scope, &config).unwrap_err();
        let wrong = error(&request(LISTENER.as_str(), &[], ""));
        assert_matches!(wrong, ProtocolError::WrongType { .. });
        let many = error(&request("", &["a", "b"], ""));
        assert_matches!(many, ProtocolError::TooManyNames { max: 1, .. });
        assert!(Fetch::new(&request("", &["abc"], ""), &scope, &config).is_ok());
        let long = error(&request("", &["long"], ""));
        assert_matches!(long, ProtocolError::NamesTooLong { max: 3, .. });
        let mut garbled = request("", &[], "");
        garbled.names.push(Bytes::from_static(b"\xff"));
        assert_matches!(error(&garbled), ProtocolError::InvalidText { .. });
    }
}
