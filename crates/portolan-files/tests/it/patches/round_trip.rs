//! An empty patch keeps the bytes of a message, and a patch with all its fields turns the default into it.

use std::fmt::Debug;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_files::{FieldsExt, Reader, json, to_json, to_yaml};
use portolan_resources::build;
use portolan_resources::build::all_setters::*;
use portolan_types::Any;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::config::route::v3::{Route, RouteConfiguration};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use proptest::collection::vec;
use proptest::prelude::{ProptestConfig, Strategy, any, proptest};
use prost::{Message, Name};
use serde_json::Value;

const ADDRESS: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 80);

/// Selects a setter, and has its arguments.
#[derive(Clone, Debug)]
struct Call {
    setter: u8,
    text: String,
    number: u32,
}

impl Call {
    fn time(&self) -> Duration {
        Duration::from_millis(self.number.into())
    }
}

fn calls() -> impl Strategy<Value = Vec<Call>> {
    let text = "[a-c]{0,2}|null|on|010|1\\.5|[ -~é\n]{0,8}";
    let call = (any::<u8>(), text, any::<u32>(), 0..32_u32);
    let call = call.prop_map(|(setter, text, number, shift)| Call {
        setter,
        text,
        number: number >> shift,
    });
    vec(call, 0..8)
}

fn cluster(calls: &[Call]) -> Cluster {
    let mut cluster = build::eds_cluster("web");
    for call in calls {
        let text = &call.text;
        cluster = match call.setter % 12 {
            0 => build::strict_dns_cluster(text, text, 80),
            1 => build::aggregate_cluster(text, [text]),
            2 => build::static_cluster(text, [ADDRESS]),
            3 => cluster.with_keepalive(call.time(), call.time()),
            4 => cluster.with_tls(
                &build::upstream_tls(text, "ca")
                    .with_tls_1_3()
                    .with_alpn([text]),
            ),
            5 => cluster.with_tls(&build::grpc_upstream_tls(text, "provider")),
            6 => {
                cluster.with_health_check(build::http_health_check(text).with_interval(call.time()))
            }
            7 => cluster.with_outlier_detection(build::outlier_detection(call.number)),
            8 => cluster.with_max_requests(call.number),
            9 => cluster.with_locality_weights().with_load_reports(),
            10 => cluster.with_http2().with_edge_settings(),
            _ => cluster.with_maglev(),
        };
    }
    cluster
}

fn route(calls: &[Call]) -> Route {
    let mut route = build::prefix_route("/", "web");
    for call in calls {
        let text = &call.text;
        route = match call.setter % 12 {
            0 => build::weighted_route(text, [(text, call.number)]),
            1 => build::direct_response(text, 200, text.clone()),
            2 => build::https_redirect(text),
            3 => route.with_timeout(call.time()),
            4 => route.with_retries(build::retry_policy(text, call.number).with_other_host()),
            5 => route.with_path_regex(text).with_header(text, text),
            6 => route.with_host_rewrite(text).with_websockets(),
            7 => route.with_filter_config(text, &build::cors_policy([text])),
            8 => route.with_filter_config(text, &build::cors()),
            9 => route.without_filter(text),
            10 => route.with_rate_limit([build::limit_by_value(text, text)]),
            _ => route.with_query(text, text).with_address_affinity(),
        };
    }
    route
}

fn routes(calls: &[Call]) -> RouteConfiguration {
    build::route_configuration(
        "routes",
        [build::virtual_host("all", ["*"], [route(calls)])],
    )
}

fn manager(calls: &[Call]) -> HttpConnectionManager {
    let mut manager = build::http_connection_manager("routes");
    for call in calls {
        let text = &call.text;
        let policy = || build::rbac_policy([build::authenticated(text)]).with_path_prefixes([text]);
        let provider = || build::jwt_provider(text, text, text).with_audiences([text]);
        manager = match call.setter % 10 {
            0 => manager.with_inline_routes(routes(calls)),
            1 => manager.with_filter(
                text,
                &build::rbac([(text.as_str(), policy()), ("b", policy())]),
            ),
            2 => manager.with_filter(text, &build::jwt_authentication(provider())),
            3 => manager.with_filter(text, &build::local_rate_limit(call.number, call.time())),
            4 => manager.with_filter(text, &build::global_rate_limit(text, text)),
            5 => manager.with_filter(text, &build::gzip()),
            6 => manager.with_access_log(
                &build::file_access_log(text)
                    .with_json_format([(text, build::Format::trusted(text))]),
            ),
            7 => manager.with_trusted_hops(call.number),
            8 => manager.without_host_port(),
            _ => manager.with_edge_settings(),
        };
    }
    manager
}

fn listener(calls: &[Call]) -> Listener {
    let tls = build::downstream_tls("own").with_client_ca("ca");
    let http = build::http_filter_chain(&manager(calls)).with_tls(&tls);
    let split = calls.iter().map(|call| (&call.text, call.number));
    let tcp = build::filter_chain([build::weighted_tcp_proxy("tcp", split)]);
    build::listener("ingress", ADDRESS, [http.with_server_names(["a"]), tcp])
}

fn fields_of<M: Message + Name>(message: &M) -> Value {
    serde_json::from_str(&to_json(message).unwrap()).unwrap()
}

fn assert_empty_patches_keep<M: FieldsExt + Clone + Debug + PartialEq>(message: &M) {
    assert_eq!(&message.clone().with_fields(json!({})).unwrap(), message);
    assert_eq!(&message.clone().with_yaml("# nothing").unwrap(), message);
    // Unlike the others, this patch passes through the merge.
    let only_type = json!({ "@type": M::type_url() });
    assert_eq!(&message.clone().with_fields(only_type).unwrap(), message);
}

fn assert_round_trip<M: FieldsExt + Clone + Debug + PartialEq>(message: &M) {
    assert_empty_patches_keep(message);
    let mut fields = fields_of(message);
    assert_eq!(&M::default().with_fields(fields.clone()).unwrap(), message);
    assert_eq!(
        &M::default().with_yaml(&fields.to_string()).unwrap(),
        message
    );

    fields["@type"] = M::type_url().into();
    let packed = Any::default().with_fields(fields).unwrap();
    assert_eq!(packed.value, message.encode_to_vec());
}

/// The reader orders the fields in an `Any` by number, so a patch has the same content there, and not always the same bytes.
fn assert_fixture_round_trip<M: FieldsExt + Clone + Debug + PartialEq>(body: &[u8]) {
    let read = M::decode(body).unwrap();
    assert_empty_patches_keep(&read);
    let patched = M::default().with_yaml(&to_yaml(&read).unwrap()).unwrap();
    assert_eq!(fields_of(&patched), fields_of(&read));
    assert_round_trip(&patched);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_patch_rebuilds_the_messages_of_the_builders(calls in calls()) {
        assert_round_trip(&cluster(&calls));
        assert_round_trip(&routes(&calls));
        assert_round_trip(&listener(&calls));
    }
}

#[test]
fn a_patch_rebuilds_the_resources_of_the_fixtures() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    for name in [
        "examples/resources/clusters.yaml",
        "examples/resources/listener.yaml",
        "examples/resources/routes.yaml",
        "deploy/compose/envoy.yaml",
        "deploy/compose/resources/listener.yaml",
        "deploy/compose/resources/routes.yaml",
        "tests/real/mistakes/gateway.yaml",
    ] {
        let text = fs::read_to_string(root.join(name)).unwrap();
        let text = text.replace("EXT.", "type.googleapis.com/envoy.extensions.");
        let content = Reader::new().read(name, text.as_bytes()).unwrap();
        assert!(!content.resources().is_empty(), "{name}");
        for (place, resource) in content.resources() {
            let url = resource.type_url();
            let body = resource.body();
            if *url == CLUSTER {
                assert_fixture_round_trip::<Cluster>(&body);
            } else if *url == ENDPOINT {
                assert_fixture_round_trip::<ClusterLoadAssignment>(&body);
            } else if *url == LISTENER {
                assert_fixture_round_trip::<Listener>(&body);
            } else {
                assert!(*url == ROUTE, "{place}: {url}");
                assert_fixture_round_trip::<RouteConfiguration>(&body);
            }
        }
    }
}
