//! Pairs of examples that differ in one condition of a rule.

use std::sync::Arc;

use portolan_core::References;

use super::*;

/// A TCP filter chain with a name and matchers.
fn tcp_chain(name: &str, matchers: &str, cluster: &str) -> String {
    let filters = format!(
        r#"filters {{ typed_config {{ [@network.tcp_proxy.v3.TcpProxy] {{ cluster: "{cluster}" }} }} }}"#
    );
    format!(r#"filter_chains {{ name: "{name}" filter_chain_match {{ {matchers} }} {filters} }}"#)
}

fn chain_of_listener(name: &str) -> Piece {
    Piece::whole(&LISTENER, "l").with_member(name)
}

/// The innermost names of some pieces.
fn names<'a>(pieces: impl IntoIterator<Item = &'a Piece>) -> Vec<&'a str> {
    let mut names = Vec::new();
    for piece in pieces {
        names.push(piece.member.as_ref().unwrap_or(&piece.name).as_str());
    }
    names
}

fn hold_after_nack(old: &[Text], new: &[Text], seed: Piece) -> String {
    let old = snapshot(old);
    let new = snapshot(new);
    let waiting = Pieces::after_nack(&old, &new, &EnvoyReferences).waiting_with([seed]);
    names(waiting.keys()).join(" ")
}

#[test]
fn after_a_nack_a_kept_host_holds_its_route_configuration_only_if_other_fields_changed() {
    let old = [routes("r", &[("1", "x", "a")])];
    let mut new = [routes("r", &[("1", "x", "b")])];
    assert_eq!(hold_after_nack(&old, &new, host("1")), "1");
    new[0].2 += r#" request_headers_to_remove: "authorization""#;
    assert_eq!(hold_after_nack(&old, &new, host("1")), "r 1");
}

#[test]
fn after_a_nack_a_left_out_cluster_holds_only_the_users_with_a_hard_reference() {
    let with_authorization = |failure_mode_allow: bool| {
        let filter = format!(
            r#"http_filters {{ typed_config {{ [@http.ext_authz.v3.ExtAuthz] {{
                grpc_service {{ envoy_grpc {{ cluster_name: "auth" }} }} failure_mode_allow: {failure_mode_allow} }} }} }}"#
        );
        [
            listener("l", "::", &[chain("x", &http("r", &filter))]),
            cluster("auth", ""),
        ]
    };
    let old = [listener("l", "::", &[chain("x", &http("r", ""))])];
    let hard = with_authorization(false);
    assert_eq!(hold_after_nack(&old, &hard, backend("auth")), "auth l");
    let soft = with_authorization(true);
    assert_eq!(hold_after_nack(&old, &soft, backend("auth")), "auth");
}

#[test]
fn an_unchanged_host_holds_the_pieces_below_it_only_if_it_keeps_requests_of_a_waiting_host() {
    let version = |more| {
        let internal = r#"load_assignment { endpoints { lb_endpoints { endpoint { address {
            envoy_internal_address { server_listener_name: "inner" } } } } } }"#;
        vec![
            routes("r", &[("any", "*", "a")]),
            cluster("a", internal),
            (LISTENER, "inner".into(), chain("z", &http("s", more))),
        ]
    };
    let old = snapshot(&version(""));
    let mut new = version("via: \"2\"");
    let shop = r#"name: "shop" domains: "shop.x""#;
    new.push((VIRTUAL_HOST, "r/shop".into(), shop.into()));
    let new = snapshot(&new);
    let pieces = Pieces::new(&old, &new, &EnvoyReferences);

    let alone = pieces.waiting_with([host("any")]);
    assert_eq!(names(alone.keys()), ["any"]);
    // While `shop` waits, `any` gets its requests. They must not meet the new internal listener.
    let shop = Piece::whole(&VIRTUAL_HOST, "r/shop");
    let with_shop = pieces.waiting_with([host("any"), shop]);
    assert!(names(with_shop.keys()).contains(&"inner"), "{with_shop:?}");
}

#[test]
fn a_kept_chain_holds_a_removed_chain_whose_destination_it_would_take_over() {
    let by_port = tcp_chain("port", "destination_port { value: 443 }", "a");
    let by_name = |cluster| tcp_chain("name", r#"server_names: "x""#, cluster);
    let old = [listener("l", "::", &[by_port, by_name("b")])];
    let new = [listener("l", "::", &[by_name("c")])];
    assert_eq!(hold(&old, &new, &chain_of_listener("name")).0, "name port");
}

#[test]
fn chains_that_swap_their_names_hold_no_removed_chain_of_another_port() {
    let at_443 = |name, server_name: &str| {
        let matchers = format!("destination_port {{ value: 443 }} server_names: {server_name:?}");
        tcp_chain(name, &matchers, "a")
    };
    let other = tcp_chain("other", "destination_port { value: 8443 }", "a");
    let old = [listener(
        "l",
        "::",
        &[at_443("1", "x"), at_443("2", "y"), other],
    )];
    let new = [listener("l", "::", &[at_443("1", "y"), at_443("2", "x")])];
    assert_eq!(hold(&old, &new, &chain_of_listener("1")).0, "1 2");
}

#[test]
fn an_unchanged_chain_is_pinned_only_if_the_competing_destinations_change() {
    let by_port = |cluster| tcp_chain("port", "destination_port { value: 443 }", cluster);
    let by_name = |name| tcp_chain(name, &format!("server_names: {name:?}"), "a");
    let old = snapshot(&[listener("l", "::", &[by_port("a"), by_name("x")])]);
    let members_with_port = |new_chains: &[String]| {
        let new = snapshot(&[listener("l", "::", new_chains)]);
        let pieces = Pieces::new(&old, &new, &EnvoyReferences);
        names(pieces.members([chain_of_listener("port")]).keys()).join(" ")
    };
    assert_eq!(members_with_port(&[by_name("x")]), "port x");
    assert_eq!(
        members_with_port(&[by_port("b"), by_name("x"), by_name("y")]),
        "port"
    );
}

#[test]
fn a_left_out_chain_gets_a_placeholder_only_at_a_destination_that_has_another_chain() {
    let has_placeholder = |other_port: u16| {
        let other = tcp_chain(
            "other",
            &format!("destination_port {{ value: {other_port} }}"),
            "a",
        );
        let shop = tcp_chain(
            "shop",
            r#"destination_port { value: 443 } server_names: "x""#,
            "b",
        );
        let old = [listener("l", "::", std::slice::from_ref(&other))];
        let new = [listener("l", "::", &[other, shop])];
        let (_, mixed) = hold(&old, &new, &chain_of_listener("shop"));
        let body = mixed.lookup(&LISTENER, "l").present().unwrap().body();
        String::from_utf8_lossy(&body).contains(STAND_IN)
    };
    assert!(has_placeholder(443));
    // A placeholder would add the destination 443, and so take its other names from less specific chains.
    assert!(!has_placeholder(8443));
}

#[test]
fn the_statistics_of_a_listener_affect_no_cluster_but_its_other_fields_do() {
    let version = |field: &str| {
        let fields = [chain("x", &http("r", "")), field.to_owned()];
        [
            listener("l", "::", &fields),
            routes("r", &[("1", "x", "a")]),
        ]
    };
    assert_eq!(unlike(&version(""), &version(r#"stat_prefix: "web""#)), "");
    let transparent = version("transparent { value: true }");
    assert_eq!(unlike(&version(""), &transparent), "a");
}

#[test]
fn listeners_with_unrelated_addresses_are_one_unit_only_if_an_address_is_unknown() {
    let count_units = |second: Text| {
        let old = Snapshot::empty();
        let new = snapshot(&[listener("1", "10.0.0.1", &[]), second]);
        let changed = ["1", "2"].map(|name| Piece::whole(&LISTENER, name));
        let reader = NoReferences::default();
        let pieces = Pieces::new(&old, &new, &reader);
        pieces.units(&changed, |_| true).len()
    };
    assert_eq!(count_units(listener("2", "10.0.0.2", &[])), 2);
    let without_address = (LISTENER, "2".into(), r#"name: "2""#.into());
    assert_eq!(count_units(without_address), 1);
}

#[test]
fn only_the_old_weight_decides_whether_a_route_was_a_user_of_a_cluster() {
    let with_weight = |weight: Option<u32>| {
        let entry = weight
            .map(|weight| format!(r#"clusters {{ name: "next" weight {{ value: {weight} }} }}"#));
        let text = format!(
            r#"virtual_hosts {{ routes {{ route {{ weighted_clusters {{ clusters {{ name: "stable" weight {{ value: 9 }} }} {} }} }} }} }}"#,
            entry.unwrap_or_default()
        );
        snapshot(&[(ROUTE, "r".to_owned(), text)])
    };
    let weights = [None, Some(0), Some(5)];
    for old_weight in weights {
        for new_weight in weights {
            let [old, new] = [old_weight, new_weight].map(with_weight);
            let users = Pieces::new(&old, &new, &EnvoyReferences)
                .old_users(&Piece::whole(&CLUSTER, "next"));
            assert_eq!(
                !users.is_empty(),
                old_weight == Some(5),
                "{old_weight:?} to {new_weight:?}"
            );
        }
    }
}

#[test]
fn streams_share_the_answers_about_one_change() {
    let with_cluster = |name: &str| {
        let text = format!(r#"virtual_hosts {{ routes {{ route {{ cluster: "{name}" }} }} }}"#);
        snapshot(&[(ROUTE, "r".to_owned(), text)])
    };
    let [old, new] = ["blue", "green"].map(with_cluster);
    let reader: Arc<dyn References> = Arc::new(EnvoyReferences);
    let [first, second] = [(); 2].map(|()| Pieces::shared(&old, &new, &reader));
    let [blue, green] = ["blue", "green"].map(|name| Piece::whole(&CLUSTER, name));
    let changed = [Piece::whole(&ROUTE, "r")];

    assert!(Arc::ptr_eq(
        &first.old_users(&blue),
        &second.old_users(&blue)
    ));
    assert!(second.old_users(&blue).contains(&changed[0]));
    assert!(second.old_users(&green).is_empty());
    let units = [&first, &second].map(|pieces| pieces.units(&changed, |_| true));
    assert!(Arc::ptr_eq(&units[0], &units[1]));
}
