//! Values that the schema allows and Envoy does not. The `verdicts` gate confirms them with a real Envoy.

use portolan_consistency::schema::{RegexLimit, Validator};
use portolan_consistency::{Checks, FindingKind, Policy, Severity};
use portolan_core::Resource;
use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE, SECRET};
use portolan_resources::{TypedResource as _, build};
use portolan_types::prost_types::Struct;
use portolan_types::prost_types::value::Kind;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use crate::world::{resource, snapshot};

fn errors(resource: &Resource) -> Vec<String> {
    let found = Validator::new().validate(resource.type_url().as_str(), &resource.body());
    found.iter().map(ToString::to_string).collect()
}

/// The warnings of checks that would deny everything that they may.
fn warnings(resource: &Resource) -> Vec<String> {
    let checks = Checks::strict()
        .with_schema(Validator::new())
        .with_policy(FindingKind::Missing, Policy::Ignore)
        .with_policy(FindingKind::Unreferenced, Policy::Ignore)
        .with_policy(FindingKind::Structure, Policy::Deny);
    let report = checks.check(&snapshot([resource.clone()]));
    assert!(!report.is_denied(), "{report}");
    assert!(
        report
            .findings()
            .iter()
            .all(|it| it.severity() == Severity::Warning)
    );
    report.findings().iter().map(ToString::to_string).collect()
}

#[track_caller]
fn assert_one(found: &[String], part: &str) {
    assert!(
        found.len() == 1 && found[0].contains(part),
        "{part}: {found:?}"
    );
}

#[track_caller]
fn assert_valid(resource: &Resource) {
    assert_eq!(warnings(resource), [""; 0]);
}

fn table(routes: &str, rest: &str) -> Resource {
    let text = format!(r#"virtual_hosts {{ name: "v" domains: "*" {routes} }} {rest}"#);
    resource(&ROUTE, "r", &text)
}

fn route(fields: &str) -> Resource {
    table(
        &format!(r#"routes {{ match {{ prefix: "/" }} route {{ cluster: "c" }} {fields} }}"#),
        "",
    )
}

fn manager(fields: &str) -> Resource {
    let router =
        r#"http_filters { name: "r" typed_config { [@ext.filters.http.router.v3.Router] {} } }"#;
    let text = format!(
        r#"address {{ socket_address {{ address: "::" port_value: 80 }} }} filter_chains {{ filters {{ name: "h"
           typed_config {{ [@HCM] {{ stat_prefix: "h" route_config {{}} {fields} {router} }} }} }} }}"#
    );
    resource(&LISTENER, "l", &text)
}

fn filter(config: &str) -> Resource {
    manager(&format!(
        r#"http_filters {{ name: "f" typed_config {{ {config} }} }}"#
    ))
}

const LARGE: &str =
    r#"routes { match { safe_regex { regex: "/u/[a-zA-Z0-9_-]{1,32}" } } route { cluster: "c" } }"#;

#[test]
fn a_large_regex_is_an_error_only_with_a_stated_limit() {
    let large = table(LARGE, "");
    assert_eq!(errors(&large), [""; 0]);
    assert_one(&warnings(&large), "unless its bootstrap raises the limit");
    let with = |limit| {
        Validator::new()
            .with_regex_limit(limit)
            .validate(ROUTE.as_str(), &large.body())
    };
    assert_eq!(with(RegexLimit::RAISED), []);
    let found = with(RegexLimit::ENVOY_DEFAULT);
    assert_eq!(
        found[0].path(),
        "virtual_hosts[0].routes[0].match.safe_regex.regex"
    );
    assert!(found[0].says().ends_with("the limit is 100"));
}

#[test]
fn a_regex_that_only_some_versions_reject_gets_a_warning() {
    for (regex, cause) in [
        ("[^/]{1,20}", "older Envoys"),
        (r"\\x{100}", "single bytes"),
    ] {
        let table = table(&LARGE.replace("[a-zA-Z0-9_-]{1,32}", regex), "");
        assert_one(&warnings(&table), cause);
        let validator = Validator::new().with_regex_limit(RegexLimit::ENVOY_DEFAULT);
        assert_eq!(validator.validate(ROUTE.as_str(), &table.body()), []);
    }
}

#[test]
fn many_warnings_hide_no_error() {
    let routes = LARGE.repeat(30) + &LARGE.replace("/u/", "(");
    let checks = Checks::strict().with_schema(Validator::new());
    let checks = checks.with_policy(FindingKind::Missing, Policy::Ignore);
    assert!(checks.check(&snapshot([table(&routes, "")])).is_denied());
}

#[test]
fn a_server_name_has_no_nul_and_a_protocol_has_at_most_255_bytes() {
    use portolan_resources::build::all_setters::*;

    let cluster = |server_name: &str, protocol: &str| {
        let tls = build::upstream_tls(server_name, "ca").with_alpn([protocol]);
        let cluster = build::eds_cluster("c").with_tls(&tls);
        errors(&cluster.to_resource().build().unwrap())
    };
    let longest = "a".repeat(255);
    assert_eq!(
        cluster("a.example", &format!("{longest},{longest}")),
        [""; 0]
    );
    assert_one(&cluster("a\0b", "h2"), "sni: must not contain NUL");
    assert_one(
        &cluster("a.example", &format!("{longest}a")),
        "alpn_protocols[0]: must have at most 255",
    );
}

#[test]
fn a_line_break_in_a_cors_policy_gets_a_warning() {
    let of_filter = |fields: &str| {
        route(&format!(
            r#"typed_per_filter_config {{ key: "cors" value {{ [@ext.filters.http.cors.v3.CorsPolicy] {{ {fields} }} }} }}"#
        ))
    };
    for field in [
        "allow_methods",
        "allow_headers",
        "expose_headers",
        "max_age",
    ] {
        assert_valid(&of_filter(&format!(r#"{field}: "1""#)));
        for character in [r"\r", r"\n", r"\0"] {
            let fields = format!(r#"{field}: "1{character}x-added: 1""#);
            let expected = format!(r#"{field} (virtual host "v"): has a CR, LF or NUL"#);
            assert_one(&warnings(&of_filter(&fields)), &expected);
            let of_host = table(&format!("cors {{ {fields} }}"), "");
            assert_one(&warnings(&of_host), &expected);
        }
    }
}

#[test]
fn header_values_are_format_strings() {
    let header = |value: &str| {
        route(&format!(
            r#"request_headers_to_add {{ header {{ key: "a" value: {value:?} }} }}"#
        ))
    };
    for valid in [
        "100%%",
        "%REQ(a?b):3%-%PROTOCOL%",
        "%START_TIME(%s.%3f)%",
        "%CEL(f(a))%",
        "%BYTES_SENT%",
    ] {
        assert_valid(&header(valid));
    }
    for (invalid, cause) in [
        (
            "100%",
            "starts no command such as %REQ(x-user)%, at character 4",
        ),
        ("caf%C3%A9", "at character 4"),
        ("%req(a)%", "at character 1"),
        ("%REQ(a)", "at character 1"),
        ("%REQ%", "without its parameters"),
        ("%PROTOCOL(a)%", "takes no parameters"),
        ("%HOSTNAEM%", "did you mean HOSTNAME?"),
    ] {
        assert_one(&errors(&header(invalid)), cause);
    }
    assert_one(
        &warnings(&header("%OF_A_NEWER_ENVOY%")),
        "Envoy 1.40 rejects",
    );
}

#[test]
fn log_formats_are_checked_unless_an_extension_can_have_the_command() {
    let format = |text: &str| {
        manager(&format!(
            "local_reply_config {{ body_format {{ {text} }} }}"
        ))
    };
    let nested = r#"json_format { fields { key: "a" value { list_value { values { string_value: "1%" } } } } }"#;
    assert_one(&errors(&format(nested)), r#"json_format["a"]: has a %"#);
    let typo = r#"text_format_source { inline_string: "%HOSTNAEM%" }"#;
    assert_one(&errors(&format(typo)), "did you mean");
    let extension = r#"formatters { name: "f" typed_config { [@ext.formatter.cel.v3.Cel] {} } }"#;
    assert_valid(&format(&format!("{typo} {extension}")));
}

#[test]
fn durations_have_the_range_of_envoy() {
    let timeout = |text: &str| {
        table(
            &format!(
                r#"routes {{ match {{ prefix: "/" }} route {{ cluster: "c" timeout {{ {text} }} }} }}"#
            ),
            "",
        )
    };
    assert_valid(&timeout("seconds: 9223372035"));
    assert_one(
        &errors(&timeout("seconds: 9223372036")),
        "route.timeout: must be at most",
    );
    assert_one(&errors(&timeout("nanos: -1")), "must not be negative");
    let with_rule = resource(&CLUSTER, "c", "connect_timeout { seconds: 315576000000 }");
    assert_one(&errors(&with_rule), "connect_timeout: must be at most");
}

#[test]
fn a_token_bucket_fills_at_most_each_50_ms() {
    let limit = |tokens, ms| {
        filter(&format!(
            r#"[@ext.filters.http.local_ratelimit.v3.LocalRateLimit] {{ stat_prefix: "l"
               token_bucket {{ max_tokens: {tokens} fill_interval {{ nanos: {ms}000000 }} }} }}"#
        ))
    };
    assert_one(&errors(&limit(1, 49)), "at least 50ms");
    assert_valid(&limit(1, 50));
    assert_valid(&limit(0, 10));
}

#[test]
fn a_range_needs_an_ip_address() {
    let range = |prefix| {
        manager(&format!(
            r#"internal_address_config {{ cidr_ranges {{ address_prefix: "{prefix}" }} }}"#
        ))
    };
    assert_valid(&range("10.0.0.0"));
    assert_one(&errors(&range("10.0.0.0/8")), "must be an IP address");
}

#[test]
fn a_direct_response_has_the_limit_of_its_route_configuration() {
    let body = |len, rest| {
        let body = format!(r#"body {{ inline_string: "{}" }}"#, "a".repeat(len));
        table(
            &format!(
                r#"routes {{ match {{ prefix: "/" }} direct_response {{ status: 200 {body} }} }}"#
            ),
            rest,
        )
    };
    assert_valid(&body(4096, ""));
    assert_valid(&body(4097, "max_direct_response_body_size_bytes {}"));
    assert_valid(&body(
        4097,
        "max_direct_response_body_size_bytes { value: 5000 }",
    ));
    assert_one(
        &errors(&body(4097, "")),
        "virtual_hosts[0].routes[0].direct_response.body",
    );
}

#[test]
fn map_entries_count_for_the_depth() {
    let nested = |depth: usize| {
        let wrap = |inner, _| Struct {
            fields: [("k".to_owned(), Kind::StructValue(inner).into())].into(),
        };
        let mut cluster = build::static_cluster("c", []);
        let metadata = &mut cluster.metadata.get_or_insert_default().filter_metadata;
        metadata.insert("k".to_owned(), (0..depth).fold(Struct::default(), wrap));
        cluster.to_resource().build().unwrap()
    };
    assert_valid(&nested(32));
    assert_one(&errors(&nested(33)), "more than 100 messages deep");
}

#[test]
fn an_extension_needs_a_configuration_of_its_kind() {
    let network = r#"[@ext.filters.network.rbac.v3.RBAC] { stat_prefix: "r" }"#;
    assert_one(&errors(&filter(network)), "must configure an HTTP filter");
    let (own, for_routes) = (
        "[@ext.filters.http.rbac.v3.RBAC] { rules {} }",
        "[@ext.filters.http.rbac.v3.RBACPerRoute] { rbac {} }",
    );
    assert_valid(&filter(own));
    assert_one(&errors(&filter(for_routes)), "the filter needs RBAC");
    let per_route = |config: &str| {
        route(&format!(
            r#"typed_per_filter_config {{ key: "f" value {{ {config} }} }}"#
        ))
    };
    assert_valid(&per_route(for_routes));
    assert_one(&errors(&per_route(own)), "a route needs RBACPerRoute");
    assert_one(&errors(&per_route(network)), "belongs to no HTTP filter");
    let wrapped = |flag| {
        per_route(&format!(
            "[type.googleapis.com/envoy.config.route.v3.FilterConfig] {{ config {{ {network} }} {flag} }}"
        ))
    };
    assert_valid(&wrapped("is_optional: true"));
    assert_eq!(errors(&wrapped("")).len(), 1);
}

#[test]
fn a_jwt_rule_needs_a_known_provider() {
    let jwt = |name| {
        filter(&format!(
            r#"[@ext.filters.http.jwt_authn.v3.JwtAuthentication] {{
               providers {{ key: "idp" value {{ local_jwks {{ filename: "keys" }} }} }}
               rules {{ match {{ prefix: "/" }} requires {{ requires_any {{
                   requirements {{ allow_missing {{}} }} requirements {{ provider_name: "{name}" }} }} }} }} }}"#
        ))
    };
    assert_valid(&jwt("idp"));
    assert_one(
        &errors(&jwt("ipd")),
        r#"requirements[1].provider_name: "ipd" is not in providers"#,
    );
}

#[test]
fn a_typed_policy_replaces_lb_policy() {
    let cluster = |policy: &str| {
        let kind = r#"cluster_type { name: "a" typed_config { [@ext.clusters.aggregate.v3.ClusterConfig] { clusters: "b" } } }"#;
        errors(&resource(&CLUSTER, "c", &format!("{kind} {policy}")))
    };
    let typed = r#"load_balancing_policy { policies { typed_extension_config { name: "p" typed_config {
        [@ext.load_balancing_policies.cluster_provided.v3.ClusterProvided] {} } } } }"#;
    assert_eq!((cluster("").len(), cluster(typed).len()), (1, 0));
}

/// A certificate that is valid in these years, and its key.
fn issued(from: i32, until: i32) -> (String, String) {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).expect("P-256 is supported");
    let mut params =
        CertificateParams::new(vec!["a.example".to_owned()]).expect("the name is ASCII");
    (params.not_before, params.not_after) = (date_time_ymd(from, 1, 1), date_time_ymd(until, 2, 3));
    let certificate = params.self_signed(&key).expect("the key can sign");
    (certificate.pem(), key.serialize_pem())
}

fn secret(chain: &str, key: &str) -> Resource {
    let fields = format!(
        "certificate_chain {{ inline_string: {chain:?} }} private_key {{ inline_bytes: {key:?} }}"
    );
    resource(&SECRET, "s", &format!("tls_certificate {{ {fields} }}"))
}

#[test]
fn a_certificate_must_be_readable_and_match_its_key() {
    let ((chain, key), (other, other_key)) = (issued(2020, 2999), issued(2020, 2999));
    let both = format!("subject=a\n{key}{chain}{other}").replace('\n', "\r\n");
    assert_valid(&secret(&both, &both));
    assert_valid(&secret(&chain, "[redacted]"));
    for (chain, key, cause) in [
        (
            &*chain,
            &*other_key,
            "private_key: is not the key of the first certificate",
        ),
        (
            &(other + &chain),
            &key,
            "is not the key of the first certificate",
        ),
        (
            &chain.replace('\n', " "),
            &key,
            "certificate_chain: has no certificate",
        ),
        (
            &chain[..200],
            &key,
            "has a damaged certificate, number 1 of 1",
        ),
        (&chain, &chain, "has no private key"),
        (&chain, &key[..100], "private_key: is damaged"),
    ] {
        assert_one(&errors(&secret(chain, key)), cause);
    }
}

#[test]
fn envoy_supports_only_some_keys_for_its_own_certificate() {
    let certificates = include_str!("keys.txt").split("\n# ").skip(1);
    let certificates: Vec<_> = certificates.collect();
    assert_eq!(certificates.len(), 9);
    let (own, key) = issued(2020, 2999);
    for certificate in certificates {
        let (title, pem) = certificate.split_once('\n').unwrap();
        let as_own = secret(pem, "[redacted]");
        match title.split_once(": ") {
            Some((_, cause)) => assert_one(&errors(&as_own), cause),
            None => assert_valid(&as_own),
        }
        assert_valid(&secret(&format!("{own}{pem}"), &key));
    }
}

#[test]
fn the_dates_of_a_certificate_cause_only_warnings() {
    for (from, until, cause) in [
        (2020, 2021, "expired at 2021-02-03"),
        (2998, 2999, "not valid before 2998-01-01"),
    ] {
        let (chain, key) = issued(from, until);
        let secret = secret(&chain, &key);
        assert_eq!(errors(&secret), [""; 0]);
        assert_one(&warnings(&secret), cause);
    }
}

#[test]
fn a_bundle_of_authorities_needs_one_current_certificate() {
    let bundle = |pem: &str| {
        resource(
            &SECRET,
            "s",
            &format!("validation_context {{ trusted_ca {{ inline_string: {pem:?} }} }}"),
        )
    };
    let (old, new) = (issued(2020, 2021).0, issued(2020, 2999).0);
    assert_one(&warnings(&bundle(&old)), "only expired");
    let joined = format!("{}{new}", old.trim_end());
    assert_one(&errors(&bundle(&joined)), "without a line break");
    assert_one(&errors(&bundle("")), "is empty");
    assert_valid(&bundle(&(old + &new)));
    assert_one(&errors(&bundle("/etc/ssl/ca.pem")), "has no certificate");
}

#[test]
fn a_health_check_needs_a_range_of_statuses() {
    let statuses = |range: &str| {
        let common = "timeout { seconds: 1 } interval { seconds: 1 } healthy_threshold { value: 1 } unhealthy_threshold { value: 1 }";
        let check = format!(r#"http_health_check {{ path: "/" expected_statuses {{ {range} }} }}"#);
        resource(
            &CLUSTER,
            "c",
            &format!("health_checks {{ {common} {check} }}"),
        )
    };
    assert_valid(&statuses("start: 200 end: 600"));
    assert_one(
        &errors(&statuses("start: 200 end: 200")),
        "expected_statuses[0]: must have",
    );
}

#[test]
fn a_cipher_or_curve_is_an_error_only_if_no_library_knows_it() {
    let tls = |parameters: &str| {
        let context = format!(
            "[@ext.transport_sockets.tls.v3.UpstreamTlsContext] {{ common_tls_context {{ tls_params {{ {parameters} }} }} }}"
        );
        resource(
            &CLUSTER,
            "c",
            &format!(r#"transport_socket {{ name: "t" typed_config {{ {context} }} }}"#),
        )
    };
    assert_valid(&tls(
        r#"cipher_suites: ["!ECDHE-RSA-AES128-GCM-SHA256", "[AES128-SHA|TLS_AES_128_GCM_SHA256]"] ecdh_curves: "x25519:P-256""#,
    ));
    for of_openssl in [
        r#"cipher_suites: "DHE-RSA-AES128-GCM-SHA256""#,
        r#"ecdh_curves: "P-224""#,
    ] {
        assert_one(
            &warnings(&tls(of_openssl)),
            "unless it is built with OpenSSL",
        );
    }
    for (invalid, cause) in [
        (
            r#"cipher_suites: "TLS_AES_128_GCM_SHA256""#,
            "only ciphers of TLS 1.3",
        ),
        (r#"cipher_suites: "HIGH:modern""#, r#""modern" is unknown"#),
        (r#"ecdh_curves: "curve25519""#, "is unknown"),
    ] {
        assert_one(&errors(&tls(invalid)), cause);
    }
    assert_one(
        &errors(&tls(r#"cipher_suites: "ecdhe-rsa-aes128-gcm-sha256""#)),
        "did you mean",
    );
    assert_one(
        &errors(&tls(r#"ecdh_curves: "P256""#)),
        r#"did you mean "P-256"?"#,
    );
}

#[test]
fn a_path_template_has_a_slash_pairs_of_braces_and_valid_names() {
    let template = |text: &str| {
        let config = format!(
            "[@ext.path.match.uri_template.v3.UriTemplateMatchConfig] {{ path_template: {text:?} }}"
        );
        let matcher = format!(r#"path_match_policy {{ name: "t" typed_config {{ {config} }} }}"#);
        table(
            &format!(r#"routes {{ match {{ {matcher} }} route {{ cluster: "c" }} }}"#),
            "",
        )
    };
    assert_valid(&template("/a/{id}/{rest=**}"));
    for invalid in [
        "a/{id}",
        "/a/{id",
        "/a/}id{",
        "/{user-id}",
        "/{}",
        "/{a}/{a=*}",
    ] {
        assert_one(&errors(&template(invalid)), "path_template: ");
    }
}

#[test]
fn a_route_can_switch_a_filter_on_with_an_empty_configuration() {
    let wrapper = |fields: &str| {
        let value =
            format!("[type.googleapis.com/envoy.config.route.v3.FilterConfig] {{ {fields} }}");
        route(&format!(
            r#"typed_per_filter_config {{ key: "f" value {{ {value} }} }}"#
        ))
    };
    assert_valid(&wrapper("config {}"));
    assert_one(&errors(&wrapper("")), "has no configuration");
}

#[test]
fn a_value_that_envoy_forbids_by_default_is_a_warning_that_no_policy_denies() {
    let source = |fields: &str| {
        let text = format!(
            "type: EDS eds_cluster_config {{ eds_config {{ api_config_source {{ {fields} }} }} }}"
        );
        resource(&CLUSTER, "c", &text)
    };
    assert_one(
        &warnings(&source("")),
        "api_type: must be set: its default is DEPRECATED",
    );
    assert_eq!(errors(&source("")), [""; 0]);
    assert_valid(&source("api_type: GRPC"));

    let limit = |action: &str| {
        let fields = r#"descriptor_key: "a" metadata_key { key: "a" path { key: "a" } }"#;
        table(
            &format!("rate_limits {{ actions {{ {action} {{ {fields} }} }} }}"),
            "",
        )
    };
    assert_one(
        &warnings(&limit("dynamic_metadata")),
        r#"dynamic_metadata (virtual host "v"): is deprecated, and Envoy rejects it"#,
    );
    assert_valid(&limit("metadata"));
}

#[test]
fn a_field_that_envoy_1_40_lacks_is_a_warning() {
    let mirror = |fields: &str| {
        let policy = format!(r#"request_mirror_policies {{ cluster: "shadow" {fields} }}"#);
        table(&policy, "")
    };
    let unreleased = mirror(r#"stat_prefix: "shadow""#);
    assert_one(
        &warnings(&unreleased),
        r#"stat_prefix (virtual host "v"): is newer than Envoy 1.40"#,
    );
    assert_eq!(errors(&unreleased), [""; 0]);
    assert_valid(&mirror(""));
}
