//! Settings of a control plane that its builder passes on to the cache, the publish loop and the server.

use std::time::Duration;

use portolan::ControlPlaneBuilder;
use portolan::consistency::schema::RegexLimit;
use portolan::core::well_known::{CLUSTER, ENDPOINT};
use portolan::core::{ResourceBuilder, ResourceType, TypeUrl};
use portolan::prelude::*;
use portolan::translator::{MassDeletionGuard, PublishObserver, PublishReport};
use portolan_engine::SessionConfig;
use portolan_tests::{Delta, TestError};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::Code;

type Model = Vec<ResourceBuilder>;
type Plane = ControlPlane<Model, String>;

fn builder() -> ControlPlaneBuilder<Model, NodeId> {
    let translate = |model: &Model, _: &String, out: &mut SnapshotBuilder| {
        for resource in model {
            out.insert(resource.clone())?;
        }
        Ok::<_, ResourceError>(())
    };
    ControlPlane::builder(NodeId::default(), translate)
}

/// The cluster `web` and its endpoints.
fn service(connect_seconds: u64) -> Model {
    let mut cluster = build::eds_cluster("web");
    cluster.connect_timeout = Some(build::duration(Duration::from_secs(connect_seconds)));
    let endpoints = build::assignment("web", [([127, 0, 0, 1], 80).into()]);
    vec![cluster.to_resource(), endpoints.to_resource()]
}

/// The service, and a listener with virtual hosts that all lead to one cluster.
fn gateway(mut service: Model, hosts: usize, cluster: &str) -> Model {
    let hosts = (0..hosts).map(|number| {
        let name = format!("host-{number}");
        build::virtual_host(&name, [&name], [build::prefix_route("/", cluster)])
    });
    service.push(build::route_configuration("routes", hosts).to_resource());
    service
        .push(build::http_listener("ingress", ([127, 0, 0, 1], 80).into(), "routes").to_resource());
    service
}

/// ACKs all responses until the server is quiet. Returns the type URL of each resource.
async fn received(client: &mut Delta) -> Result<Vec<String>, TestError> {
    let mut types = Vec::new();
    while let Ok(response) = timeout(Duration::from_secs(30), client.accept()).await {
        let response = response?;
        types.extend(vec![response.type_url; response.resources.len()]);
    }
    Ok(types)
}

#[tokio::test(start_paused = true)]
async fn the_default_checks_deny_three_kinds_of_mistakes() -> Result<(), TestError> {
    for (mistake, named) in [
        (gateway(service(1), 10, "absent"), "absent"),
        (gateway(service(0), 10, "web"), "connect_timeout"),
        (gateway(service(1), 1, "web"), "VirtualHost"),
    ] {
        let plane = builder().start();
        plane.publisher().serve_group(&"n".to_owned());
        plane.publish(gateway(service(1), 10, "web")).await?;
        let denial = plane.publish(mistake).await.expect_err(named);
        assert!(denial.to_string().contains(named), "{denial}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn all_checks_keep_the_guard_that_the_user_has_set() -> Result<(), TestError> {
    let checked = || builder().with_all_checks(RegexLimit::RAISED);
    let lenient = |builder: ControlPlaneBuilder<Model, NodeId>| {
        let guard = MassDeletionGuard::default().with_max_percent(100);
        builder.with_publish_loop(|publish_loop| publish_loop.with_mass_deletion_guard(guard))
    };
    for (builder, protects_hosts) in [
        (checked(), true),
        (lenient(checked()), false),
        (
            lenient(builder()).with_all_checks(RegexLimit::RAISED),
            false,
        ),
    ] {
        let plane = builder.start();
        plane.publisher().serve_group(&"n".to_owned());
        plane.publish(gateway(service(1), 10, "web")).await?;
        let deletion = plane.publish(gateway(service(1), 1, "web")).await;
        assert_eq!(deletion.is_err(), protects_hosts, "{deletion:?}");
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_publish_observer_gets_a_report_for_each_translation() -> Result<(), TestError> {
    #[derive(Debug)]
    struct Groups(mpsc::UnboundedSender<String>);

    impl PublishObserver<String> for Groups {
        fn reported(&self, group: &String, _: &PublishReport) {
            self.0.send(group.clone()).expect("the test still runs");
        }
    }

    let (sender, mut reported) = mpsc::unbounded_channel();
    let plane = builder().with_publish_observer(Groups(sender)).start();
    plane.publisher().serve_group(&"edge".to_owned());
    for connect_seconds in [1, 2] {
        plane.publish(service(connect_seconds)).await?;
        assert_eq!(reported.try_recv()?, "edge");
        assert!(reported.is_empty());
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_limit_of_the_cache_applies_to_the_streams_of_the_control_plane() -> Result<(), TestError>
{
    async fn error_of_second_group(plane: Plane) -> Result<Option<Code>, TestError> {
        plane.publish(service(1)).await?;
        let mut first = Delta::open(plane.xds().ads(), "first", &[CLUSTER]).await?;
        first.accept().await?;
        let mut second = Delta::open(plane.xds().ads(), "second", &[CLUSTER]).await?;
        Ok(second.next().await.err().map(|status| status.code()))
    }

    assert_eq!(error_of_second_group(builder().start()).await?, None);
    let limited = builder().with_cache(|cache| cache.with_max_groups(1));
    assert_eq!(
        error_of_second_group(limited.start()).await?,
        Some(Code::ResourceExhausted)
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_registered_type_is_served_with_its_own_settings() -> Result<(), TestError> {
    const FLAG: TypeUrl = TypeUrl::from_static("type.googleapis.com/example.Flag");

    async fn after_a_request_without_names(plane: Plane) -> Result<Vec<String>, TestError> {
        plane
            .publish(vec![Resource::builder(FLAG, "dark", &b""[..])])
            .await?;
        let mut client = Delta::open(plane.xds().ads(), "n", &[FLAG]).await?;
        received(&mut client).await
    }

    assert!(
        after_a_request_without_names(builder().start())
            .await?
            .is_empty()
    );
    let flags = ResourceType::new(FLAG, "flags").with_legacy_wildcard(true);
    let plane = builder().with_resource_type(flags).start();
    assert_eq!(after_a_request_without_names(plane).await?, [FLAG.as_str()]);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn without_references_no_endpoints_follow_a_changed_cluster() -> Result<(), TestError> {
    async fn after_a_changed_cluster(plane: Plane) -> Result<Vec<String>, TestError> {
        plane.publish(service(1)).await?;
        let mut client = Delta::open(plane.xds().ads(), "n", &[CLUSTER]).await?;
        client.subscribe(&ENDPOINT, &["web"]);
        received(&mut client).await?;
        plane.publish(service(2)).await?;
        received(&mut client).await
    }

    let by_default = after_a_changed_cluster(builder().start()).await?;
    assert_eq!(by_default, [CLUSTER.as_str(), ENDPOINT.as_str()]);
    let plane = builder()
        .with_session(SessionConfig::without_references)
        .start();
    assert_eq!(after_a_changed_cluster(plane).await?, [CLUSTER.as_str()]);
    Ok(())
}
