//! An ignored setting is an error if it would refuse a client, and otherwise an advisory.

use std::sync::Arc;

use portolan_consistency::{Checker, Checks, FindingKind, Policy, Severity};
use portolan_core::Resource;
use portolan_core::well_known::{LISTENER, ROUTE};

use super::parts::*;
use crate::world::{resource, snapshot};

const RBAC: &str = "[@ext.filters.http.rbac.v3.RBAC] {}";
const OFFICE: &str = r#"policies { key: "p" value { permissions { any: true } principals { direct_remote_ip { address_prefix: "10.0.0.0" } } } }"#;
const EVERYONE: &str =
    r#"policies { key: "p" value { permissions { any: true } principals { any: true } } }"#;

pub(super) const ERROR: Option<Severity> = Some(Severity::Error);
pub(super) const ADVISORY: Option<Severity> = Some(Severity::Warning);

/// The severity of the only setting without effect, under the default checks.
#[track_caller]
pub(super) fn severity<const N: usize>(resources: [Resource; N]) -> Option<Severity> {
    let report = Checks::default().check(&snapshot(resources));
    let mut errors = Vec::from_iter(report.findings());
    errors.retain(|finding| finding.kind() == FindingKind::NoEffect);
    match (&errors[..], report.advisories()) {
        ([], []) => None,
        ([], [advisory]) => Some(advisory.severity()),
        ([error], []) if error.policy() == Policy::Deny => Some(error.severity()),
        other => panic!("{other:#?}"),
    }
}

fn rbac_override(fields: &str) -> String {
    format!("[@ext.filters.http.rbac.v3.RBACPerRoute] {{ rbac {{ {fields} }} }}")
}

#[test]
fn an_override_without_its_filter_is_an_error_if_it_restricts() {
    let office = rbac_override(&format!("rules {{ {OFFICE} }}"));
    let of_type =
        |message: &str, fields: &str| format!("[@ext.filters.http.{message}] {{ {fields} }}");
    for (config, expected) in [
        (office.clone(), ERROR),
        (rbac_override("rules {}"), ERROR),
        (rbac_override("matcher {}"), ERROR),
        (
            rbac_override(&format!("rules {{ action: DENY {OFFICE} }}")),
            ERROR,
        ),
        (requirement("staff"), ERROR),
        (
            of_type("ext_authz.v3.ExtAuthzPerRoute", "check_settings {}"),
            ERROR,
        ),
        (
            of_type(
                "basic_auth.v3.BasicAuthPerRoute",
                r#"users { filename: "u" }"#,
            ),
            ERROR,
        ),
        (
            of_type(
                "api_key_auth.v3.ApiKeyAuthPerRoute",
                r#"allowed_clients: "a""#,
            ),
            ERROR,
        ),
        (wrapped(&format!("config {{ {office} }}")), ERROR),
        (
            wrapped(&format!("is_optional: true config {{ {office} }}")),
            None,
        ),
        (
            wrapped(&format!("disabled: true config {{ {office} }}")),
            ADVISORY,
        ),
        (of_type("rbac.v3.RBACPerRoute", ""), ADVISORY),
        (
            rbac_override(&format!("shadow_rules {{ {OFFICE} }}")),
            ADVISORY,
        ),
        (
            rbac_override(&format!("rules {{ action: LOG {OFFICE} }}")),
            ADVISORY,
        ),
        (rbac_override("rules { action: DENY }"), ADVISORY),
        (rbac_override(&format!("rules {{ {EVERYONE} }}")), ADVISORY),
        (CORS_POLICY.to_owned(), ADVISORY),
    ] {
        let resources = [
            listener(&filter("rbac", RBAC)),
            overriding("rbca", &config),
            web(""),
        ];
        assert_eq!(severity(resources), expected, "{config}");
    }
    let under_other_filter = [
        listener(&filter("cors", CORS)),
        overriding("cors", &office),
        web(""),
    ];
    assert_eq!(severity(under_other_filter), ERROR);
}

#[test]
fn an_override_without_its_filter_is_an_advisory_where_all_routes_redirect() {
    let office = entry("guard", &rbac_override(&format!("rules {{ {OFFICE} }}")));
    let redirect = "redirect { https_redirect: true }";
    for (of_host, expected) in [
        (route(&format!("{redirect} {office}")), ADVISORY),
        (format!("{} {office}", route(redirect)), ADVISORY),
        (format!("{} {office}", route(TO_WEB)), ERROR),
    ] {
        let routes = resource(&ROUTE, "r", &host("*", &of_host));
        assert_eq!(
            severity([listener(""), routes, web("")]),
            expected,
            "{of_host}"
        );
    }
}

#[test]
fn a_misspelt_access_override_is_an_error_although_its_clusters_are_unknown() {
    let office = entry("rbca", &rbac_override(&format!("rules {{ {OFFICE} }}")));
    let by_header = route(r#"route { cluster_header: "x-cluster" }"#);
    for of_host in ["matcher {}", &by_header] {
        let routes = || resource(&ROUTE, "r", &host("*", &format!("{of_host} {office}")));
        assert_eq!(severity([listener(&filter("rbac", RBAC)), routes()]), ERROR);
        assert_eq!(severity([listener(""), routes()]), None);
    }
}

#[test]
fn a_misspelt_switch_is_an_error_if_an_access_filter_stays_off() {
    for (config, is_disabled, expected) in [
        (RBAC, true, ERROR),
        (RBAC, false, ADVISORY),
        (CORS, true, ADVISORY),
    ] {
        let filter = format!(
            r#"http_filters {{ name: "guard" disabled: {is_disabled} typed_config {{ {config} }} }}"#
        );
        let resources = [
            listener(&filter),
            overriding("guards", &wrapped("config {}")),
            web(""),
        ];
        assert_eq!(severity(resources), expected, "{filter}");
    }
}

#[test]
fn the_error_follows_the_listeners_filter_and_has_a_way_out() {
    let routes = overriding("rbac", &rbac_override("rules {}"));
    let with_filter = |name| snapshot([listener(&filter(name, RBAC)), routes.clone(), web("")]);
    let mut checker = Checker::new(Arc::new(Checks::default()));
    for (name, is_denied) in [("rbac", false), ("renamed", true), ("rbac", false)] {
        assert_eq!(
            checker.check(&with_filter(name)).is_denied(),
            is_denied,
            "{name}"
        );
    }
    let report = checker.check(&with_filter("renamed"));
    let way_out = report.way_out(&report.findings()[0]).unwrap();
    assert!(
        way_out.contains(r#"with_ignored_field(FindingKind::NoEffect, "typed_per_filter_config")"#),
        "{way_out}"
    );
    let checks =
        Checks::default().with_ignored_field(FindingKind::NoEffect, "typed_per_filter_config");
    assert!(checks.check(&with_filter("renamed")).is_clean());
}

#[test]
fn a_required_certificate_without_a_ca_is_an_error_unless_untrusted_ones_are_accepted() {
    for (validation, expected) in [
        ("", ERROR),
        (
            "validation_context { max_verify_depth { value: 1 } }",
            ERROR,
        ),
        (
            "validation_context { trust_chain_verification: ACCEPT_UNTRUSTED }",
            ADVISORY,
        ),
        (
            r#"validation_context { trusted_ca { filename: "ca" } }"#,
            None,
        ),
    ] {
        let tls = format!(
            "[@ext.transport_sockets.tls.v3.DownstreamTlsContext] {{
                require_client_certificate {{ value: true }} common_tls_context {{ {validation} }} }}"
        );
        let chain = format!(
            "filter_chains {{ transport_socket {} }}",
            named("tls", &tls)
        );
        assert_eq!(
            severity([resource(&LISTENER, "in", &chain)]),
            expected,
            "{validation}"
        );
    }
}

#[test]
fn peer_names_that_a_grpc_server_ignores_are_an_error() {
    let tls = r#"[@ext.transport_sockets.tls.v3.DownstreamTlsContext] { common_tls_context {
        tls_certificate_provider_instance { instance_name: "mesh" }
        validation_context {
            ca_certificate_provider_instance { instance_name: "mesh" }
            match_typed_subject_alt_names { san_type: URI matcher { exact: "spiffe://a/cart" } } } } }"#;
    let socket = format!(
        "transport_socket {}",
        named("envoy.transport_sockets.tls", tls)
    );
    let address = r#"address { socket_address { address: "0.0.0.0" port_value: 80 } }"#;
    assert_eq!(
        severity([
            server("", &socket, address),
            routes("non_forwarding_action {}")
        ]),
        ERROR
    );
}

#[test]
fn a_network_access_rule_is_an_error_only_on_quic() {
    let rbac =
        |fields: &str| format!("[@ext.filters.network.rbac.v3.RBAC] {{ {fields} {{ {OFFICE} }} }}");
    for (protocol, config, expected) in [
        ("UDP", rbac("rules"), ERROR),
        (
            "UDP",
            "[@ext.filters.network.ext_authz.v3.ExtAuthz] {}".to_owned(),
            ERROR,
        ),
        ("UDP", rbac("shadow_rules"), ADVISORY),
        ("TCP", rbac("rules"), None),
    ] {
        for chain in ["filter_chains", "default_filter_chain"] {
            let fields = format!(
                "address {{ socket_address {{ protocol: {protocol} }} }} udp_listener_config {{ quic_options {{}} }}
                {chain} {{ filters {} }}",
                named("rule", &config)
            );
            assert_eq!(
                severity([resource(&LISTENER, "in", &fields)]),
                expected,
                "{fields}"
            );
        }
    }
}

#[test]
fn an_unmatched_rbac_condition_is_an_error_if_it_would_refuse() {
    let path = |prefix: &str| format!("url_path {{ path {{ prefix: {prefix:?} }} }}");
    let negated = format!("not_rule {{ {} }}", path("admin"));
    let exact = r#"url_path { path { exact: "/admin" } }"#;
    let test = |matcher: &str| format!("url_path {{ path {{ {matcher} }} }}");
    let in_any_case = test(r#"prefix: "/admin?" ignore_case: true"#);
    let in_any_case = format!("{exact} }} permissions {{ {in_any_case}");
    let beside = |first: &str, second| format!("{first} }} permissions {{ {}", path(second));
    let set = |kind| {
        format!(
            "{kind} {{ rules {{ {exact} }} rules {{ {} }} }}",
            path("/admin?")
        )
    };
    for (field, action, permission, expected) in [
        ("rules", "DENY", beside(exact, "/admin?"), ADVISORY),
        ("rules", "DENY", beside(&path("/a%20b"), "/a b"), ADVISORY),
        (
            "rules",
            "DENY",
            beside(&path("/admin"), "/admin/*"),
            ADVISORY,
        ),
        ("rules", "DENY", set("or_rules"), ADVISORY),
        ("rules", "DENY", in_any_case, ERROR),
        ("rules", "DENY", test(r#"suffix: "?debug""#), ERROR),
        ("rules", "DENY", test(r#"contains: "?debug""#), ERROR),
        ("rules", "DENY", set("and_rules"), ERROR),
        ("rules", "DENY", beside(exact, "/admin/*"), ERROR),
        ("rules", "DENY", beside(&path("/admin/"), "/admin?"), ERROR),
        ("rules", "DENY", path("admin"), ERROR),
        ("rules", "DENY", path("/admin/*"), ERROR),
        ("rules", "ALLOW", negated.clone(), ERROR),
        ("rules", "DENY", negated, ADVISORY),
        ("rules", "ALLOW", path("admin"), ADVISORY),
        ("rules", "DENY", path("/logs-*"), ADVISORY),
        ("shadow_rules", "DENY", path("admin"), ADVISORY),
    ] {
        let policy = format!(
            r#"policies {{ key: "p" value {{ permissions {{ {permission} }} principals {{ any: true }} }} }}"#
        );
        let config = format!(
            "[@ext.filters.http.rbac.v3.RBAC] {{ {field} {{ action: {action} {policy} }} }}"
        );
        assert_eq!(
            severity([listener(&filter("rbac", &config))]),
            expected,
            "{config}"
        );
    }
}

#[test]
fn an_unmatched_jwt_rule_is_an_error_if_its_paths_need_no_other_token() {
    let rule = |prefix: &str, requirement: &str| {
        format!("rules {{ match {{ prefix: {prefix:?} }} requires {{ {requirement} }} }}")
    };
    let token = r#"provider_name: "p""#;
    for (rules, expected) in [
        (rule("admin", token), ERROR),
        (rule("admin", token) + &rule("/", "allow_missing {}"), ERROR),
        (rule("admin", token) + &rule("/", token), ADVISORY),
        (rule("public", "allow_missing {}"), ADVISORY),
        (String::new(), ADVISORY),
    ] {
        assert_eq!(severity([listener(&jwt(&rules))]), expected, "{rules}");
    }
}
