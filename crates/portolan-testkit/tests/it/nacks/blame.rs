//! A record blames only the version that the client has NACKed, whatever is in flight when its correction is published.
//!
//! Each tenant has a listener, a route configuration and a cluster. Tenants edit and delete them, while single messages travel.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use portolan_core::internal::{Blame, lock};
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
use portolan_core::{Name, Node, Publication, Resource, Snapshot, TurnEnd, TypeUrl, Version, View};
use portolan_engine::internal::{DeltaRequest, Request, Response, Scope, Session, SotwRequest};
use portolan_engine::{ClientFeatures, ErrorDetail, SessionConfig, Variant};
use portolan_testkit::fixture::{self, FixtureReferences};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

const TENANTS: usize = 2;

#[derive(Clone, Copy, Debug)]
struct Site {
    /// There are few, so that edits often restore an earlier version.
    revision: u32,
    backend: u32,
    is_invalid: bool,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Edit(usize, Site),
    Delete(usize),
    /// The server sends at most this many responses.
    Send(usize),
    /// The client handles the oldest response.
    Answer,
    /// The server reads the oldest request.
    Read,
    /// The client unsubscribes from the route configurations of its removed listeners.
    Drain,
    /// A delta client subscribes to its route configurations again, which the server must answer.
    Resubscribe,
    /// The client and the server exchange messages until neither has one.
    Settle,
}

fn step() -> impl Strategy<Value = Step> {
    let site = (0..2u32, 0..2u32, any::<bool>());
    let site = site.prop_map(|(revision, backend, is_invalid)| Site {
        revision,
        backend,
        is_invalid,
    });
    prop_oneof![
        6 => (0..TENANTS, site).prop_map(|(tenant, site)| Step::Edit(tenant, site)),
        2 => (0..TENANTS).prop_map(Step::Delete),
        6 => (1..6usize).prop_map(Step::Send),
        5 => Just(Step::Answer),
        5 => Just(Step::Read),
        1 => Just(Step::Drain),
        2 => Just(Step::Resubscribe),
        1 => Just(Step::Settle),
    ]
}

#[derive(Debug)]
struct Cache {
    publication: Publication,
    /// The published resources that records have listed as the cause of a NACK.
    blamed: Mutex<Vec<Resource>>,
}

impl View for Cache {
    fn load(&self) -> Option<Publication> {
        Some(self.publication.clone())
    }

    fn turn_ended(&self, turn: &TurnEnd<'_>) {
        for listed in turn.record.iter().flat_map(|record| &record.rejected) {
            if listed.blame == Blame::Invalid && listed.is_published && !listed.is_unsent {
                let resource = turn.permitted.lookup(&listed.type_url, &listed.name);
                lock(&self.blamed).extend(resource.present().cloned());
            }
        }
    }
}

struct World {
    variant: Variant,
    sites: [Option<Site>; TENANTS],
    invalid: BTreeSet<Version>,
    cache: Cache,
    session: Session,
    responses: VecDeque<Response>,
    requests: VecDeque<Request>,
    /// The client's listeners. Each has the name of its route configuration.
    listeners: BTreeSet<Name>,
    subscribed_routes: BTreeSet<Name>,
    last_route_nonce: String,
}

impl World {
    fn new(variant: Variant) -> Self {
        let config =
            SessionConfig::default().with_references(Arc::new(FixtureReferences::default()));
        let mut session = Session::new(variant, Scope::Aggregated, Arc::new(config));
        let envoy = Node::new("n").with_user_agent("envoy", "1.40.0");
        session.set_features(ClientFeatures::of(&envoy));
        let mut world = Self {
            variant,
            sites: [None; TENANTS],
            invalid: BTreeSet::new(),
            cache: Cache {
                publication: Publication::first(Snapshot::builder().build()),
                blamed: Mutex::default(),
            },
            session,
            responses: VecDeque::new(),
            requests: VecDeque::new(),
            listeners: BTreeSet::new(),
            subscribed_routes: BTreeSet::new(),
            last_route_nonce: String::new(),
        };
        world.answer(&CLUSTER, String::new(), None);
        world.answer(&LISTENER, String::new(), None);
        world
    }

    fn apply(&mut self, step: Step) {
        match step {
            Step::Edit(tenant, site) => self.publish(tenant, Some(site)),
            Step::Delete(tenant) => self.publish(tenant, None),
            Step::Send(limit) => self.send(limit),
            Step::Answer => self.handle_response(),
            Step::Read => self.read_request(),
            Step::Drain => self.subscribe(self.listeners.clone()),
            Step::Resubscribe => self.resubscribe(),
            Step::Settle => loop {
                self.send(usize::MAX);
                if self.responses.is_empty() && self.requests.is_empty() {
                    break;
                }
                self.handle_response();
                self.read_request();
            },
        }
    }

    fn publish(&mut self, tenant: usize, site: Option<Site>) {
        self.sites[tenant] = site;
        let mut snapshot = Snapshot::builder();
        for (tenant, site) in self.sites.iter().enumerate() {
            let Some(site) = site else {
                continue;
            };
            let name = format!("t{tenant}");
            let backend = format!("{name}-{}", site.backend);
            let mut routes = fixture::route(name.as_str(), [&backend]).revision(site.revision);
            if site.is_invalid {
                routes = routes.bad();
                self.invalid
                    .insert(routes.clone().build().version().clone());
            }
            // After a change of its source, the server re-sends the route configuration as a reply.
            let listener = fixture::listener(name.as_str(), &name).route_source(site.revision);
            for resource in [listener, routes, fixture::static_cluster(backend)] {
                snapshot.insert(resource.into()).expect("the name is new");
            }
        }
        self.cache.publication = self.cache.publication.next(snapshot.build());
        self.session.handle_change();
    }

    fn send(&mut self, limit: usize) {
        let responses =
            std::iter::from_fn(|| self.session.poll_response(Duration::ZERO, &self.cache));
        self.responses.extend(responses.take(limit));
        while self.session.poll_event().is_some() {}
    }

    fn read_request(&mut self) {
        if let Some(request) = self.requests.pop_front() {
            let result = self.session.handle_request(request);
            result.expect("the request is valid");
        }
    }

    fn handle_response(&mut self) {
        let Some(response) = self.responses.pop_front() else {
            return;
        };
        let nonce = response.nonce.to_string();
        if response.type_url == ROUTE {
            self.last_route_nonce.clone_from(&nonce);
        }
        if response.type_url == LISTENER {
            if self.variant == Variant::Sotw {
                self.listeners.clear();
            }
            let names = response.resources.iter().map(Resource::name);
            self.listeners.extend(names.cloned());
            self.listeners
                .retain(|name| !response.removed.contains(name));
            self.subscribe(&self.subscribed_routes | &self.listeners);
        }
        // Envoy ignores the route configurations from which it has unsubscribed.
        let has_invalid = response.resources.iter().any(|resource| {
            self.subscribed_routes.contains(resource.name())
                && self.invalid.contains(resource.version())
        });
        let error = has_invalid.then(|| ErrorDetail::new(13, "the regex is too large"));
        self.answer(&response.type_url, nonce, error);
    }

    fn subscribe(&mut self, routes: BTreeSet<Name>) {
        if routes == self.subscribed_routes {
            return;
        }
        let former = std::mem::replace(&mut self.subscribed_routes, routes);
        if self.variant == Variant::Sotw {
            return self.answer(&ROUTE, self.last_route_nonce.clone(), None);
        }
        let mut request = DeltaRequest::default();
        request.type_url = ROUTE.to_string();
        request.subscribe = encoded(self.subscribed_routes.difference(&former));
        request.unsubscribe = encoded(former.difference(&self.subscribed_routes));
        self.requests.push_back(request.into());
    }

    fn resubscribe(&mut self) {
        if self.variant == Variant::Delta && !self.subscribed_routes.is_empty() {
            let routes = std::mem::take(&mut self.subscribed_routes);
            self.subscribe(routes);
        }
    }

    fn answer(&mut self, url: &TypeUrl, nonce: String, error: Option<ErrorDetail>) {
        let request = if self.variant == Variant::Sotw {
            let mut request = SotwRequest::default();
            if *url == ROUTE {
                request.names = encoded(&self.subscribed_routes);
            }
            request.type_url = url.to_string();
            request.nonce = nonce;
            request.error = error;
            request.into()
        } else {
            let mut request = DeltaRequest::default();
            request.type_url = url.to_string();
            request.nonce = nonce;
            request.error = error;
            request.into()
        };
        self.requests.push_back(request);
    }
}

fn encoded<'a>(names: impl IntoIterator<Item = &'a Name>) -> Vec<Bytes> {
    let names = names.into_iter();
    names.map(|name| name.as_str().to_owned().into()).collect()
}

fn check(variant: Variant) {
    let has_blamed = Mutex::new(false);
    let mut runner = TestRunner::new(crate::seeded::config(2000));
    let outcome = runner.run(&vec(step(), 20..60), |steps| {
        let mut world = World::new(variant);
        world.apply(Step::Settle);
        for step in steps {
            world.apply(step);
        }
        for resource in lock(&world.cache.blamed).iter() {
            let is_invalid = world.invalid.contains(resource.version());
            prop_assert!(is_invalid, "a valid {} was blamed", resource.name());
            *lock(&has_blamed) = true;
        }
        Ok(())
    });
    if let Err(failure) = outcome {
        panic!("{failure}");
    }
    assert!(*lock(&has_blamed), "no record blamed an invalid resource");
}

#[test]
fn a_sotw_record_blames_no_valid_version() {
    check(Variant::Sotw);
}

#[test]
fn a_delta_record_blames_no_valid_version() {
    check(Variant::Delta);
}
