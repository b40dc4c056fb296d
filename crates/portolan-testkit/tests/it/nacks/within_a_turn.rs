//! A NACK can arrive after the turn has passed its type. The record at the end of that turn must already account for it.

use std::iter;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use portolan_core::internal::{Blame, lock};
use portolan_core::well_known::{ROUTE, SECRET};
use portolan_core::{Name, Node, Publication, Snapshot, TurnEnd, TypeUrl, View};
use portolan_engine::internal::{Response, Scope, Session, SotwRequest};
use portolan_engine::{ClientFeatures, ErrorDetail, Variant};
use portolan_testkit::fixture;

#[derive(Debug)]
struct RecordingView {
    publication: Publication,
    /// The resources that any record has listed as rejected.
    rejected: Mutex<Vec<(Name, Blame)>>,
}

impl RecordingView {
    /// Publishes these secrets with their revisions, and a revision of the route configuration `r`.
    fn new(secrets: &[(&str, u32)], routes: u32) -> Self {
        let secrets = secrets.iter();
        let secrets = secrets.map(|(name, revision)| fixture::secret(*name).revision(*revision));
        let routes = fixture::route("r", ["static"]).revision(routes);
        let mut snapshot = Snapshot::builder();
        for resource in secrets.chain([routes]) {
            snapshot.insert(resource.into()).expect("the name is new");
        }
        Self {
            publication: Publication::first(snapshot.build()),
            rejected: Mutex::default(),
        }
    }
}

impl View for RecordingView {
    fn load(&self) -> Option<Publication> {
        Some(self.publication.clone())
    }

    fn turn_ended(&self, turn: &TurnEnd<'_>) {
        let rejected = turn.record.iter().flat_map(|record| &record.rejected);
        let blamed = rejected.map(|resource| (resource.name.clone(), resource.blame));
        lock(&self.rejected).extend(blamed);
    }
}

fn request(url: &TypeUrl, names: &[&'static str], answered: Option<&Response>) -> SotwRequest {
    let mut request = SotwRequest::default();
    request.type_url = url.to_string();
    request.names = names.iter().copied().map(Bytes::from).collect();
    request.nonce = answered.map_or_else(String::new, |response| response.nonce.to_string());
    request
}

/// Returns the next response after a request.
fn send(session: &mut Session, request: SotwRequest, view: &RecordingView) -> Option<Response> {
    let result = session.handle_request(request.into());
    result.expect("the request is valid");
    session.poll_response(Duration::ZERO, view)
}

/// Envoy receives the secrets `first`. It NACKs them while the server sends the routes of a publication with the secrets `second`.
fn rejected_after_a_late_nack(
    first: &[(&'static str, u32)],
    second: &[(&str, u32)],
) -> Vec<(Name, Blame)> {
    let mut session = Session::new(Variant::Sotw, Scope::Aggregated, Arc::default());
    let envoy = Node::new("n").with_user_agent("envoy", "1.40.0");
    session.set_features(ClientFeatures::of(&envoy));

    let view = RecordingView::new(first, 1);
    let names = Vec::from_iter(first.iter().map(|(name, _)| *name));
    let secrets = send(&mut session, request(&SECRET, &names, None), &view);
    let routes = send(&mut session, request(&ROUTE, &["r"], None), &view);
    send(
        &mut session,
        request(&ROUTE, &["r"], routes.as_ref()),
        &view,
    );

    let view = RecordingView::new(second, 2);
    session.handle_change();
    let mut responses = iter::from_fn(|| session.poll_response(Duration::ZERO, &view));
    assert!(responses.any(|response| response.type_url == ROUTE));
    let mut nack = request(&SECRET, &names, secrets.as_ref());
    nack.error = Some(ErrorDetail::new(13, "Failed to load private key"));
    let mut response = send(&mut session, nack, &view);
    while response.is_some() {
        response = session.poll_response(Duration::ZERO, &view);
    }
    lock(&view.rejected).clone()
}

#[test]
fn a_late_nack_is_not_recorded_for_the_neighbour_of_a_removed_secret() {
    let rejected = rejected_after_a_late_nack(
        &[("bad", 1), ("good", 1), ("renewed", 1)],
        &[("good", 1), ("renewed", 2)],
    );
    assert!(rejected.is_empty(), "{rejected:?}");
}
