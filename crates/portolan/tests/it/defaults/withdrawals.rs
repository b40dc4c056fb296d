//! Models that lack a resource on purpose: a withdrawn backend, and a certificate that is not issued yet.

use portolan::consistency::FindingKind;
use portolan::types::envoy::config::route::v3::Route;
use portolan::types::envoy::config::route::v3::route::Action;
use portolan::types::envoy::config::route::v3::route_action::ClusterNotFoundResponseCode;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;

use super::*;

const FIELD: &str = "cluster_not_found_response_code";

fn with_code(mut route: Route) -> Route {
    let Some(Action::Route(action)) = &mut route.action else {
        panic!("the route does not forward");
    };
    action.set_cluster_not_found_response_code(ClusterNotFoundResponseCode::InternalServerError);
    route
}

/// One host with these routes, and the clusters `web` and `pay`.
fn gateway(routes: impl IntoIterator<Item = Route>) -> Model {
    let host = build::virtual_host("shop", ["*"], routes);
    vec![
        build::http_listener("http", ADDRESS, "routes").to_resource(),
        build::route_configuration("routes", [host]).to_resource(),
        cluster("pay"),
        cluster("web"),
    ]
}

fn pay(cluster: &str) -> Route {
    build::prefix_route("/pay", cluster)
}

fn web(cluster: &str) -> Route {
    build::prefix_route("/", cluster)
}

async fn serving(model: Model) -> Plane {
    let plane = registered(builder());
    plane.publish(model).await.unwrap();
    plane
}

#[tokio::test(start_paused = true)]
async fn a_route_with_a_code_for_its_missing_cluster_only_warns() {
    let split = build::weighted_route("/pay", [("pay", 1), ("none", 1)]);
    let early = build::prefix_route("/new", "later");
    let cases = [
        vec![with_code(pay("none")), web("web")],
        vec![with_code(split), web("web")],
        vec![
            with_code(build::prefix_route("/checkout", "none")),
            web("web"),
        ],
        vec![with_code(pay("none")), early, web("web")],
    ];
    for (at, routes) in cases.into_iter().enumerate() {
        let plane = serving(gateway([pay("pay"), web("web")])).await;
        let result = plane.publish(gateway(routes)).await;
        assert!(result.is_ok(), "case {at}: {result:?}");
        let report = plane.publisher().last_report(&edge()).unwrap();
        let findings = report.findings.as_ref().unwrap();
        assert_ne!(findings.count(FindingKind::Missing), 0, "case {at}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_route_without_the_code_is_denied_with_both_ways_to_withdraw_its_backend() {
    for routes in [
        [pay("none"), web("web")],
        [with_code(pay("none")), web("wbe")],
        [with_code(pay("none")), web("none")],
    ] {
        let plane = serving(gateway([pay("pay"), web("web")])).await;
        let error = plane.publish(gateway(routes)).await.unwrap_err();
        for text in [&error.to_string(), &problems(&plane)[0]] {
            for advice in ["build::direct_response", FIELD, "with_external"] {
                assert!(text.contains(advice), "{text}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_code_does_not_excuse_an_inline_route_that_envoy_rejects() {
    let model = |name| {
        let host = build::virtual_host("shop", ["*"], [with_code(pay(name))]);
        let mut manager = build::http_connection_manager("routes");
        let routes = build::route_configuration("routes", [host]);
        manager.route_specifier = Some(RouteSpecifier::RouteConfig(routes));
        let listener = build::listener("http", ADDRESS, [build::http_filter_chain(&manager)]);
        vec![listener.to_resource(), cluster("pay")]
    };
    let plane = serving(model("pay")).await;
    let error = plane.publish(model("none")).await.unwrap_err().to_string();
    assert!(error.contains("build::direct_response"), "{error}");
    assert!(!error.contains(FIELD), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_chain_without_its_certificate_is_denied_with_the_order_for_acme() {
    let plane = serving(gateway([web("web")])).await;
    let challenge = build::prefix_route("/.well-known/acme-challenge/", "pay");
    let with_challenge = gateway([challenge, web("web")]);
    let chain = build::http_filter_chain(&build::http_connection_manager("routes"));
    let chain = chain.with_tls(&build::downstream_tls("shop"));
    let mut with_chain = with_challenge.clone();
    with_chain.push(build::listener("https", ([127, 0, 0, 1], 443).into(), [chain]).to_resource());

    let error = plane.publish(with_chain).await.unwrap_err();
    for text in [&error.to_string(), &problems(&plane)[0]] {
        assert!(text.contains("publish its ACME challenge first"), "{text}");
    }
    plane.publish(with_challenge).await.unwrap();
}
