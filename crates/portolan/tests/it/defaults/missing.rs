//! A missing resource denies only the change that makes things worse.

use std::time::Duration;

use portolan::LinearCache;
use portolan::consistency::schema::RegexLimit;
use portolan::consistency::{Checks, FindingKind, Policy};
use portolan::types::envoy::config::route::v3::VirtualHost;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;

use super::*;

/// The host `name` for this domain, with one route to each cluster.
fn named_host(name: &str, domain: &str, clusters: &[&str]) -> VirtualHost {
    let route = |(at, cluster): (usize, &&str)| build::prefix_route(format!("/{at}/"), *cluster);
    build::virtual_host(name, [domain], clusters.iter().enumerate().map(route))
}

fn host(name: &str, clusters: &[&str]) -> VirtualHost {
    named_host(name, name, clusters)
}

/// A listener for these hosts, and the clusters `web` and `api`.
fn gateway(hosts: impl IntoIterator<Item = VirtualHost>) -> Model {
    vec![
        build::http_listener("http", ADDRESS, "routes").to_resource(),
        build::route_configuration("routes", hosts).to_resource(),
        cluster("api"),
        cluster("web"),
    ]
}

fn with(mut model: Model, resource: &impl TypedResource) -> Model {
    model.push(resource.to_resource());
    model
}

/// The error of the second publication.
async fn denial_by(plane: &Plane, first: Model, second: Model) -> Option<String> {
    plane.publish(first).await.unwrap();
    let error = plane.publish(second).await.err()?;
    Some(error.to_string())
}

async fn denial(first: Model, second: Model) -> Option<String> {
    denial_by(&registered(builder()), first, second).await
}

#[tokio::test(start_paused = true)]
async fn a_typo_in_a_route_is_denied_with_its_way_out() {
    let plane = registered(builder());
    let [old, new] = ["web", "wbe"].map(|name| gateway([host("shop", &[name])]));
    let error = denial_by(&plane, old, new).await.unwrap();
    let way_out = r#"`with_external(well_known::CLUSTER, ["wbe"])`"#;
    for text in [&error, &problems(&plane)[0]] {
        assert!(text.contains("there is no such Cluster"), "{text}");
        assert!(text.contains(way_out), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_cluster_that_replaces_a_working_one_is_denied_wherever_it_is() {
    let tcp = |listener, cluster| {
        let listener = build::tcp_listener(listener, ADDRESS, cluster);
        with(vec![super::cluster("web")], &listener)
    };
    let discovered = |cluster| {
        let mut model = gateway([]);
        model.push(build::vhds_host("routes", host("shop", &[cluster])));
        model
    };
    let cases = [
        (tcp("a", "web"), tcp("a", "wbe")),
        (tcp("web", "web"), tcp("wbe", "wbe")),
        (discovered("web"), discovered("wbe")),
        (
            gateway([host("shop", &["web", "web"])]),
            gateway([host("shop", &["web", "wbe"])]),
        ),
        (
            gateway([named_host("web", "*", &["web"])]),
            gateway([named_host("wbe", "*", &["wbe"])]),
        ),
    ];
    for (at, (old, new)) in cases.into_iter().enumerate() {
        let error = denial(old, new).await.unwrap_or_default();
        assert!(error.contains("\"wbe\""), "case {at}: {error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_missing_cluster_that_takes_requests_from_a_working_one_is_denied() {
    let route = build::prefix_route;
    let split = |weight| build::weighted_route("/", [("web", 1), ("wbe", weight)]);
    let model = |routes: Vec<_>| gateway([build::virtual_host("shop", ["*"], routes)]);
    let old = || model(vec![route("/", "web")]);
    let cases = [
        (old(), vec![route("/new", "web"), route("/", "wbe")]),
        (old(), vec![route("/", "wbe"), route("/", "web")]),
        (old(), vec![split(99)]),
        (model(vec![split(0)]), vec![split(1)]),
    ];
    for (at, (old, new)) in cases.into_iter().enumerate() {
        let error = denial(old, model(new)).await.unwrap_or_default();
        assert!(error.contains("\"wbe\""), "case {at}: {error}");
    }
    assert_eq!(denial(old(), model(vec![split(0)])).await, None);
    let [low, high] = [1, 2].map(|weight| model(vec![split(weight)]));
    assert_eq!(denial(low, high).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_missing_cluster_for_which_envoy_rejects_the_resource_is_denied() {
    for (is_inline, validates, is_denied) in [
        (true, None, true),
        (true, Some(false), false),
        (false, None, false),
        (false, Some(true), true),
    ] {
        let model = |hosts: &[&str], clusters: &[&str]| {
            let hosts = hosts.iter().map(|name| host(name, &[name]));
            let mut routes = build::route_configuration("routes", hosts);
            routes.validate_clusters = validates;
            let mut manager = build::http_connection_manager("routes");
            let mut model = Vec::from_iter(clusters.iter().map(|name| cluster(name)));
            if is_inline {
                manager.route_specifier = Some(RouteSpecifier::RouteConfig(routes));
            } else {
                model.push(routes.to_resource());
            }
            with(
                model,
                &build::listener("http", ADDRESS, [build::http_filter_chain(&manager)]),
            )
        };
        let both = ["web", "api"];
        let dangling = || model(&both, &["web"]);
        let case = format!("inline: {is_inline}, validate_clusters: {validates:?}");
        for old in [model(&both, &both), model(&["web"], &["web"])] {
            assert_eq!(denial(old, dangling()).await.is_some(), is_denied, "{case}");
        }
        // The first snapshot may use a cluster of the bootstrap.
        let edited = model(&["api", "web"], &["web"]);
        assert_eq!(denial(dangling(), edited).await, None, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_way_out_of_a_missing_assignment_is_an_empty_one() {
    let idle = || with(proxy("web"), &build::eds_cluster("idle"));
    let error = denial(proxy("web"), idle()).await.unwrap();
    assert!(
        error.contains(r#"`build::assignment("idle", [])`"#),
        "{error}"
    );
    let complete = with(idle(), &build::assignment("idle", []));
    assert_eq!(denial(proxy("web"), complete).await, None);
}

#[tokio::test(start_paused = true)]
async fn the_denial_names_the_host_that_moves_and_not_an_earlier_user_of_the_cluster() {
    let [old, new] =
        ["web", "local"].map(|name| gateway([host("a", &["local"]), host("shop", &[name])]));
    let error = denial(old, new).await.unwrap();
    let place = r#"virtual_hosts[1] › routes[0] › route › cluster "local" (virtual host "shop")"#;
    assert!(error.contains(place), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_typo_is_denied_and_named_beside_more_warnings_than_a_report_lists() {
    let model = |name| {
        let dangling = (0..150).map(|at| host(&format!("h{at}"), &[&format!("c{at}")]));
        gateway(dangling.chain([host("shop", &[name])]))
    };
    let error = denial(model("web"), model("wbe")).await.unwrap();
    assert!(error.contains("\"wbe\" (virtual host \"shop\")"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_declared_cluster_counts_as_working() {
    let declared = || registered(builder().with_external(well_known::CLUSTER, ["local"]));
    let model = |name| gateway([host("shop", &[name])]);
    assert_eq!(
        denial_by(&declared(), model("web"), model("local")).await,
        None
    );
    assert!(
        denial_by(&declared(), model("local"), model("locals"))
            .await
            .is_some()
    );
}

#[tokio::test(start_paused = true)]
async fn a_missing_cluster_that_replaces_no_working_one_only_warns() {
    let shop = || host("shop", &["web"]);
    let mut without_web = gateway([shop()]);
    without_web.pop();
    let other_port = ([127, 0, 0, 1], 81).into();
    let cases = [
        (
            gateway([shop()]),
            gateway([shop(), host("news", &["news"])]),
        ),
        (gateway([shop()]), gateway([host("news", &["news"])])),
        (gateway([shop()]), gateway([host("shop", &["web", "new"])])),
        (gateway([shop()]), without_web),
        (
            gateway([host("shop", &["local", "web"])]),
            gateway([host("shop", &["local", "api"])]),
        ),
        (
            gateway([host("shop", &["local"])]),
            gateway([host("shop", &["other"])]),
        ),
        (
            gateway([shop()]),
            with(
                gateway([shop()]),
                &build::tcp_listener("tcp", other_port, "db"),
            ),
        ),
    ];
    for (at, (old, new)) in cases.into_iter().enumerate() {
        let plane = registered(builder());
        assert_eq!(denial_by(&plane, old, new).await, None, "case {at}");
        let report = plane.publisher().last_report(&edge()).unwrap();
        assert_eq!(
            report
                .findings
                .as_ref()
                .unwrap()
                .count(FindingKind::Missing),
            1
        );
    }
}

#[tokio::test(start_paused = true)]
async fn another_missing_resource_is_denied_only_by_the_change_that_introduces_it() {
    let model = |name| gateway([host("shop", &[name])]);
    let dangling = |name| with(model(name), &build::eds_cluster("idle"));
    let complete = with(dangling("web"), &build::assignment("idle", [ADDRESS]));
    assert_eq!(denial(dangling("web"), dangling("api")).await, None);
    assert!(denial(complete, dangling("web")).await.is_some());

    let other_port = ([127, 0, 0, 1], 81).into();
    let dangling = |name| with(model(name), &build::http_listener("b", other_port, "b"));
    let error = denial(model("web"), dangling("web")).await.unwrap();
    let way_out = "Checks::default().with_policy(FindingKind::Missing, Policy::Warn)";
    assert!(error.contains(way_out), "{error}");
    let checks = Checks::default().with_policy(FindingKind::Missing, Policy::Warn);
    let lenient = registered(builder().with_checks(checks));
    assert_eq!(
        denial_by(&lenient, model("web"), dangling("web")).await,
        None
    );
}

#[tokio::test(start_paused = true)]
async fn the_public_default_checks_judge_like_no_option() {
    let plane = || registered(builder().with_checks(Checks::default()));
    let model = |name| gateway([host("shop", &[name])]);
    assert_eq!(
        denial_by(&plane(), model("wbe"), model("other")).await,
        None
    );
    assert!(
        denial_by(&plane(), model("web"), model("wbe"))
            .await
            .is_some()
    );
}

#[tokio::test(start_paused = true)]
async fn a_type_with_a_fallback_source_only_warns() {
    let (_writer, clusters) = LinearCache::new(well_known::CLUSTER).split();
    let plane = registered(builder().with_fallback_source([well_known::CLUSTER], clusters));
    let [old, new] = ["web", "found"].map(|name| gateway([host("shop", &[name])]));
    assert_eq!(denial_by(&plane, old, new).await, None);
}

#[tokio::test(start_paused = true)]
async fn an_invalid_field_is_denied_unless_the_named_exception_is_made() {
    let mut invalid = build::static_cluster("slow", [ADDRESS]);
    invalid.connect_timeout = Some(build::duration(Duration::ZERO));
    let model = with(proxy("web"), &invalid);
    let error = registered(builder())
        .publish(model.clone())
        .await
        .unwrap_err();
    let way_out = r#"with_ignored_field(FindingKind::Schema, "connect_timeout")"#;
    assert!(error.to_string().contains(way_out), "{error}");

    let checks = Checks::default().with_ignored_field(FindingKind::Schema, "connect_timeout");
    let lenient = registered(builder().with_checks(checks));
    lenient.publish(model).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_way_out_of_a_large_regex_is_a_higher_limit() {
    let route = build::prefix_route("/", "web").with_path_regex("/u/[a-z]{1,64}/[0-9]{1,64}");
    let routes = build::route_configuration("large", [build::virtual_host("all", ["*"], [route])]);
    let model = with(proxy("web"), &routes);
    let plane = |limit| registered(builder().with_all_checks(limit));
    let denied = plane(RegexLimit::ENVOY_DEFAULT)
        .publish(model.clone())
        .await;
    let error = denied.unwrap_err().to_string();
    assert!(error.ends_with("pass a higher `RegexLimit`"), "{error}");
    plane(RegexLimit::RAISED).publish(model).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_named_exception_keeps_the_checks_that_the_program_has_chosen() {
    let mut invalid = build::static_cluster("slow", [ADDRESS]);
    invalid.connect_timeout = Some(build::duration(Duration::ZERO));
    let model = with(proxy("web"), &invalid);
    let exception = r#"with_ignored_field(FindingKind::Schema, "connect_timeout")"#;
    let all = || Checks::all(RegexLimit::RAISED);
    let with_another = |checks: Checks| checks.with_ignored_field(FindingKind::Schema, "name");
    for (checks, way_out) in [
        (all(), format!("Checks::all(regex_limit).{exception})`")),
        (with_another(all()), format!("also call `{exception}`")),
        (
            with_another(Checks::default()),
            format!("also call `{exception}`"),
        ),
    ] {
        let plane = registered(builder().with_checks(checks));
        let error = plane.publish(model.clone()).await.unwrap_err();
        assert!(error.to_string().contains(&way_out), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_all_checks_deny_a_large_regex_and_a_first_missing_resource() {
    let route = build::prefix_route("/", "web").with_path_regex("/u/[a-zA-Z0-9_-]{1,32}");
    let large = build::virtual_host("shop", ["*"], [route]);
    for model in [gateway([large]), gateway([host("shop", &["wbe"])])] {
        registered(builder()).publish(model.clone()).await.unwrap();
        let strict = registered(builder().with_all_checks(RegexLimit::ENVOY_DEFAULT));
        assert!(strict.publish(model).await.is_err());
    }
}

/// The store omits all secrets, and each resource with an inline one.
#[cfg(feature = "store")]
#[test]
fn a_restart_with_a_store_does_not_deny_an_earlier_gap() {
    use portolan::steering::{DiskStore, Steering};
    use portolan::types::envoy::config::core::v3::DataSource;
    use portolan::types::envoy::config::core::v3::data_source::Specifier;
    use portolan::types::envoy::extensions::transport_sockets::tls::v3::TlsSessionTicketKeys;
    use portolan::types::envoy::extensions::transport_sockets::tls::v3::downstream_tls_context::SessionTicketKeysType;

    let model = |secret: &str, has_inline_key: bool| {
        let mut tls = build::downstream_tls(secret);
        if has_inline_key {
            let key = Specifier::InlineString("k".repeat(80));
            let key = DataSource {
                specifier: Some(key),
                ..DataSource::default()
            };
            let keys = TlsSessionTicketKeys { keys: vec![key] };
            tls.session_ticket_keys_type = Some(SessionTicketKeysType::SessionTicketKeys(keys));
        }
        let chain = build::http_filter_chain(&build::http_connection_manager("routes"));
        let listener = build::listener("https", ADDRESS, [chain.with_tls(&tls)]);
        let routes = build::route_configuration("routes", [host("shop", &["web"])]);
        vec![listener.to_resource(), routes.to_resource(), cluster("web")]
    };
    for has_inline_key in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        for _start in 0..2 {
            let store = DiskStore::open(directory.path().join("state.db")).unwrap();
            let store = store.with_write_wait(Duration::from_mins(1));
            // Dropping the runtime finishes all writes.
            tokio::runtime::Runtime::new().unwrap().block_on(async {
                let steering = Steering::builder().with_disk(store);
                let plane = registered(builder().with_steering(steering));
                plane
                    .publish(model("unissued", has_inline_key))
                    .await
                    .unwrap();
                plane
                    .publish(model("typo", has_inline_key))
                    .await
                    .unwrap_err();
            });
        }
    }
}
