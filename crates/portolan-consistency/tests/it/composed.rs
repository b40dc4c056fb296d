//! A route configuration that consists of shared hosts has the findings, the references and the version of its whole body.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::sync::Arc;
use std::time::Duration;

use portolan_analysis::EnvoyReferences;
use portolan_analysis::pieces::Pieces;
use portolan_consistency::schema::{RegexLimit, Validator};
use portolan_consistency::{Checker, Checks, Finding, FindingKind, Policy, Report};
use portolan_core::internal::protobuf::with_bytes_fields;
use portolan_core::internal::{Composed, Segment, is_confidential, split_at_hosts};
use portolan_core::well_known::{CLUSTER, ROUTE};
use portolan_core::{Facts, ReadyWhen, Reference, References, Resource, Snapshot, TypeUrl};
use portolan_resources::build::all_setters::*;
use portolan_resources::{AddTyped, build};
use portolan_types::Any;
use portolan_types::envoy::config::route::v3::route_action::{
    ClusterSpecifier, RequestMirrorPolicy,
};
use portolan_types::envoy::config::route::v3::{Route, RouteConfiguration, route::Action};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message;
use prost::bytes::Bytes;

/// A route configuration is divided if its entry has this length, so a long version divides any body.
const LARGE: usize = 2048;
const ROUTE_KINDS: usize = 16;
const FIELD_KINDS: usize = 13;

fn route(kind: usize, cluster: &str) -> Route {
    let plain = build::prefix_route("/", cluster);
    let with_config = |config: Any| {
        let mut route = build::prefix_route("/config", cluster);
        route.typed_per_filter_config.insert("f".to_owned(), config);
        route
    };
    match kind {
        0 => plain.with_timeout(Duration::from_secs(2)),
        1 => build::prefix_route("/m", "a")
            .with_mirror(cluster, 100.0)
            .unwrap(),
        2 => build::weighted_route("/w", [(cluster, 0), ("b", 1)]),
        3 => build::direct_response("/d", 200, "more than ten bytes"),
        // An error, and a warning unless the limit of expressions is known.
        4 => plain.with_path_regex("("),
        5 => plain.with_path_regex("/[a-z]{200}"),
        // Only a route configuration that ignores parameters can shadow one of these by the other.
        6 => plain.with_exact_path("/p"),
        7 => build::prefix_route("/p;", cluster),
        8 => plain.with_header_affinity("x-user"),
        9 => with_config(Any {
            type_url: "type.googleapis.com/xds.type.v3.TypedStruct".to_owned(),
            value: with_bytes_fields(&[(1, b"a/envoy.config.route.v3.FilterConfig")]),
        }),
        // A reference, and then a field that is cut off.
        10 => with_config(Any {
            type_url: "type.googleapis.com/envoy.config.route.v3.Route".to_owned(),
            value: [&plain.encode_to_vec()[..], b"\x12"].concat().into(),
        }),
        11 => {
            let query = if cluster == "a" { "a=1&b=2" } else { "b=2&a=1" };
            build::prefix_route(
                "/u",
                format!("xdstp://x/envoy.config.cluster.v3.Cluster/c?{query}"),
            )
        }
        12 => {
            let mut route = build::prefix_route("/h", cluster);
            if let Some(Action::Route(action)) = &mut route.action {
                action.cluster_specifier = Some(ClusterSpecifier::ClusterHeader("x-to".to_owned()));
            }
            route
        }
        13 => build::direct_response("/k", 200, "-----BEGIN PRIVATE KEY-----"),
        _ => plain,
    }
}

/// Encoded fields beside the hosts.
fn other_field(kind: usize) -> Vec<u8> {
    let mut routes = RouteConfiguration::default();
    match kind {
        0 => routes.validate_clusters = Some(true),
        1 => routes.max_direct_response_body_size_bytes = Some(10),
        2 => routes.max_direct_response_body_size_bytes = Some(0),
        3 => routes.ignore_path_parameters_in_path_matching = true,
        4 => routes = build::vhds_route_configuration("r"),
        5 => routes.request_mirror_policies.push(RequestMirrorPolicy {
            cluster: "c".to_owned(),
            ..RequestMirrorPolicy::default()
        }),
        6 => routes.request_headers_to_remove.push("host".to_owned()),
        7 => routes.name = "other".to_owned(),
        8 => routes = routes.without_filter("f"),
        9 => routes.internal_only_headers.push("x-group".to_owned()),
        // An unknown field, `virtual_hosts` as a number, and a field that is cut off.
        10 => return b"\xa2\x06\x01x".to_vec(),
        11 => return b"\x10\x01".to_vec(),
        _ => return b"\x12\x7f".to_vec(),
    }
    routes.encode_to_vec()
}

prop_compose! {
    /// A host as a field of a route configuration. Few names and domains exist, so some repeat.
    fn host()(
        name in "(portolan\\.withheld/?)?[a-e]",
        domains in vec("[a-zA-C][0-2]", 1..3),
        routes in vec((prop_oneof![0..ROUTE_KINDS, Just(ROUTE_KINDS)], "[a-d]"), 0..3),
        has_unknown_field in prop::bool::weighted(0.1),
        damage in prop::option::weighted(0.05, (any::<Index>(), any::<u8>())),
    ) -> Vec<u8> {
        let routes = routes.iter().map(|(kind, cluster)| route(*kind, cluster));
        let mut host = build::virtual_host(name, domains, routes).encode_to_vec();
        if has_unknown_field {
            host.extend(b"\xa2\x06\x01x");
        }
        if let Some((at, byte)) = damage {
            *at.get_mut(&mut host) = byte;
        }
        let mut field = Vec::new();
        prost::encoding::bytes::encode(2, &host, &mut field);
        field
    }
}

prop_compose! {
    /// Route configurations that take their hosts from the same few, with other fields at any position.
    fn bodies()(
        hosts in vec(host(), 6),
        choices in vec((prop::sample::subsequence(vec![0, 1, 2, 3, 4, 5], 0..6).prop_shuffle(), vec((0..FIELD_KINDS, any::<Index>()), 0..3)), 2..6),
    ) -> Vec<Vec<u8>> {
        let mut bodies = Vec::new();
        for (chosen, other_fields) in choices {
            let mut fields = Vec::from_iter(chosen.into_iter().map(|at| hosts[at].clone()));
            for (kind, at) in other_fields {
                fields.insert(at.index(fields.len() + 1), other_field(kind));
            }
            bodies.push([b"\x0a\x01r".to_vec(), fields.concat()].concat());
        }
        bodies
    }
}

/// Finds other references than Envoy's reader does.
#[derive(Debug)]
struct ByLength;

impl References for ByLength {
    fn facts(&self, type_url: &TypeUrl, body: &Bytes) -> Facts {
        if *type_url != ROUTE || body.len().is_multiple_of(2) {
            return Facts::default();
        }
        let cluster = Reference::new(CLUSTER, body.len().to_string(), "name");
        Facts::new([cluster], ReadyWhen::Acked)
    }
}

/// The checks of three publish loops in one process, each with its reader.
fn loops() -> [(Arc<Checks>, Arc<dyn References>); 3] {
    let few_violations = Validator::new().with_most(2);
    let all = [
        Checks::default().with_policy(FindingKind::Shadowed, Policy::Warn),
        Checks::new(ByLength).with_schema(few_violations),
        Checks::all(RegexLimit::RAISED),
    ];
    let of_server: Arc<dyn References> = Arc::new(ByLength);
    let mut first_readers = [None, None, Some(of_server)].into_iter();
    all.map(|mut checks| {
        let reader = checks.read_after(first_readers.next().flatten());
        (Arc::new(checks), reader)
    })
}

fn snapshot(routes: &Resource) -> Snapshot {
    let address = ([127, 0, 0, 1], 80).into();
    let mut out = Snapshot::builder();
    out.add(&build::http_listener("l", address, "r")).unwrap();
    for name in ["a", "b", "c"] {
        out.add(&build::static_cluster(name, [address])).unwrap();
    }
    out.put_entry(routes.clone());
    out.build()
}

/// Settings without effect have the order of the segments, so only their order does not count.
fn findings(report: &Report) -> Vec<String> {
    let describe =
        |finding: &Finding| format!("{:?} {} {finding}", finding.policy(), finding.path());
    let (without_effect, others): (Vec<_>, Vec<_>) = (report.findings().iter())
        .chain(report.advisories())
        .partition(|finding| finding.kind() == FindingKind::NoEffect);
    let mut described = Vec::from_iter(without_effect.into_iter().map(describe));
    described.sort();
    described.extend(others.into_iter().map(describe));
    described
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn shared_hosts_give_the_findings_and_references_of_the_whole_body(bodies in bodies()) {
        let loops = loops();
        let mut checkers = loops.each_ref().map(|(checks, _)| Checker::new(Arc::clone(checks)));
        // The hosts keep their results as long as a resource has them.
        let mut in_use = Vec::new();
        for body in bodies {
            let builder = Resource::builder(ROUTE, "r", body);
            for ((checks, reader), checker) in loops.iter().zip(&mut checkers) {
                let whole = builder.clone().build().unwrap();
                let composed = builder.clone().version("1".repeat(LARGE)).build().unwrap();
                prop_assume!(Composed::of(&whole).is_none());

                let report = checker.check(&snapshot(&composed));
                prop_assert!(Composed::of(&composed).is_some());
                prop_assert_eq!(findings(&report), findings(&checks.check(&snapshot(&whole))));
                let [facts, expected] = [&composed, &whole].map(|routes| routes.facts(&**reader));
                prop_assert_eq!(facts, expected);
                prop_assert_eq!(facts.may_choose_cluster(), expected.may_choose_cluster());
                prop_assert_eq!(is_confidential(&composed), is_confidential(&whole));
                in_use.push(composed);
            }
        }
    }

    #[test]
    fn shared_hosts_give_the_changed_pieces_of_the_whole_body(bodies in bodies()) {
        let [whole, composed] = [1, LARGE].map(|len| {
            let snapshots = Vec::from_iter(bodies.iter().map(|body| {
                let builder = Resource::builder(ROUTE, "r", body.clone());
                snapshot(&builder.version("1".repeat(len)).build().unwrap())
            }));
            let reader = EnvoyReferences::default();
            let mut changes = Vec::new();
            for old in &snapshots {
                changes.extend(snapshots.iter().map(|new| Pieces::new(old, new, &reader).changed(&ROUTE)));
            }
            changes
        });
        prop_assert_eq!(composed, whole);
    }

    /// Unlike the bodies above, these have enough references for a shared list.
    #[test]
    fn segments_give_the_version_and_references_of_the_whole_body(bodies in bodies(), plain_hosts in 50..80) {
        let hosts = (0..plain_hosts).map(|number| {
            let name = format!("service-{number}");
            build::virtual_host(&name, [&name], [build::prefix_route("/", &name)])
        });
        let start = build::route_configuration("r", hosts).encode_to_vec();
        for end in bodies {
            let body = Bytes::from([&start[..], &end].concat());
            let segments = split_at_hosts(&body).into_iter().map(Segment::shared);
            let composed = Resource::builder_of_segments("r".into(), segments.collect()).build().unwrap();
            prop_assert!(Composed::if_divided(&composed).is_some());
            let whole = Resource::builder(ROUTE, "r", body.clone()).build().unwrap();
            prop_assert_eq!(composed.version(), whole.version());
            let reader = EnvoyReferences::default();
            prop_assert_eq!(composed.facts(&reader), &reader.facts(&ROUTE, &body));
        }
    }
}
