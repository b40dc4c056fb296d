//! The checks know the resources that the builder declares, or serves from another source.

use portolan::cache::LinearCache;
use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::{Checks, ControlPlaneBuilder};

type Builder = ControlPlaneBuilder<&'static str, NodeCluster>;

/// The model is the name of a virtual host, which routes to the missing cluster `local`.
fn translate(
    host: &&'static str,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), ResourceError> {
    let host = build::virtual_host(*host, ["*"], [build::prefix_route("/", "local")]);
    out.add(&build::api_listener(
        "shop",
        &build::http_connection_manager("r"),
    ))?
    .add(&build::route_configuration("r", [host]))?;
    Ok(())
}

fn plain() -> Builder {
    ControlPlane::builder(NodeCluster::default(), translate)
}

fn checked(builder: Builder) -> Builder {
    builder.with_all_checks(RegexLimit::RAISED)
}

fn declared(builder: Builder) -> Builder {
    builder
        .with_external(well_known::CLUSTER, ["local"])
        .with_external(well_known::CLUSTER, ["other"])
}

async fn publishes(builder: Builder, host: &'static str) -> bool {
    let plane = builder.start();
    plane.publisher().serve_group(&"edge".to_owned());
    plane.publish(host).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn external_resources_count_before_and_after_the_checks_are_set() {
    assert!(!publishes(checked(plain()), "shop").await);
    assert!(publishes(declared(checked(plain())), "shop").await);
    assert!(publishes(checked(declared(plain())), "shop").await);
    assert!(publishes(declared(plain()).with_checks(Checks::strict()), "shop").await);
}

#[tokio::test(start_paused = true)]
async fn a_listener_from_elsewhere_keeps_the_field_validation_for_envoy() {
    let builder = || declared(checked(plain()));
    assert!(publishes(builder(), "").await);
    assert!(
        !publishes(
            builder().with_external(well_known::LISTENER, ["static"]),
            ""
        )
        .await
    );
    let (_writer, listeners) = LinearCache::new(well_known::LISTENER).split();
    assert!(
        !publishes(
            builder().with_fallback_source([well_known::LISTENER], listeners),
            ""
        )
        .await
    );
}
