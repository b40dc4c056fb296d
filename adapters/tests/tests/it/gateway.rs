//! The example gateway with a real API server and real Envoys.

use std::future::pending;
use std::path::PathBuf;

use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{DeleteParams, ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use portolan::prelude::*;
use portolan_adapter_examples::gateway::{self, Gateway, State};
use portolan_adapter_examples::local::ApiServer;
use portolan_harness::{Backend, Bootstrap, Envoy, TestError, ensure, eventually, get};
use serde_json::json;

use crate::{PATIENCE, TestResult};

const ROUTES: usize = 200;
const BAD: usize = 77;

/// One test, because the API server takes long to start.
#[tokio::test]
#[ignore = "needs kube-apiserver and ENVOY_BIN"]
async fn one_bad_route_among_200_is_marked_and_the_others_serve() -> TestResult {
    let program = PathBuf::from(std::env::var_os("ENVOY_BIN").ok_or("ENVOY_BIN is not set")?);
    let server = ApiServer::start().await?;
    let role = include_str!("../../../examples/src/gateway/role.yaml");
    server.permit(&role.replace("[patch]", "[get]")).await?;
    let (first, second) = (
        Backend::start_on(server.host, "first").await?,
        Backend::start_on(server.host, "second").await?,
    );
    server.put_endpoint("web", first.address().port()).await?;
    for number in 0..ROUTES {
        let regex = format!("/{number}/{}", if number == BAD { "(.*" } else { ".*" });
        server
            .put_route(&name(number), json!({"regex": regex, "service": "web"}))
            .await?;
    }
    the_schema_refuses_a_typo(&server).await;

    let gateway = Gateway::start(&server.client(server.port)?, ([127, 0, 0, 1], 0).into());
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(gateway.plane.serve(incoming).until(pending::<()>()));
    let limited = |bootstrap| Bootstrap {
        regex_limit: Some(100),
        ..bootstrap
    };
    let (delta, sotw) = (limited(Bootstrap::DELTA), limited(Bootstrap::SOTW));
    let envoys = [
        Envoy::start(&program, delta, "delta", "edge", address).await?,
        Envoy::start(&program, sotw, "sotw", "edge", address).await?,
    ];
    for number in (0..ROUTES).filter(|number| *number != BAD) {
        respond(&envoys, number, 200, "first").await?;
    }
    respond(&envoys, BAD, 404, "").await?;

    // The role does not allow the gateway to write a status yet.
    server.put_endpoint("web", second.address().port()).await?;
    respond(&envoys, 0, 200, "second").await?;
    let routes = gateway::routes(&server.admin);
    assert!(routes.get(&name(BAD)).await?.data["status"].is_null());
    server.permit_gateway().await?;
    let bad = server.route_in(&name(BAD), State::Invalid).await?;
    println!("the bad route: {}", bad.message);
    assert!(
        bad.message.contains("regex") && bad.accepted_by == 0,
        "{bad:?}"
    );
    eventually("199 accepted routes", PATIENCE, || async {
        let mut others = routes.list(&ListParams::default()).await?.items;
        others.retain(|route| route.data["status"]["acceptedBy"] != 2);
        match Vec::from_iter(others.iter().map(ResourceExt::name_any)) {
            others if others == [name(BAD)] => Ok(()),
            others => Err(TestError::from(format!("{others:?}"))),
        }
    })
    .await?;

    // The gateway does not know the limit that its Envoys have for regular expressions.
    let put = |regex| server.put_route("route-77", json!({"regex": regex, "service": "web"}));
    put("/77/a{500}").await?;
    println!(
        "the large route: {}",
        server.route_in(&name(BAD), State::Rejected).await?.message
    );
    respond(&envoys, 0, 200, "second").await?;
    assert_eq!(
        routes.get(&name(0)).await?.data["status"]["state"],
        "Accepted"
    );
    put("/77/.*").await?;
    assert_eq!(
        server
            .route_in(&name(BAD), State::Accepted)
            .await?
            .accepted_by,
        2
    );
    respond(&envoys, BAD, 200, "second").await?;

    // The backend still runs, like another pod that has got the address.
    let slices = Api::<EndpointSlice>::namespaced(server.admin.clone(), "default");
    slices.delete("web", &DeleteParams::default()).await?;
    respond(&envoys, 0, 503, "no healthy upstream").await?;
    routes
        .delete_collection(&DeleteParams::default(), &ListParams::default())
        .await?;
    respond(&envoys, 0, 404, "").await
}

async fn the_schema_refuses_a_typo(server: &ApiServer) {
    let both = json!({"prefix": "/", "regex": "/", "service": "web"});
    for (spec, reason) in [
        (json!({"prefix": "/", "servce": "web"}), "servce"),
        (both, "either"),
    ] {
        let route = json!({"apiVersion": "portolan.example/v1", "kind": "Route", "metadata": {"name": "typo"}, "spec": spec});
        let (routes, params) = (gateway::routes(&server.admin), PatchParams::apply("test"));
        let error = routes
            .patch("typo", &params, &Patch::Apply(route))
            .await
            .unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

fn name(number: usize) -> String {
    format!("route-{number}")
}

/// Waits until each Envoy gives this response to a request for a route.
async fn respond(envoys: &[Envoy], route: usize, status: u16, body: &str) -> TestResult {
    for envoy in envoys {
        eventually(&name(route), PATIENCE, || async {
            let reply = get(envoy.listener("ingress").await?, &format!("/{route}/page")).await?;
            ensure(
                (reply.status, reply.body.as_str()) == (status, body),
                format!("{reply:?}"),
            )
        })
        .await?;
    }
    Ok(())
}
