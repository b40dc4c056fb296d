//! Every public way to build a server reads references by default, so it re-sends endpoints after their cluster
//! changed.

use std::sync::Arc;
use std::time::Duration;

use portolan::cache::{SnapshotCache, SnapshotCacheWriter};
use portolan::core::well_known::{CLUSTER, ENDPOINT};
use portolan::core::{ResourceBuilder, Snapshot, Source};
use portolan::prelude::*;
use portolan::resources::TypedResource;
use portolan::server::{SessionConfig, XdsServer};
use portolan_testkit::testbed::Testbed;
use portolan_tests::{Sotw, TestError, Transport, connect};

const NODE: &str = "edge";

/// A translator without output; the test writes snapshots to the cache.
fn idle(_: &(), _: &String, _: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    Ok(())
}

fn bare(build: impl FnOnce(Arc<dyn Source>) -> XdsServer) -> Plane {
    let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
    (build(Arc::new(reader)), writer)
}

fn of_facade(plane: &ControlPlane<(), String>) -> Plane {
    (plane.xds().clone(), plane.snapshots().clone())
}

type Plane = (XdsServer, SnapshotCacheWriter<String>);

/// All public ways to build a server, except for the testbed.
fn planes() -> Vec<(&'static str, Plane)> {
    let session = |session: SessionConfig| session.with_unread_after(Duration::from_secs(9));
    vec![
        ("builder", bare(|source| XdsServer::builder(source).build())),
        (
            "builder with a session",
            bare(|source| XdsServer::builder(source).with_session(session).build()),
        ),
        (
            "facade",
            of_facade(&ControlPlane::builder(NodeId::default(), idle).start()),
        ),
        (
            "facade with a session",
            of_facade(
                &ControlPlane::builder(NodeId::default(), idle)
                    .with_session(session)
                    .start(),
            ),
        ),
    ]
}

/// A cluster that differs by `revision`, and its endpoints, which never change.
fn resources(revision: &str) -> Result<[ResourceBuilder; 2], TestError> {
    let mut cluster = build::eds_cluster("web");
    cluster.alt_stat_name = revision.to_owned();
    let endpoints = build::assignment("web", ["10.0.0.1:80".parse()?]);
    Ok([cluster.to_resource(), endpoints.to_resource()])
}

/// Changes a cluster at a client that has its endpoints, and returns the types of the responses that follow.
async fn types_after_change(
    transport: impl Transport,
    publish: impl Fn([ResourceBuilder; 2]) -> Result<(), TestError>,
) -> Result<Vec<String>, TestError> {
    publish(resources("1")?)?;
    let mut stream = Sotw::open(transport, NODE, &[CLUSTER]).await?;
    stream.subscribe(&ENDPOINT, &["web"]);
    let mut types = Vec::new();
    for at in 0..4 {
        if at == 2 {
            publish(resources("2")?)?;
        }
        types.push(stream.accept().await?.type_url);
    }
    Ok(types.split_off(2))
}

#[tokio::test]
async fn however_a_server_is_built_it_re_sends_endpoints_after_their_cluster_changed()
-> Result<(), TestError> {
    let expected = [CLUSTER.to_string(), ENDPOINT.to_string()];
    for (way, (xds, writer)) in planes() {
        let publish = |resources: [ResourceBuilder; 2]| {
            let mut snapshot = Snapshot::builder();
            for resource in resources {
                snapshot.insert(resource)?;
            }
            let _ = writer.set(&NODE.to_owned(), snapshot.build());
            Ok(())
        };
        let types = types_after_change(xds.routes(), publish).await?;
        assert_eq!(types, expected, "{way}");
    }

    let free = "127.0.0.1:0".parse()?;
    let testbed = Testbed::start(free, free)?;
    let publish = |resources: [ResourceBuilder; 2]| {
        let mut line = format!("give {NODE} -");
        for resource in resources {
            let resource = resource.build()?;
            let hex: String = resource
                .body()
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect();
            line += &format!(" {}={}={hex}", resource.type_url(), resource.name());
        }
        assert_eq!(testbed.answer(&line).line(), "ok");
        Ok(())
    };
    let channel = connect(testbed.xds_address()).await?;
    let types = types_after_change(channel, publish).await?;
    assert_eq!(types, expected, "testbed");
    testbed.stop().await?;
    Ok(())
}
