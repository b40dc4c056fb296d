//! The validation contexts that a held configuration receives.

use super::*;
use crate::pieces::{HeldTrust, NarrowedTrust};

const OVERRIDE: &str = r#"typed_per_filter_config { key: "rbac" value {} }"#;
const FILTER: &str = r#"http_filters { name: "rbac" }"#;

fn pem(names: &str) -> String {
    let block = |name: &str| {
        let label = if name.starts_with("crl") {
            "X509 CRL"
        } else {
            "CERTIFICATE"
        };
        format!(r"-----BEGIN {label}-----\n{name}\n-----END {label}-----\n")
    };
    names.split_whitespace().map(block).collect()
}

fn trusting(names: &str) -> String {
    format!(r#"trusted_ca {{ inline_string: "{}" }}"#, pem(names))
}

fn context(fields: &str) -> Resource {
    let text = format!(r#"name: "clients" validation_context {{ {fields} }}"#);
    let secret = Resource::builder(SECRET, "clients", body(&SECRET, &text));
    secret.build().unwrap()
}

fn tls(direction: &str) -> String {
    format!(
        r#"transport_socket {{ typed_config {{ [@tls.{direction}TlsContext] {{ common_tls_context {{
            validation_context_sds_secret_config {{ name: "clients" sds_config @ADS }} }} }} }} }}"#
    )
}

fn mutual(filters: &str) -> Text {
    let fields = format!("{filters} {}", tls("Downstream"));
    listener("mutual", "0.0.0.0", &[chain("a", &fields)])
}

fn route(prefix: &str, rest: &str) -> String {
    format!(r#"routes {{ match {{ prefix: "{prefix}" }} {rest} }}"#)
}

fn to(prefix: &str, cluster: &str) -> String {
    route(prefix, &format!(r#"route {{ cluster: "{cluster}" }}"#))
}

fn table(name: &str, fields: &str) -> Text {
    let host = format!(r#"virtual_hosts {{ name: "all" domains: "*" {fields} }}"#);
    (ROUTE, name.into(), format!(r#"name: "{name}" {host}"#))
}

fn site(fields: &str) -> Vec<Text> {
    vec![mutual(&http("r", "")), table("r", fields)]
}

fn narrow(held: &Snapshot, newest: &[Text], contexts: [&str; 2]) -> Option<NarrowedTrust> {
    let newest = snapshot(newest);
    let mut trust = HeldTrust::new(held, &newest, ReadMode::Stored(&EnvoyReferences));
    trust.narrow(&context(contexts[0]), &context(contexts[1]))
}

/// The resource because of which a new authority waits, or an empty text.
fn cause(held: &[Text], newest: &[Text]) -> String {
    let narrowed = narrow(&snapshot(held), newest, [&trusting("a"), &trusting("a b")]);
    narrowed.map_or_else(String::new, |narrowed| narrowed.cause.name.to_string())
}

/// The result beside a held filter.
fn beside_a_filter(held: &str, newest: &str) -> Option<NarrowedTrust> {
    let open = snapshot(&[mutual(&http("r", ""))]);
    narrow(&open, &[mutual(&http("r", FILTER))], [held, newest])
}

#[test]
fn a_new_authority_passes_only_harmless_changes_of_routes() {
    let web = to("/", "web");
    let action = |fields: &str| route("/", &format!("route {{ {fields} }}"));
    let split = |more: &str| {
        action(&format!(
            r#"weighted_clusters {{ clusters {{ name: "web" weight {{ value: 9 }} }} clusters {{ name: "new" {more} }} }}"#
        ))
    };
    let with = |fields: &str| route("/", &format!(r#"route {{ cluster: "web" }} {fields}"#));
    let header =
        r#"response_headers_to_add { header { key: "a" } } response_headers_to_remove: "b""#;
    let guarded = route(
        "/admin",
        &format!(r#"route {{ cluster: "web" }} {OVERRIDE}"#),
    );
    #[rustfmt::skip]
    let harmless = [
        to("/", "new"),
        split(""),
        split(header),
        to("/blog", "blog") + &web,
        route("/v1", r#"route { cluster: "api" prefix_rewrite: "/" timeout {} }"#) + &web,
        with(header),
        with(r#"name: "home""#),
        action(r#"cluster: "web" timeout { seconds: 1 } retry_policy { retry_on: "5xx" }"#),
        format!("{web} {header}"),
    ];
    #[rustfmt::skip]
    let harmful = [
        String::new(),
        to("/public", "web"),
        with(OVERRIDE),
        with("metadata {}"),
        with(r#"request_headers_to_remove: "x-admin""#),
        split(OVERRIDE),
        split(r#"request_headers_to_remove: "x-admin""#),
        action(r#"cluster: "new" prefix_rewrite: "/public/""#),
        action(r#"cluster_header: "x-cluster""#),
        route("/admin", "direct_response { status: 403 }") + &web,
        route("/admin", r#"redirect { path_redirect: "/login" }"#) + &web,
        guarded + &web,
        format!("{web} {OVERRIDE}"),
        format!("{web} require_tls: ALL"),
    ];
    for (changes, expected) in [(&harmless[..], ""), (&harmful[..], "r")] {
        for newest in changes {
            assert_eq!(cause(&site(&web), &site(newest)), expected, "{newest}");
        }
    }
}

#[test]
fn an_added_route_in_front_of_an_override_holds_a_new_authority() {
    let open = route("/", &format!(r#"route {{ cluster: "web" }} {OVERRIDE}"#));
    let in_front = to("/admin", "web") + &open;
    assert_eq!(cause(&site(&open), &site(&in_front)), "r");
    assert_eq!(cause(&site(&open), &site(&open.replace("web", "new"))), "");
}

#[test]
fn a_new_authority_passes_only_moves_in_its_listener() {
    let proxy = |fields: &str| {
        mutual(&format!(
            "filters {{ typed_config {{ [@network.tcp_proxy.v3.TcpProxy] {{ {fields} }} }} }}"
        ))
    };
    let inline = |routes: &str| {
        let (_, _, routes) = table("r", routes);
        mutual(&format!(
            "filters {{ typed_config {{ [@HCM] {{ route_config {{ {routes} }} }} }} }}"
        ))
    };
    let authorizer = |cluster: &str| {
        mutual(&http(
            "r",
            &format!(
                r#"http_filters {{ typed_config {{ [@http.ext_authz.v3.ExtAuthz] {{ grpc_service {{ envoy_grpc {{ cluster_name: "{cluster}" }} }} }} }} }}"#
            ),
        ))
    };
    #[rustfmt::skip]
    let table = [
        (proxy(r#"cluster: "a""#), proxy(r#"cluster: "b""#), ""),
        (proxy(r#"cluster: "a""#), proxy(r#"cluster: "b" tunneling_config {}"#), "mutual"),
        (inline(&to("/", "a")), inline(&to("/", "b")), ""),
        (inline(&to("/", "a")), inline(&to("/public", "a")), "mutual"),
        (mutual(&http("r", "")), mutual(&http("r", FILTER)), "mutual"),
        (authorizer("lenient"), authorizer("strict"), "mutual"),
    ];
    for (held, newest, expected) in table {
        assert_eq!(
            cause(&[held], std::slice::from_ref(&newest)),
            expected,
            "{newest:?}"
        );
    }
    assert_eq!(cause(&[mutual(&http("r", ""))], &[]), "mutual");
}

#[test]
fn only_changes_on_the_path_of_its_peers_hold_a_new_authority() {
    let web = to("/", "web");
    let with = |more: &[Text]| [site(&web), more.to_vec()].concat();
    let other = |ip, routes: &str| {
        let (url, name, text) = listener("other", ip, &[chain("a", &http("s", ""))]);
        let port = if ip == "0.0.0.0" { "80" } else { "443" };
        [(url, name, text.replace("443", port)), table("s", routes)]
    };
    let layer = |value: &str| {
        let text =
            format!(r#"layer {{ fields {{ key: "rbac" value {{ bool_value: {value} }} }} }}"#);
        [(portolan_core::well_known::RUNTIME, "flags".into(), text)]
    };
    let open = with(&other("0.0.0.0", &web));
    assert_eq!(cause(&open, &with(&other("0.0.0.0", ""))), "");
    assert_ne!(cause(&with(&[]), &with(&other("10.0.0.1", ""))), "");
    assert_eq!(
        cause(&with(&layer("false")), &with(&layer("true"))),
        "flags"
    );
    let filtered = cluster("web", r#"filters { name: "rbac" }"#);
    assert_eq!(
        cause(&with(&[cluster("web", "")]), &with(&[filtered])),
        "web"
    );
}

#[test]
fn a_new_authority_of_a_cluster_passes_a_move_but_no_edit() {
    let secure = |name: &str, more: &str| [cluster(name, &(tls("Upstream") + more))];
    assert_eq!(cause(&secure("old", ""), &secure("new", "")), "");
    let edited = secure("old", "transport_socket_matches {}");
    assert_eq!(cause(&secure("old", ""), &edited), "old");
}

#[test]
fn a_bundle_without_a_known_user_waits_for_the_routes_without_one() {
    let web = to("/", "web");
    assert_eq!(cause(&[table("r", &web)], &[table("r", "")]), "r");
    let plain = listener("plain", "0.0.0.0", &[chain("a", &http("r", ""))]);
    let held = [plain.clone(), table("r", &web)];
    assert_eq!(cause(&held, &[plain, table("r", "")]), "");
}

#[test]
fn a_listener_that_a_store_has_omitted_holds_a_new_authority() {
    let omitted = Resource::pending(LISTENER, "mutual").unwrap();
    let omitted = portolan_core::ResourceSet::new([omitted]).unwrap();
    let held = Snapshot::empty().with_sets([(LISTENER, omitted)]);
    let contexts = [&*trusting("a"), &*trusting("a b")];
    let narrowed = narrow(&held, &[mutual(&http("r", ""))], contexts);
    assert_eq!(narrowed.unwrap().cause.name.as_str(), "mutual");
}

#[test]
fn a_held_context_takes_revocations_and_nothing_else() {
    let a = trusting("a");
    let with_list = |names: &str, list: &str| {
        format!(r#"{} crl {{ inline_string: "{list}" }}"#, trusting(names))
    };
    let with_names = |names: &str, peers: &[&str]| {
        let matcher =
            |peer| format!(r#"match_typed_subject_alt_names {{ matcher {{ exact: "{peer}" }} }}"#);
        trusting(names) + &String::from_iter(peers.iter().map(matcher))
    };
    let file = |name: &str| format!(r#"trusted_ca {{ filename: "{name}" }}"#);
    let leaf_only = " only_verify_leaf_cert_crl: true";
    #[rustfmt::skip]
    let table = [
        (trusting("b a"), trusting("a b c"), trusting("b a")),
        (trusting("a b"), trusting("c a"), a.clone()),
        (trusting("a crl1"), trusting("a b crl2"), trusting("a crl2")),
        (trusting("a crl1"), a.clone(), trusting("a crl1")),
        (with_list("a", "1"), with_list("a b", "2") + leaf_only, with_list("a", "2") + leaf_only),
        (with_list("a", "1"), a.clone(), with_list("a", "1")),
        (with_names("a", &["x", "y"]), with_names("a", &["y", "z"]), with_names("a", &["y"])),
        (with_names("a", &["x"]), a.clone(), with_names("a", &["x"])),
        (a.clone(), a.clone() + " allow_expired_certificate: true", a.clone()),
        (a.clone(), trusting(""), a.clone()),
        (file("old"), file("new"), file("old")),
    ];
    for (held, newest, expected) in table {
        let narrowed = beside_a_filter(&held, &newest).unwrap();
        assert_eq!(
            narrowed.secret.body(),
            context(&expected).body(),
            "{held} to {newest}"
        );
        assert!(narrowed.has_authority);
    }
    for revoked in [a, with_list("b a", "1"), trusting("a b crl1")] {
        assert!(
            beside_a_filter(&trusting("a b"), &revoked).is_none(),
            "{revoked}"
        );
    }
}

#[test]
fn a_replaced_name_or_pin_is_revoked_and_a_first_one_passes() {
    let a = trusting("a");
    let name =
        |peer| format!(r#"{a} match_typed_subject_alt_names {{ matcher {{ exact: "{peer}" }} }}"#);
    let pin = |hash| format!(r#"{a} verify_certificate_hash: "{hash}""#);
    for (held, newest) in [
        (name("x"), name("y")),
        (name("x"), name("y").replace("exact", "prefix")),
        (
            name("x"),
            name("x").replace("matcher {", "san_type: URI matcher {"),
        ),
        (pin("11"), pin("22")),
    ] {
        let narrowed = beside_a_filter(&held, &newest).unwrap();
        let text = String::from_utf8_lossy(&narrowed.secret.body()).into_owned();
        assert!(
            text.contains(&"0".repeat(64)) && !text.contains("11"),
            "{text}"
        );
        assert!(!narrowed.has_authority);
        assert!(beside_a_filter(&a, &newest).is_none(), "{newest}");
    }
    let lenient = format!("{a} trust_chain_verification: ACCEPT_UNTRUSTED");
    assert!(beside_a_filter(&lenient, &a).is_none());
}

#[test]
fn the_narrower_of_two_name_patterns_stays() {
    let a = trusting("a");
    let typed = |matcher| {
        format!("{a} match_typed_subject_alt_names {{ san_type: DNS matcher {{ {matcher} }} }}")
    };
    let exact = typed(r#"exact: "web.Example""#);
    for wide in [
        typed(r#"suffix: ".Example""#),
        typed(r#"contains: ".Ex""#),
        typed(r#"exact: "web.example" ignore_case: true"#),
        format!(r#"{a} match_subject_alt_names {{ exact: "web.Example" }}"#),
    ] {
        assert!(beside_a_filter(&wide, &exact).is_none(), "{wide}");
        let narrowed = beside_a_filter(&exact, &wide).unwrap();
        assert_eq!(narrowed.secret.body(), context(&exact).body(), "{wide}");
        assert!(narrowed.has_authority);
    }
    // The exact name also admits `*.Example`, which the last two patterns refuse.
    for other in [
        r#"suffix: ".example""#,
        r#"prefix: "web.""#,
        r#"suffix: "b.Example""#,
    ] {
        let narrowed = beside_a_filter(&typed(other), &exact).unwrap();
        assert!(!narrowed.has_authority, "{other}");
    }
    let uri = |matcher| typed(matcher).replace("DNS", "URI");
    let workload = uri(r#"exact: "spiffe://a.example/web""#);
    assert!(beside_a_filter(&uri(r#"prefix: "spiffe://a.example/""#), &workload).is_none());
}

#[test]
fn pinned_peers_take_a_first_authority_with_its_names() {
    let pin = r#"verify_certificate_hash: "11""#;
    let name = r#"match_typed_subject_alt_names { matcher { exact: "web" } }"#;
    let newest = format!("{} {name}", trusting("a"));
    let narrowed = beside_a_filter(pin, &newest).unwrap();
    let expected = context(&format!("{newest} {pin}"));
    assert_eq!(narrowed.secret.body(), expected.body());
}

#[test]
fn a_context_without_a_common_authority_trusts_one_that_signs_nothing() {
    let narrowed = beside_a_filter(&trusting("retired"), &trusting("partner")).unwrap();
    let text = String::from_utf8_lossy(&narrowed.secret.body()).into_owned();
    assert!(!narrowed.has_authority);
    assert_eq!(text.matches("BEGIN CERTIFICATE").count(), 1);
    assert!(
        !text.contains("retired") && !text.contains("partner"),
        "{text}"
    );
}

#[test]
fn the_trust_domains_of_a_spiffe_validator_are_narrowed_one_by_one() {
    let spiffe = |domains: &[(&str, &str)]| {
        let domain = |(name, roots): &(&str, &str)| {
            let roots = pem(roots);
            format!(
                r#"trust_domains {{ name: "{name}" trust_bundle {{ inline_string: "{roots}" }} }}"#
            )
        };
        let domains = String::from_iter(domains.iter().map(domain));
        format!(
            "custom_validator_config {{ typed_config {{ [@tls.SPIFFECertValidatorConfig] {{ {domains} }} }} }}"
        )
    };
    let held = spiffe(&[("own", "a b")]);
    let narrowed = beside_a_filter(&held, &spiffe(&[("own", "a c"), ("partner", "d")])).unwrap();
    assert_eq!(
        narrowed.secret.body(),
        context(&spiffe(&[("own", "a")])).body()
    );
    assert!(
        !beside_a_filter(&held, &spiffe(&[("partner", "a")]))
            .unwrap()
            .has_authority
    );
    assert!(beside_a_filter(&held, &spiffe(&[("own", "b")])).is_none());
}
