use std::assert_matches;

use super::*;
use crate::well_known::{CLUSTER, ROUTE};

fn resource(body: &'static [u8]) -> Resource {
    Resource::builder(CLUSTER, "a", body).build().unwrap()
}

#[test]
fn the_delta_entry_ends_with_the_sotw_entry_which_ends_with_the_body() {
    let r = resource(b"body");
    let delta = r.entry(EntryForm::Delta);
    let sotw = r.entry(EntryForm::Sotw);
    assert!(delta.ends_with(&sotw));
    assert!(sotw.ends_with(&r.body()));
    assert_eq!(r.body(), &b"body"[..]);
    assert_eq!(delta.as_ptr_range().end, r.body().as_ptr_range().end);
}

#[test]
fn a_resource_does_not_keep_the_buffer_of_its_body() {
    for (type_url, len) in [(CLUSTER, 10), (ROUTE, 10), (ROUTE, 10_000)] {
        let mut oversized = Vec::with_capacity(2 * len);
        oversized.resize(len, 1);
        let body = Bytes::from(oversized);
        let resource = Resource::builder(type_url, "a", body.clone()).build();
        assert!(body.is_unique());
        assert_eq!(resource.unwrap().body(), body);
    }
}

#[test]
fn b51_virtual_hosts_are_on_demand_by_default() {
    let host = || Resource::builder(VIRTUAL_HOST, "r/a", &b"1"[..]);
    assert!(host().build().unwrap().on_demand());
    assert!(!host().on_demand(false).build().unwrap().on_demand());
    assert!(!resource(b"1").on_demand());
}

#[test]
fn the_version_depends_only_on_the_content() {
    assert_eq!(resource(b"1").version(), resource(b"1").version());
    assert_ne!(resource(b"1").version(), resource(b"2").version());
    let with_ttl = Resource::builder(CLUSTER, "a", &b"1"[..])
        .ttl(Duration::from_secs(1))
        .build()
        .unwrap();
    assert_eq!(with_ttl.version(), resource(b"1").version());
    let with_alias = Resource::builder(CLUSTER, "a", &b"1"[..])
        .alias("b")
        .build()
        .unwrap();
    assert_ne!(with_alias.version(), resource(b"1").version());
}

#[test]
fn the_content_version_does_not_change_between_releases() {
    assert_eq!(
        resource(b"body").version().as_str(),
        "5c60a5b206132f05bd1f58d0e90030fc"
    );
}

#[test]
fn a_custom_version_is_sent_and_part_of_the_identity() {
    let build = |version: &str, body: &'static [u8]| {
        Resource::builder(CLUSTER, "a", body)
            .version(version)
            .build()
            .unwrap()
    };
    let v1 = build("v1", b"x");
    assert_eq!(v1.version(), &"v1");
    assert!(v1.same_content(&build("v1", b"x")));
    assert!(!v1.same_content(&build("v1", b"y")));
    assert!(!v1.same_content(&build("v2", b"x")));
}

#[test]
fn b63_building_an_equal_resource_returns_the_previous_one() {
    let first = resource(b"1");
    let again = Resource::builder(CLUSTER, "a", &b"1"[..])
        .build_onto(Some(&first))
        .unwrap();
    assert!(first.is_same_value(&again));
    let ttl = Resource::builder(CLUSTER, "a", &b"1"[..])
        .ttl(Duration::from_secs(1))
        .build_onto(Some(&first))
        .unwrap();
    assert!(!first.is_same_value(&ttl));
}

#[test]
fn c304_a_ttl_that_cannot_be_encoded_is_an_error() {
    let build = |ttl| Resource::builder(CLUSTER, "a", &b""[..]).ttl(ttl).build();
    for ttl in [Duration::ZERO, Duration::MAX] {
        let error = build(ttl).unwrap_err();
        assert_matches!(error, ResourceError::InvalidTtl { .. }, "{error}");
    }
    assert!(build(Duration::from_nanos(1)).is_ok());
}

#[test]
fn names_and_types_are_required() {
    let unnamed = Resource::builder(CLUSTER, "", &b""[..]).build();
    assert_matches!(unnamed, Err(ResourceError::Unnamed { .. }));
    let untyped = Resource::builder("", "a", &b""[..]).build();
    assert_matches!(untyped, Err(ResourceError::Untyped { .. }));
}

#[test]
fn c337_a_name_in_url_form_must_have_the_type_of_the_resource() {
    for name in [
        "xdstp://a/other.Type/x",
        "xdstp:///",
        "xdstp://a/envoy.config.cluster.v3.Cluster/x#f",
    ] {
        let named = Resource::builder(CLUSTER, name, &b""[..]).build();
        assert_matches!(named, Err(ResourceError::InvalidName { .. }), "{name}");
        let aliased = Resource::builder(CLUSTER, "a", &b""[..])
            .alias(name)
            .build();
        assert_matches!(aliased, Err(ResourceError::InvalidName { .. }), "{name}");
    }
}

#[test]
fn c332_a_resource_can_be_sent_with_another_spelling_of_its_name() {
    let build = |name: &str, alias: &str| {
        let builder = Resource::builder(CLUSTER, name, &b"body"[..]);
        builder.alias(alias).version("1").build().unwrap()
    };
    let resource = build("a", "b");
    assert!(resource.respelled(|_| None).is_none());
    let respell = |name: &Name| Some(Name::from(format!("long/{name}")));
    let respelled = resource.respelled(respell).unwrap();
    assert_eq!(respelled.name().as_str(), "long/a");
    let expected = build("long/a", "long/b");
    for form in [EntryForm::Delta, EntryForm::Sotw] {
        assert_eq!(respelled.entry(form), expected.entry(form));
    }
    assert_eq!(respelled.body(), resource.body());
    assert!(respelled.same_content(&resource));
}
