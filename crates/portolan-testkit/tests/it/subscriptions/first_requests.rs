//! A new stream does not copy names, or read references, that it does not need. Its view knows each first request in time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, SECRET};
use portolan_core::{
    Facts, Name, Publication, ReadyWhen, Reference, References, Snapshot, TypeUrl, View,
};
use portolan_engine::internal::{DeltaRequest, Scope, Session, SotwRequest};
use portolan_engine::{Event, SessionConfig, Variant};
use portolan_testkit::fixture;

const LEN: usize = 200;

#[derive(Debug)]
struct Fixed(Publication);

impl View for Fixed {
    fn load(&self) -> Option<Publication> {
        Some(self.0.clone())
    }
}

#[derive(Debug, Default)]
struct Counted(AtomicUsize);

impl References for Counted {
    fn facts(&self, _: &TypeUrl, _: &Bytes) -> Facts {
        self.0.fetch_add(1, Ordering::Relaxed);
        Facts::new([Reference::new(ENDPOINT, "0", "name")], ReadyWhen::Acked)
    }
}

/// A stream that was sent its clusters, and has not ACKed them.
struct Stream {
    session: Session,
    variant: Variant,
    view: Fixed,
    read: Arc<Counted>,
}

impl Stream {
    fn new(variant: Variant) -> Self {
        let mut snapshot = Snapshot::builder();
        for name in names() {
            snapshot
                .insert(fixture::cluster(name.clone()).into())
                .expect("the name is new");
            snapshot
                .insert(fixture::endpoints(name, 1).into())
                .expect("the name is new");
        }
        // For a missing secret, the session would also read the references of the endpoints, to find the resource that needs it.
        snapshot
            .insert(fixture::secret("s").into())
            .expect("the name is new");
        let read = Arc::<Counted>::default();
        let config = SessionConfig::default().with_references(read.clone());
        let mut stream = Self {
            session: Session::new(variant, Scope::Aggregated, Arc::new(config)),
            variant,
            view: Fixed(Publication::first(snapshot.build())),
            read,
        };
        stream.request(&CLUSTER, Vec::new());
        stream
    }

    /// Returns the newly subscribed names, and the number of sent resources.
    fn request(&mut self, url: &TypeUrl, names: Vec<String>) -> (Vec<Name>, usize) {
        let fields = (
            url.to_string(),
            names.into_iter().map(Bytes::from).collect(),
        );
        let request = if self.variant == Variant::Sotw {
            let mut request = SotwRequest::default();
            (request.type_url, request.names) = fields;
            request.into()
        } else {
            let mut request = DeltaRequest::default();
            (request.type_url, request.subscribe) = fields;
            request.into()
        };
        self.session
            .handle_request(request)
            .expect("the request is valid");
        let (mut names, mut sent) = (Vec::new(), 0);
        while let Some(response) = self.session.poll_response(Duration::ZERO, &self.view) {
            sent += response.resources.len();
        }
        while let Some(event) = self.session.poll_event() {
            if let Event::SubscriptionChanged { added, .. } = event {
                names.extend_from_slice(&added);
            }
        }
        (names, sent)
    }
}

fn names() -> Vec<String> {
    (0..LEN).map(|i| i.to_string()).collect()
}

#[test]
fn a_first_subscription_to_all_endpoints_shares_their_names() {
    for mut stream in [Variant::Sotw, Variant::Delta].map(Stream::new) {
        let (added, sent) = stream.request(&ENDPOINT, names());
        let published = stream.view.0.snapshot().set(&ENDPOINT).unwrap().iter();
        assert!(
            published
                .map(|r| r.name().as_ptr())
                .eq(added.iter().map(|name| name.as_ptr()))
        );
        assert_eq!(sent, LEN);
        assert_eq!(stream.request(&ENDPOINT, Vec::new()), (Vec::new(), 0));
    }
}

#[test]
fn a_first_subscription_with_one_other_or_repeated_name_lacks_one_resource() {
    for other in ["7 ", "8"] {
        for mut stream in [Variant::Sotw, Variant::Delta].map(Stream::new) {
            let mut names = names();
            names[7] = other.to_owned();
            assert_eq!(stream.request(&ENDPOINT, names).1, LEN - 1);
        }
    }
}

#[test]
fn most_references_of_the_first_clusters_are_read_at_the_first_request_for_secrets() {
    for mut stream in [Variant::Sotw, Variant::Delta].map(Stream::new) {
        assert!(stream.read.0.load(Ordering::Relaxed) < LEN / 2);
        stream.request(&SECRET, vec!["s".to_owned()]);
        // The clusters, and the secret.
        assert_eq!(stream.read.0.load(Ordering::Relaxed), LEN + 1);
    }
}

#[test]
fn the_references_of_unacked_first_clusters_are_read_before_one_is_replaced() {
    for mut stream in [Variant::Sotw, Variant::Delta].map(Stream::new) {
        let mut next = stream.view.0.snapshot().edit();
        next.upsert(fixture::cluster("99").revision(2).into())
            .unwrap();
        stream.view = Fixed(stream.view.0.next(next.build()));
        stream.session.handle_change();
        let response = stream.session.poll_response(Duration::ZERO, &stream.view);
        assert!(response.is_some());
        assert_eq!(stream.read.0.load(Ordering::Relaxed), LEN + 1);
    }
}

#[test]
fn a_first_request_with_a_version_during_a_turn_is_answered_from_a_new_load() {
    let view = |resources: &[fixture::Fixture]| {
        let mut snapshot = Snapshot::builder();
        for resource in resources {
            snapshot.insert(resource.clone().into()).unwrap();
        }
        Fixed(Publication::first(snapshot.build()))
    };
    let request = |url: &TypeUrl| {
        let mut request = SotwRequest::default();
        request.type_url = url.to_string();
        request.version = "earlier".to_owned();
        request.into()
    };
    let resources = [fixture::static_cluster("c"), fixture::tcp_listener("l")];
    let config = Arc::new(SessionConfig::default());
    let mut session = Session::new(Variant::Sotw, Scope::Aggregated, config);
    session.handle_request(request(&CLUSTER)).unwrap();
    let clusters = session.poll_response(Duration::ZERO, &view(&resources[..1]));
    assert!(clusters.is_some());
    // The view only includes the listener when it knows that the client may have it.
    session.handle_request(request(&LISTENER)).unwrap();
    let listeners = session.poll_response(Duration::ZERO, &view(&resources));
    assert_eq!(listeners.unwrap().resources.len(), 1);
}
