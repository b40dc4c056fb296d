//! Which changed secrets, runtime keys and host names the changed parts of a resource use.

use portolan_core::well_known::RUNTIME;
use portolan_core::{Resource, Snapshot};

use super::*;
use crate::inputs::{ChangedInputs, INPUT_TYPES, RenamedAssignments, exceeds_basic_tls};
use crate::pieces::Pieces;

/// The type and the name of a resource, and its old and new text.
type Change = (TypeUrl, &'static str, [String; 2]);

fn snapshots(changes: &[Change]) -> [Snapshot; 2] {
    [0, 1].map(|side| {
        let mut builder = Snapshot::builder();
        for (url, name, texts) in changes {
            let resource = Resource::builder(url, *name, body(url, &texts[side]));
            builder.insert(resource).unwrap();
        }
        builder.build()
    })
}

/// Whether a changed part of the `user` depends on one of the `inputs`.
fn uses(user: Change, inputs: &ChangedInputs) -> bool {
    let (url, name) = (user.0.clone(), user.1);
    let [old, new] = snapshots(&[user]);
    let uses = Pieces::new(&old, &new, &EnvoyReferences).changed_uses(&url);
    let cause = uses.get(name).and_then(|uses| uses.first_changed(inputs));
    cause.is_some()
}

fn changed(input: Change) -> ChangedInputs {
    let [old, new] = snapshots(&[input]);
    let mut inputs = ChangedInputs::default();
    for url in &INPUT_TYPES {
        inputs.add_change(url, old.set(url).unwrap(), new.set(url).unwrap());
    }
    inputs
}

fn secret(kind: &str) -> ChangedInputs {
    let texts = ["old", "new"].map(|text| format!("{kind} {{ inline_string: '{text}' }} }}"));
    changed((SECRET, "site", texts))
}

fn renewal() -> ChangedInputs {
    secret("tls_certificate { certificate_chain")
}

/// A `Struct` field.
fn value(key: &str, value: &str) -> String {
    format!("fields {{ key: '{key}' value {{ {value} }} }}")
}

fn layer(fields: [String; 2]) -> ChangedInputs {
    changed((
        RUNTIME,
        "flags",
        fields.map(|fields| format!("layer {{ {fields} }}")),
    ))
}

fn flip(key: &str) -> ChangedInputs {
    layer(["number_value: 0", "number_value: 100"].map(|number| value(key, number)))
}

/// The fields of a filter chain with a certificate and a TCP proxy.
fn tls_proxy(secret: &str, more_tls: &str, cluster: &str) -> String {
    format!(
        "filters {{ typed_config {{ [@network.tcp_proxy.v3.TcpProxy] {{ cluster: '{cluster}' }} }} }}
         transport_socket {{ typed_config {{ [@tls.DownstreamTlsContext] {{ common_tls_context {{
           tls_certificate_sds_secret_configs {{ name: '{secret}' sds_config @ADS }} {more_tls} }} }} }} }}"
    )
}

fn chain(server_names: &[&str], secret: &str) -> String {
    let fields = tls_proxy(secret, "", "web");
    format!("filter_chains {{ filter_chain_match {{ server_names: {server_names:?} }} {fields} }}")
}

fn routes(texts: [String; 2]) -> Change {
    (
        ROUTE,
        "r",
        texts.map(|routes| format!("virtual_hosts {{ name: 'www' {routes} }}")),
    )
}

/// A route that moves from the cluster `old` to `new`, with further fields of its match, its action and itself.
fn moving(matcher: &str, action: &str, route: &str) -> [String; 2] {
    ["old", "new"].map(|cluster| {
        format!("routes {{ match {{ prefix: '/' {matcher} }} route {{ cluster: '{cluster}' {action} }} {route} }}")
    })
}

#[test]
fn only_a_validation_context_is_a_trust_bundle() {
    assert!(renewal().trust_bundles().is_empty());
    assert_eq!(
        secret("validation_context { trusted_ca")
            .trust_bundles()
            .len(),
        1
    );
}

#[test]
fn any_further_filter_or_a_name_matcher_exceeds_basic_tls() {
    let bundle = "validation_context_sds_secret_config { name: 'clients' sds_config @ADS }";
    let combined = format!("combined_validation_context {{ {bundle} }}");
    let filter = |name| format!("http_filters {{ typed_config {{ [@http.{name}] {{}} }} }}");
    let custom = "http_filters { typed_config { type_url: 'type.googleapis.com/acme.Login' } }";
    for (validation, more, exceeds) in [
        (bundle, String::new(), false),
        (&combined[..], String::new(), true),
        (bundle, filter("rbac.v3.RBAC"), true),
        (bundle, filter("jwt_authn.v3.JwtAuthentication"), true),
        (bundle, custom.to_owned(), true),
    ] {
        let router = filter("router.v3.Router");
        let text = format!(
            "filter_chains {{ filters {{ typed_config {{ [@HCM] {{ {more} {router} }} }} }}
               transport_socket {{ typed_config {{ [@tls.DownstreamTlsContext] {{ common_tls_context {{ {validation} }} }} }} }} }}"
        );
        let listener = Resource::builder(&LISTENER, "l", body(&LISTENER, &text));
        let found = exceeds_basic_tls(&listener.build().unwrap(), &EnvoyReferences);
        assert_eq!(found, exceeds, "{text}");
    }
}

#[test]
fn each_changed_filter_counts_as_a_changed_extension() {
    let http = |fields: &str| format!("filters {{ typed_config {{ [@HCM] {{ {fields} }} }} }}");
    let auth = "name: 'auth' typed_config { [@http.jwt_authn.v3.JwtAuthentication] {} }";
    let enabled = http(&format!("http_filters {{ {auth} }}"));
    let disabled = http(&format!("http_filters {{ {auth} disabled: true }}"));
    let discovered = "{ name: 'auth' config_discovery { config_source @ADS } }";
    let rbac = "filters { typed_config { [@network.rbac.v3.RBAC] {} } }";
    let plain = http("");
    for (old, new, counts) in [
        (&plain, enabled.clone(), true),
        (&enabled, plain.clone(), true),
        (&disabled, enabled.clone(), true),
        (&plain, http(&format!("http_filters {discovered}")), true),
        (&plain, format!("filters {discovered} {plain}"), true),
        (&plain, format!("{rbac} {plain}"), true),
        (&enabled, enabled.replace("http_", "via: 'a' http_"), false),
    ] {
        let texts = [old, &new].map(|chain| format!("filter_chains {{ {chain} }}"));
        let [before, after] = snapshots(&[(LISTENER, "l", texts)]);
        let uses = Pieces::new(&before, &after, &EnvoyReferences).changed_uses(&LISTENER);
        assert_eq!(uses["l"].changes_extensions(), counts, "{old} to {new}");
    }
}

#[test]
fn a_secret_counts_if_its_socket_changes_but_not_if_its_proxy_moves() {
    let old = tls_proxy("site", "", "old");
    for (new, counts) in [
        (tls_proxy("site", "alpn_protocols: 'h2'", "old"), true),
        (tls_proxy("other", "", "old"), true),
        (tls_proxy("site", "", "new"), false),
    ] {
        let texts = [old.clone(), new];
        let inline = texts
            .clone()
            .map(|chain| format!("filter_chains {{ {chain} }}"));
        assert_eq!(
            uses((LISTENER, "l", inline), &renewal()),
            counts,
            "{texts:?}"
        );
        let discovered = (portolan_core::well_known::FILTER_CHAIN, "f", texts);
        assert_eq!(uses(discovered, &renewal()), counts);
    }
}

#[test]
fn a_secret_counts_if_connections_move_to_another_socket() {
    let shop = chain(&["shop.test"], "site");
    let blog = chain(&["blog.test"], "blog");
    let both = chain(&["shop.test", "blog.test"], "site");
    let wildcard = chain(&["*.test"], "site");
    for (old, new, counts) in [
        (&both, format!("{shop} {blog}"), true),
        (&wildcard, format!("{wildcard} {blog}"), true),
        (&shop, format!("{shop} {blog}"), false),
        (&shop, both.clone(), false),
        (&wildcard, format!("{wildcard} {shop}"), false),
        (
            &shop,
            format!("{shop} listener_filters_timeout {{ seconds: 9 }}"),
            false,
        ),
    ] {
        let listener = (LISTENER, "l", [old.clone(), new.clone()]);
        assert_eq!(uses(listener, &renewal()), counts, "{old} to {new}");
    }
}

#[test]
fn only_a_trust_bundle_counts_for_connections_that_the_new_listener_refuses() {
    let shop = chain(&["shop.test"], "site");
    let blog = chain(&["blog.test"], "site");
    let both = chain(&["shop.test", "blog.test"], "site");
    let bundle = secret("validation_context { trusted_ca");
    for old in [both, format!("{shop} {blog}")] {
        let listener = || (LISTENER, "l", [old.clone(), shop.clone()]);
        assert!(!uses(listener(), &renewal()), "{old}");
        assert!(uses(listener(), &bundle), "{old}");
    }
}

#[test]
fn only_a_trust_bundle_counts_if_all_chains_have_the_same_socket() {
    let matching = |criteria: &str, secret| {
        let fields = tls_proxy(secret, "", "web");
        format!("filter_chains {{ filter_chain_match {{ {criteria} }} {fields} }}")
    };
    let old = matching("", "site");
    let bundle = secret("validation_context { trusted_ca");
    for criteria in [
        "destination_port { value: 5432 }",
        "prefix_ranges { address_prefix: '10.0.0.1' prefix_len { value: 32 } }",
        "application_protocols: 'h2'",
    ] {
        let beside = |secret| {
            let new = format!("{old} {}", matching(criteria, secret));
            (LISTENER, "l", [old.clone(), new])
        };
        assert!(!uses(beside("site"), &renewal()), "{criteria}");
        assert!(uses(beside("site"), &bundle), "{criteria}");
        assert!(uses(beside("other"), &renewal()), "{criteria}");
    }
}

#[test]
fn a_secret_counts_if_a_changed_matcher_can_select_another_socket() {
    let listener = |chain: &str, cluster, more: &str| {
        let fields = tls_proxy("site", "", cluster);
        format!(
            "filter_chains {{ name: 'a' {fields} }} {more}
             filter_chain_matcher {{ on_no_match {{ action {{ name: '{chain}' }} }} }}"
        )
    };
    let second = |secret| {
        format!(
            "filter_chains {{ name: 'b' {} }}",
            tls_proxy(secret, "", "web")
        )
    };
    for (more, counts) in [
        (second("other"), true),
        ("fcds_config { config_source @ADS }".to_owned(), true),
        (second("site"), false),
    ] {
        let old = listener("a", "old", &more);
        let changes = |new| uses((LISTENER, "l", [old.clone(), new]), &renewal());
        assert_eq!(changes(listener("b", "old", &more)), counts, "{more}");
        assert!(!changes(listener("a", "new", &more)), "{more}");
    }
}

#[test]
fn a_secret_counts_for_the_filter_that_refers_to_it() {
    let listener = |endpoint: &str, prefix: &str| {
        format!(
            "filter_chains {{ filters {{ typed_config {{ [@HCM] {{ stat_prefix: '{prefix}' http_filters {{ typed_config {{
               [@http.oauth2.v3.OAuth2] {{ config {{ authorization_endpoint: '{endpoint}'
                 credentials {{ token_secret {{ name: 'site' sds_config @ADS }} }} }} }} }} }} }} }} }} }}"
        )
    };
    let changes = |new| uses((LISTENER, "l", [listener("a", "http"), new]), &renewal());
    assert!(changes(listener("b", "http")));
    assert!(!changes(listener("a", "https")));
}

#[test]
fn a_runtime_key_counts_for_the_changed_route_that_names_it() {
    let fraction = "runtime_fraction { runtime_key: 'flag' }";
    let mirror = format!("request_mirror_policies {{ cluster: 'copy' {fraction} }}");
    let fault = "typed_per_filter_config { key: 'other' value { [@http.fault.v3.HTTPFault] { abort_percent_runtime: 'flag' } } }";
    for texts in [
        moving(fraction, "", ""),
        moving("", &mirror, ""),
        moving("", "", fault),
    ] {
        assert!(uses(routes(texts.clone()), &flip("flag")), "{texts:?}");
        assert!(!uses(routes(texts.clone()), &flip("other")), "{texts:?}");
    }

    let [neighbour, _] = moving(fraction, "", "");
    let beside = routes(moving("", "", "").map(|route| format!("{neighbour} {route}")));
    assert!(!uses(beside.clone(), &flip("flag")));
    assert!(!uses(beside, &flip("old")));
}

#[test]
fn the_runtime_key_of_a_weight_ends_in_its_cluster() {
    let split = routes([100, 50].map(|weight| {
        format!(
            "routes {{ route {{ weighted_clusters {{ runtime_key_prefix: 'split'
               clusters {{ name: 'old' weight {{ value: {weight} }} }} }} }} }}"
        )
    }));
    assert!(uses(split.clone(), &flip("split.old")));
    assert!(!uses(split, &flip("split.other")));
}

#[test]
fn a_runtime_key_counts_for_the_changed_filter_that_names_it() {
    // The encoding of the second message consists of printable characters.
    for (field, key) in [
        ("abort_percent_runtime", "flag"),
        ("delay_percent_runtime", &"k".repeat(40)[..]),
    ] {
        let named = format!("{field}: '{key}'");
        let texts = [&named[..], ""]
            .map(|fields| format!("typed_config {{ [@http.fault.v3.HTTPFault] {{ {fields} }} }}"));
        assert!(
            uses((EXTENSION_CONFIG, "x", texts.clone()), &flip(key)),
            "{key}"
        );
        assert!(!uses((EXTENSION_CONFIG, "x", texts), &flip("other")));
    }
    let proxy = ["old", "new"]
        .map(|cluster| format!("filter_chains {{ {} }}", tls_proxy("site", "", cluster)));
    assert!(!uses((LISTENER, "l", proxy), &flip("old")));
}

#[test]
fn runtime_keys_are_compared_by_their_full_names_and_values() {
    let route = routes(moving(
        "runtime_fraction { runtime_key: 'shop.open' }",
        "",
        "",
    ));
    let nested = |key, fields: &str| value(key, &format!("struct_value {{ {fields} }}"));
    let open = value("shop.open", "number_value: 100");
    let other = value("other", "number_value: 1");
    let fraction = |number| nested("shop.open", &value("numerator", number));
    for (fields, counts) in [
        ([open.clone(), String::new()], true),
        ([String::new(), open.clone()], true),
        (
            [
                nested("shop", &value("open", "number_value: 100")),
                String::new(),
            ],
            true,
        ),
        (
            [fraction("number_value: 1"), fraction("number_value: 2")],
            true,
        ),
        ([open.clone(), format!("{other} {open}")], false),
    ] {
        assert_eq!(
            uses(route.clone(), &layer(fields.clone())),
            counts,
            "{fields:?}"
        );
    }
}

#[test]
fn an_unknown_layer_counts_only_for_parts_that_may_read_the_runtime() {
    let [_, snapshot] = snapshots(&[(RUNTIME, "flags", Default::default())]);
    let mut unknown = ChangedInputs::default();
    unknown.add_all(&RUNTIME, snapshot.set(&RUNTIME).unwrap());

    assert!(uses(
        routes(moving("runtime_fraction { runtime_key: 'flag' }", "", "")),
        &unknown
    ));
    let filter = ["a", "b"].map(|key| {
        format!(
            "typed_config {{ [@http.fault.v3.HTTPFault] {{ abort_percent_runtime: '{key}' }} }}"
        )
    });
    assert!(uses((EXTENSION_CONFIG, "x", filter), &unknown));
    assert!(!uses(routes(moving("", "", "")), &unknown));
    let proxy = ["old", "new"]
        .map(|cluster| format!("filter_chains {{ {} }}", tls_proxy("site", "", cluster)));
    assert!(!uses((LISTENER, "l", proxy), &unknown));
}

#[test]
fn a_rolling_update_renames_no_endpoint() {
    let renames = |old: &[(u32, &str)], new: &[(u32, &str)]| {
        let texts = [old, new].map(|endpoints| {
            let mut text = String::new();
            for (port, name) in endpoints {
                text += &format!(
                    "lb_endpoints {{ endpoint {{ hostname: '{name}' address {{ socket_address {{ port_value: {port} }} }} }} }}"
                );
            }
            format!("endpoints {{ {text} }}")
        });
        let [old, new] = snapshots(&[(ENDPOINT, "web", texts)]);
        let [old, new] = [&old, &new].map(|snapshot| snapshot.set(&ENDPOINT).unwrap());
        !RenamedAssignments::shared(old, &new.diff_from(old))
            .names()
            .is_empty()
    };
    assert!(!renames(&[(1, "a"), (2, "b")], &[(2, "b"), (3, "c")]));
    assert!(!renames(&[(1, ""), (2, "")], &[(2, ""), (3, "")]));
    assert!(renames(&[(1, "a"), (2, "b")], &[(1, "a"), (2, "c")]));
    assert!(renames(&[(1, "a")], &[(1, "")]));
    assert!(renames(&[(1, "a")], &[(1, "a"), (2, "")]));
}

#[test]
fn a_host_name_counts_only_for_a_changed_route_with_auto_host_rewrite() {
    let rewrite = "auto_host_rewrite { value: true }";
    let mut renamed = ChangedInputs::default();
    renamed.add_renamed_cluster(&"old".into());
    assert!(uses(routes(moving("", rewrite, "")), &renamed));
    assert!(!uses(
        routes(moving("", "auto_host_rewrite { value: false }", "")),
        &renamed
    ));

    let mut unknown = ChangedInputs::default();
    unknown.add_unknown_endpoints();
    assert!(!uses(routes(moving("", rewrite, "")), &unknown));
    let [automatic, _] = moving("", rewrite, "");
    let [literal, _] = moving("", "host_rewrite_literal: 'wiki'", "");
    assert!(uses(routes([automatic, literal]), &unknown));
}
