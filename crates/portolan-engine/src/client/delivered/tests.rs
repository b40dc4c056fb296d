use alloc::{format, vec};

use portolan_core::well_known::ROUTE;
use portolan_core::{ResourceBuilder, ResourceError};

use super::*;
use crate::Variant;

const MEMBER: &str = "xdstp://a/envoy.config.route.v3.RouteConfiguration/d/n";
const GLOB: &str = "xdstp://a/envoy.config.route.v3.RouteConfiguration/d/*";

fn resource(name: &str, aliases: &[&str]) -> ResourceBuilder {
    let builder = Resource::builder(ROUTE, name, &b""[..]);
    aliases
        .iter()
        .copied()
        .fold(builder, ResourceBuilder::alias)
}

fn build(builder: ResourceBuilder) -> Resource {
    builder.build().unwrap()
}

fn set(entries: &[Result<Resource, ResourceError>]) -> ResourceSet {
    ResourceSet::new(entries.iter().map(|entry| entry.clone().unwrap())).unwrap()
}

fn names(names: &[&str]) -> Vec<Name> {
    let mut names: Vec<_> = names.iter().map(|name| Name::from(*name)).collect();
    names.sort_unstable();
    names
}

fn subscribed(variant: Variant, names: &[&str]) -> Subscription {
    let names = names.iter().map(|n| Bytes::copy_from_slice(n.as_bytes()));
    let names: Vec<_> = names.collect();
    let mut subscription = Subscription::new(variant);
    let applied = match variant {
        Variant::Sotw => subscription.apply_sotw(&names, false),
        Variant::Delta => subscription.apply_delta(&names, &[], false),
    };
    applied.unwrap();
    subscription
}

/// A client that was sent this resource: with a whole set, or alone.
fn delivered(resource: &Resource) -> [Delivered; 2] {
    let mut based = Delivered::default();
    let mut sent = Delivered::default();
    based.replace(&set(&[Ok(resource.clone())]));
    sent.insert(resource);
    [based, sent]
}

#[test]
fn the_length_of_claimed_names_and_versions_is_counted() {
    let claimed = [("abc", "12"), ("d", "")];
    let delivered = Delivered::claimed(claimed.into_iter().map(|(n, v)| (n.into(), v.into())));
    assert_eq!(delivered.claimed_bytes(), 6);
}

#[test]
fn a_client_has_a_resource_after_subscribing_to_a_second_identifier_of_it() {
    let bare = build(resource("n", &[]));
    let plain = build(resource("n", &["x", "y"]));
    let member = build(resource(MEMBER, &["x"]));
    for (resource, before, added, is_had) in [
        (&bare, vec![], "n", false),
        (&bare, vec!["m"], "n", false),
        (&plain, vec![], "n", false),
        (&plain, vec![], "x", false),
        (&plain, vec!["z"], "x", false),
        (&plain, vec!["n"], "x", true),
        (&plain, vec!["y"], "x", true),
        (&plain, vec!["y"], "n", true),
        (&member, vec![], GLOB, false),
        (&member, vec![MEMBER], GLOB, true),
        (&member, vec!["x"], GLOB, true),
        (&member, vec![GLOB], MEMBER, true),
    ] {
        for mut delivered in delivered(resource) {
            let now = subscribed(Variant::Delta, &[&before[..], &[added]].concat());
            delivered.subscribe(&names(&[added]), false, &now);
            let case = format!("{resource:?} by {before:?}, then {added}: {delivered:?}");
            assert_eq!(delivered.holds(resource, &now), is_had, "{case}");
            assert_eq!(
                delivered.holds_name(resource.name(), &now),
                is_had,
                "{case}"
            );
        }
    }
}

#[test]
fn a_client_has_the_resources_of_its_wildcard_after_subscribing_to_their_names() {
    let always = build(resource("n", &["x"]));
    let on_demand = build(resource("n", &["x"]).on_demand(true));
    for added in ["n", "x"] {
        let now = subscribed(Variant::Delta, &["*", added]);
        for mut delivered in delivered(&always) {
            delivered.subscribe(&names(&[added]), true, &now);
            assert!(delivered.holds(&always, &now), "{delivered:?}");
        }
        let [mut delivered, _] = delivered(&on_demand);
        delivered.subscribe(&names(&[added]), true, &now);
        assert!(!delivered.holds(&on_demand, &now), "{delivered:?}");
    }
}

#[test]
fn the_identifiers_of_the_newest_version_count() {
    let [mut delivered, _] = delivered(&build(resource("n", &["x"])));
    let newer = build(resource("n", &["x", "y"]));
    delivered.insert(&newer);
    let now = subscribed(Variant::Delta, &["x", "y"]);
    delivered.subscribe(&names(&["x"]), false, &now);
    assert!(delivered.holds(&newer, &now));
}

#[test]
fn c227_sotw_clients_do_not_subscribe_to_aliases() {
    let linked = build(resource("n", &["x"]));
    for delivered in delivered(&linked) {
        let now = subscribed(Variant::Sotw, &["x"]);
        assert!(!delivered.holds_name(linked.name(), &now), "{delivered:?}");
    }
}

#[test]
fn ending_a_wildcard_keeps_resources_that_are_subscribed_by_any_identifier() {
    let all = ["n", "m", "sent", "other", MEMBER];
    let aliases: [&[_]; 5] = [&["x"], &[], &[], &[], &[]];
    let all = all.iter().zip(aliases);
    let all: Vec<_> = all
        .map(|(n, aliases)| resource(n, aliases).build())
        .collect();
    let mut delivered = Delivered::default();
    delivered.replace(&set(&all));
    let sent = build(resource("sent", &["y"]));
    delivered.insert(&sent);
    // The client just unsubscribed from the glob.
    let now = subscribed(Variant::Delta, &["*", "m", "x", "y"]);
    let kept = names(&[GLOB, "m", "x", "y"]);
    delivered.retain(&kept.iter().collect::<Vec<_>>(), &now);
    let held = |name: &&str| delivered.holds_name(&Name::from(*name), &now);
    let held: Vec<_> = ["m", "n", "other", "sent", MEMBER]
        .into_iter()
        .filter(held)
        .collect();
    assert_eq!(held, ["m", "n", "sent", MEMBER]);
    assert!(delivered.holds(&sent, &now), "this version was sent alone");
    assert!(delivered.may_match_identifiers(&subscribed(Variant::Delta, &["x"])));
}

#[test]
fn a_client_keeps_resources_whose_name_is_pending() {
    let linked = build(resource("n", &["x"]));
    for mut delivered in delivered(&linked) {
        delivered.update(&set(&[Resource::pending(ROUTE, "n")]), &[]);
        let by_name = subscribed(Variant::Delta, &["n"]);
        assert!(delivered.holds(&linked, &by_name));
        let by_alias = subscribed(Variant::Delta, &["x"]);
        assert!(delivered.holds_name(linked.name(), &by_alias));
        delivered.subscribe(&names(&["x"]), false, &by_alias);
        assert!(
            !delivered.holds_name(linked.name(), &by_alias),
            "{delivered:?}"
        );
    }
    let claimed = [("n", "12"), ("gone", "3")];
    let mut delivered = Delivered::claimed(claimed.into_iter().map(|(n, v)| (n.into(), v.into())));
    delivered.update(&set(&[Resource::pending(ROUTE, "n")]), &[]);
    assert!(delivered.claims(&"n".into()) && !delivered.claims(&"gone".into()));
    assert_eq!(delivered.claimed_bytes(), 3);
}

#[test]
fn the_contents_lack_a_resource_whose_removal_was_sent() {
    let subscription = subscribed(Variant::Delta, &["*"]);
    for mut delivered in delivered(&build(resource("a", &[]))) {
        assert_eq!(delivered.contents(&subscription, &[]).len(), 1);
        delivered.remove(&"a".into());
        assert!(delivered.contents(&subscription, &[]).is_empty());
    }
}

#[test]
fn claims_beside_a_set_differ_from_it_in_the_same_names_as_by_merging() {
    let mut compared_as_sets = 0;
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut entries = Vec::new();
        let mut claims = Vec::new();
        for number in 0..2 * FEW_CLAIMS {
            let name = format!("n{number}");
            if random.u8(..10) > 0 {
                entries.push(resource(&name, &[]).version("1").build());
            }
            if random.u8(..10) > 0 {
                let version = if random.u8(..10) > 0 { "1" } else { "0" };
                claims.push((Bytes::from(name), Bytes::from(version)));
            }
        }
        let published = set(&entries);
        let mut delivered = Delivered::claimed_beside(&claims, &published).unwrap();
        for _ in 0..random.u8(..4) {
            let name = Name::from(format!("n{}", random.usize(..2 * FEW_CLAIMS)));
            match random.u8(..3) {
                0 => delivered.forget_claim(&name),
                1 => delivered.assume_claim(&name),
                _ => delivered.insert(&build(resource(&name, &[]))),
            }
        }

        let mut subscribed_names = Vec::from_iter(published.iter().map(|r| r.name().as_str()));
        match seed % 3 {
            0 => subscribed_names = vec!["*"],
            1 => subscribed_names.truncate(subscribed_names.len() - 1),
            _ => {}
        }
        let mut subscription = subscribed(Variant::Delta, &subscribed_names);
        subscription.names_mut().rebase(&published);
        compared_as_sets += usize::from(subscription.covers_all(&published));

        for newest in [&published, &set(&entries[1..])] {
            assert_eq!(
                delivered.unlike(newest, &subscription),
                delivered.unlike_by_merging(newest, &subscription),
                "seed {seed}"
            );
        }
    }
    assert_eq!(compared_as_sets, 200);
}
