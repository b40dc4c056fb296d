//! The ranges of the builders must fit each listener that applies them.

#![expect(clippy::unwrap_used, reason = "fixtures fail by panicking")]

use portolan_consistency::{Checks, FindingKind};
use portolan_core::Resource;
use portolan_core::well_known::EXTENSION_CONFIG;
use portolan_resources::build::all_setters::*;
use portolan_resources::{TypedResource as _, build};
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::{ExtensionConfigSource, TypedExtensionConfig};
use portolan_types::envoy::config::listener::v3::{Filter, Listener, filter};
use portolan_types::envoy::config::rbac::v3::principal::Identifier;
use portolan_types::envoy::config::rbac::v3::rbac::Action;
use portolan_types::envoy::config::rbac::v3::{Policy, Principal};
use portolan_types::envoy::extensions::filters::http::rbac::v3::{Rbac, RbacPerRoute};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::http_filter::ConfigType;
use prost::Message as _;

use super::access::{ERROR, severity};
use super::parts::{assert_found, assert_silent};
use crate::world::snapshot;

fn remote() -> Principal {
    build::remote_range([10, 0, 0, 0].into(), 8)
}

fn forwarded() -> Principal {
    build::forwarded_range([10, 0, 0, 0].into(), 8)
}

fn policies(range: Principal) -> [(&'static str, Policy); 1] {
    [("range", build::rbac_policy([range]))]
}

fn rules(action: Action, range: Principal) -> Rbac {
    let mut filter = build::rbac(policies(range));
    filter.rules.get_or_insert_default().set_action(action);
    filter
}

fn manager(filter: &Rbac) -> HttpConnectionManager {
    build::http_connection_manager("r").with_filter("rbac", filter)
}

fn listener(manager: &HttpConnectionManager) -> Listener {
    let chain = build::http_filter_chain(manager);
    build::listener("in", ([0, 0, 0, 0], 80).into(), [chain])
}

/// Without a load balancer, with 0 hops, with a hop, and with the PROXY protocol.
fn listeners(manager: &HttpConnectionManager) -> [Resource; 4] {
    let with_hops = |hops| listener(&manager.clone().with_trusted_hops(hops));
    let plain = listener(manager);
    let with_proxy_protocol = plain.clone().with_proxy_protocol();
    [plain, with_hops(0), with_hops(1), with_proxy_protocol]
        .map(|own| own.to_resource().build().unwrap())
}

fn overriding(filter: Rbac) -> Resource {
    let config = RbacPerRoute { rbac: Some(filter) };
    let route = build::direct_response("/", 200, "").with_filter_config("rbac", &config);
    let routes = build::route_configuration("r", [build::virtual_host("h", ["*"], [route])]);
    routes.to_resource().build().unwrap()
}

fn discovered(config: Any) -> (ExtensionConfigSource, Resource) {
    let source = ExtensionConfigSource {
        config_source: Some(build::ads()),
        type_urls: vec![config.type_url.clone()],
        ..ExtensionConfigSource::default()
    };
    let extension = TypedExtensionConfig {
        name: "rbac".to_owned(),
        typed_config: Some(config),
    };
    let resource = Resource::builder(EXTENSION_CONFIG, "rbac", extension.encode_to_vec());
    (source, resource.build().unwrap())
}

#[test]
fn a_remote_range_in_a_filter_fits_each_listener() {
    for action in [Action::Allow, Action::Deny] {
        for listener in listeners(&manager(&rules(action, remote()))) {
            assert_silent([listener]);
        }
    }
}

#[test]
fn a_range_in_an_override_must_fit_its_listener() {
    for action in [Action::Allow, Action::Deny] {
        for (range, expected) in [
            (remote(), [None, None, ERROR, ERROR]),
            (forwarded(), [ERROR, None, None, None]),
        ] {
            let routes = overriding(rules(action, range));
            let found = listeners(&manager(&build::rbac::<&str>([])))
                .map(|listener| severity([listener, routes.clone()]));
            assert_eq!(found, expected, "{action:?}");
        }
    }
}

#[test]
fn a_handwritten_ban_of_either_address_fits_each_listener() {
    let Some(Identifier::AndIds(both)) = remote().identifier else {
        panic!("a remote_range is a pair");
    };
    let either = Principal {
        identifier: Some(Identifier::OrIds(both)),
    };
    let ban = rules(Action::Deny, either);
    let routes = overriding(ban.clone());
    for listener in listeners(&manager(&ban)) {
        assert_eq!(severity([listener, routes.clone()]), None);
    }
}

#[test]
fn a_range_in_a_discovered_filter_must_fit_its_listener() {
    for (action, range, expected) in [
        (Action::Allow, remote(), [None, None, ERROR, ERROR]),
        (Action::Deny, remote(), [ERROR, None, ERROR, ERROR]),
        (Action::Log, remote(), [None; 4]),
        (Action::Deny, forwarded(), [ERROR, None, None, None]),
    ] {
        let (source, config) = discovered(Any::pack(&rules(action, range)));
        let mut manager = manager(&Rbac::default());
        manager.http_filters[0].config_type = Some(ConfigType::ConfigDiscovery(source));
        let found = listeners(&manager).map(|listener| severity([listener, config.clone()]));
        assert_eq!(found, expected, "{action:?}");
    }
}

#[test]
fn a_listener_without_the_filter_does_not_apply_an_override() {
    let [.., with_proxy_protocol] = listeners(&manager(&build::rbac::<&str>([])));
    let other = build::http_listener("other", ([0, 0, 0, 0], 81).into(), "r");
    let routes = overriding(rules(Action::Allow, forwarded()));
    assert_silent([
        with_proxy_protocol,
        other.to_resource().build().unwrap(),
        routes,
    ]);
}

#[test]
fn a_chain_that_is_added_after_the_proxy_protocol_is_denied() {
    let with_chain = |chain| {
        let mut late = build::listener("in", ([0, 0, 0, 0], 80).into(), []).with_proxy_protocol();
        late.filter_chains.push(chain);
        late.to_resource().build().unwrap()
    };
    let http = manager(&rules(Action::Allow, remote()));
    assert_found(
        [with_chain(build::http_filter_chain(&http))],
        "matches the load balancer instead of the client",
    );
    let with_hops = build::http_filter_chain(&http.with_trusted_hops(0));
    assert_silent([with_chain(with_hops)]);

    let tcp = build::network_rbac("in", policies(remote()));
    let Some(filter::ConfigType::TypedConfig(config)) = tcp.config_type.clone() else {
        panic!("{tcp:?}");
    };
    assert_eq!(severity([with_chain(build::filter_chain([tcp]))]), ERROR);
    let (source, config) = discovered(config);
    let from_ecds = build::filter_chain([Filter {
        name: "rbac".to_owned(),
        config_type: Some(filter::ConfigType::ConfigDiscovery(source)),
    }]);
    assert_eq!(severity([with_chain(from_ecds), config]), ERROR);
}

#[test]
fn use_remote_address_false_needs_a_forwarded_range() {
    for (range, expected) in [(remote(), ERROR), (forwarded(), None)] {
        let mut manager = manager(&rules(Action::Allow, range));
        manager.use_remote_address = Some(false);
        let listener = listener(&manager).to_resource().build().unwrap();
        assert_eq!(severity([listener]), expected);
    }
}

#[test]
fn a_denial_names_the_call_that_fits_before_any_exception() {
    let [plain, _, with_hop, _] = listeners(&manager(&build::rbac::<&str>([])));
    for (listener, range, call) in [
        (with_hop, remote(), "call build::forwarded_range"),
        (plain, forwarded(), "call with_trusted_hops"),
    ] {
        let resources = snapshot([listener, overriding(rules(Action::Deny, range))]);
        let report = Checks::default().check(&resources);
        let mut findings = report.findings().iter();
        let finding = findings.find(|own| own.kind() == FindingKind::NoEffect);
        let advice = report.way_out(finding.unwrap()).unwrap();
        assert!(advice.starts_with(call), "{advice}");
        assert!(advice.contains("only if any client may pass"), "{advice}");
    }
}
