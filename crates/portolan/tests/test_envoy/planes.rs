//! Other kinds of control planes and bootstraps.

use std::net::SocketAddr;

use portolan::LinearCache;
use portolan::files::FieldsExt;
use portolan::prelude::*;
use portolan::testing::{TestEnvoy, free_address};
use portolan::tracked::{Part, Reader, Table, Tracked};
use portolan::types::envoy::config::bootstrap::v3::RuntimeLayer;
use portolan_harness::{Backend, get};

use crate::fixture::{
    Model, TestResult, add_all, assert_fails, body, builder, forwarding, responding, routed, start,
};

#[tokio::test]
#[ignore = "needs Envoy"]
async fn envoys_on_one_plane_are_independent() -> TestResult {
    let addresses = [free_address()?, free_address()?];
    let translate =
        move |texts: &[Option<&'static str>; 2], id: &String, out: &mut SnapshotBuilder| {
            let number: usize = id.parse()?;
            add_all(
                responding(addresses[number], texts[number].ok_or("no text")?),
                out,
            )
        };
    let plane = ControlPlane::builder(NodeId::default(), translate).start();
    let start = |id| TestEnvoy::start(&plane, build::node(id, "edge"));
    let (mut first, mut second) = (start("0").await?, start("1").await?);
    assert_fails(start("0").await, &[r#"node "0" is already connected"#]);

    first.apply([Some("a"), None]).await?;
    assert_eq!(body(addresses[0]).await, "a");
    assert_fails(second.applied().await, &["no text"]);

    drop(first);
    let mut restarted = start("0").await?;
    second.apply([Some("b"), Some("c")]).await?;
    restarted.applied().await?;
    assert_eq!(
        [body(addresses[0]).await, body(addresses[1]).await],
        ["b", "c"]
    );
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_failed_part_is_an_error_although_the_edit_succeeds() -> TestResult {
    const SITES: Table<(SocketAddr, &str)> = Table::new("sites");
    const SITE: Part = Part::new("site", site);
    fn site(name: &str, model: &Reader, out: &mut SnapshotBuilder) -> TestResult {
        let (address, text) = *model.get(SITES, name).unwrap();
        if text.is_empty() {
            return Err("no text".into());
        }
        add_all(responding(address, text), out)
    }
    fn group(_: &String, model: &Reader, _: &mut SnapshotBuilder) -> TestResult {
        model
            .keys(SITES, "")
            .for_each(|name| model.include(SITE, name));
        Ok(())
    }

    let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(group)).start();
    let (mut envoy, address) = (start(&plane).await?, free_address()?);
    plane
        .edit(|model| model.insert(SITES, "shop", (address, "first")))
        .await?;
    envoy.applied().await?;
    assert_eq!(body(address).await, "first");

    plane
        .edit(|model| model.insert(SITES, "blog", (address, "")))
        .await?;
    plane
        .edit(|model| model.insert(SITES, "shop", (address, "second")))
        .await?;
    assert_fails(envoy.applied().await, &[r#"site "blog": no text"#]);
    assert_eq!(body(address).await, "second");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn applied_includes_endpoints_from_another_source() -> TestResult {
    let (endpoints, reader) = LinearCache::new(well_known::ENDPOINT).split();
    let plane = builder()
        .with_source([well_known::ENDPOINT], reader)
        .start();
    let (mut envoy, address) = (start(&plane).await?, free_address()?);
    plane
        .publish(forwarding(address, &build::eds_cluster("web")))
        .await?;
    for name in ["a", "b", "c"] {
        let backend = Backend::start(name).await?;
        let _ =
            endpoints.replace_all([build::assignment("web", [backend.address()]).to_resource()])?;
        envoy.applied().await?;
        assert_eq!(body(address).await, name);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn the_bootstrap_can_have_static_clusters_runtime_keys_and_sotw() -> TestResult {
    let (plane, address) = (builder().start(), free_address()?);
    let backend = Backend::start("static").await?;
    let layer = RuntimeLayer::default().with_yaml("{ name: test, static_layer: { my.key: 7 } }")?;
    let node = build::node("test", "edge");
    let mut envoy: TestEnvoy<Model> = TestEnvoy::start_with(&plane, node, |mut bootstrap| {
        let clusters = &mut bootstrap.static_resources.get_or_insert_default().clusters;
        clusters.push(build::static_cluster("own", [backend.address()]));
        bootstrap
            .layered_runtime
            .get_or_insert_default()
            .layers
            .push(layer);
        bootstrap.with_sotw()
    })
    .await?;
    envoy
        .apply(routed(address, "routes", build::prefix_route("/", "own")))
        .await?;

    assert_eq!(body(address).await, "static");
    assert!(
        get(envoy.admin_address(), "/runtime")
            .await?
            .body
            .contains("my.key")
    );
    let status = plane.xds().status().node("test").unwrap();
    assert_eq!(
        status.streams()[0].info().method(),
        portolan::server::Method::Stream
    );
    Ok(())
}
