//! Private keys must not appear in the `Debug` output of any value that a program can log.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use portolan::cache::{LinearCache, SnapshotCache};
use portolan::core::well_known::SECRET;
use portolan::core::{NodeId, Publication, ResourceSet, Selection, Snapshot, View};
use portolan::engine::internal::{DeltaRequest, Request, Scope, Session, SotwRequest};
use portolan::engine::{SessionConfig, Variant};
use portolan::resources::{TypedResource, build};
use portolan::types::Any;
use portolan::types::envoy::config::core::v3::DataSource;
use portolan::types::envoy::config::core::v3::data_source::Specifier;
use portolan::types::envoy::service::discovery::v3::DiscoveryResponse;

const KEY: &str = "PRIVATE-KEY";

/// Fails if the value shows the key: as text, as an escaped byte string, or as a list of numbers.
#[track_caller]
fn check(value: &impl Debug) {
    let numbers: Vec<_> = KEY.bytes().map(|byte| byte.to_string()).collect();
    for text in [
        format!("{value:?}"),
        format!("{value:#?}").replace("\n", ""),
    ] {
        let compact = text.replace(' ', "");
        assert!(!text.contains(KEY), "{text}");
        assert!(!compact.contains(&numbers.join(",")), "{text}");
    }
}

#[derive(Debug)]
struct Fixed(Publication);

impl View for Fixed {
    fn load(&self) -> Option<Publication> {
        Some(self.0.clone())
    }
}

fn publication() -> (Publication, Publication) {
    let snapshot = |chain: &str| {
        let mut snapshot = Snapshot::builder();
        let secret = build::tls_certificate("cert", chain.to_owned(), KEY);
        snapshot
            .insert(secret.to_resource())
            .expect("a valid resource");
        check(&snapshot);
        snapshot.build()
    };
    let first = Publication::first(snapshot("1"));
    let second = first.next(snapshot("2"));
    (first, second)
}

#[test]
fn messages_do_not_show_private_keys() {
    let secret = build::tls_certificate("cert", "chain", KEY);
    check(&secret);
    check(&DataSource {
        specifier: Some(Specifier::InlineString(KEY.to_owned())),
        ..DataSource::default()
    });
    let any = Any::pack(&secret);
    check(&any);
    check(&DiscoveryResponse {
        resources: vec![any],
        ..DiscoveryResponse::default()
    });
}

#[test]
fn resources_and_responses_do_not_show_private_keys() {
    let resource = build::tls_certificate("cert", "chain", KEY).to_resource();
    check(&resource);
    let resource = resource.build().expect("a valid resource");
    check(&resource);
    check(&ResourceSet::new([resource.clone()]).expect("one resource"));
    check(&Selection::of([resource]));

    let (first, second) = publication();
    check(&first);
    let (old, new) = (first.snapshot(), second.snapshot());
    let (old, new) = (old.set(&SECRET), new.set(&SECRET));
    let diff = new.expect("a secret").diff_from(old.expect("a secret"));
    let mut sotw = SotwRequest::default();
    sotw.type_url = SECRET.to_string();
    sotw.names = vec!["cert".into()];
    let mut delta = DeltaRequest::default();
    delta.type_url = SECRET.to_string();
    delta.subscribe = vec!["*".into()];
    for (variant, request) in [
        (Variant::Sotw, Request::from(sotw)),
        (Variant::Delta, Request::from(delta)),
    ] {
        let config = Arc::new(SessionConfig::default());
        let mut session = Session::new(variant, Scope::Aggregated, config);
        session.handle_request(request).expect("a valid request");
        for publication in [&first, &second] {
            session.handle_change();
            let now = Duration::from_secs(60 * publication.generation().get());
            session.handle_timeout(now);
            let view = Fixed(publication.clone());
            let response = session.poll_response(now, &view).expect("a response");
            assert!(!response.parts().is_empty());
            check(&response);
            check(&session);
        }
        while let Some(event) = session.poll_event() {
            check(&event);
        }
    }
    check(&diff);
}

#[test]
fn caches_do_not_show_private_keys() {
    let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
    let _ = writer.set(&"n".to_owned(), publication().0.snapshot().clone());
    check(&writer);
    check(&reader);
    let (writer, reader) = LinearCache::new(SECRET).split();
    let secret = build::tls_certificate("cert", "chain", KEY).to_resource();
    let _ = writer.upsert(secret).expect("a valid resource");
    check(&writer);
    check(&reader);
}
