//! The upstream filters of the members of aggregate and composite clusters.

use std::sync::Arc;

use portolan_consistency::Checker;
use portolan_core::Resource;
use portolan_core::well_known::CLUSTER;
use portolan_resources::build::all_setters::*;
use portolan_resources::{TypedResource as _, build};

use super::parts::*;
use crate::world::{resource, snapshot};

const COMPOSITE: &str = r#"cluster_type { name: "c" typed_config { [@ext.clusters.composite.v3.ClusterConfig] { clusters { name: "member" } } } }"#;
const CODEC: &str = "[@ext.filters.http.upstream_codec.v3.UpstreamCodec] {}";
const MUTATION: &str = "[@ext.filters.http.header_mutation.v3.HeaderMutation] {}";

fn member(filters: &str) -> Resource {
    let filters = format!("{filters} {}", filter("codec", CODEC));
    resource(&CLUSTER, "member", &protocol(&filters))
}

#[test]
fn a_members_filter_is_reported_unless_its_owner_has_it_too() {
    let mutation = filter("headers", MUTATION);
    for kind in [AGGREGATE, COMPOSITE] {
        assert_found(
            [web(kind), member(&mutation)],
            r#"does not run this member's upstream filter "headers""#,
        );
        assert_silent([web(kind), member("")]);
        assert_silent([
            web(&format!("{kind} {}", protocol(&mutation))),
            member(&mutation),
        ]);
    }
}

#[test]
fn an_edit_of_only_the_member_updates_the_finding() {
    let mut checker = Checker::new(Arc::new(all_checks()));
    for (filters, count) in [
        (String::new(), 0),
        (filter("headers", MUTATION), 1),
        (String::new(), 0),
    ] {
        let report = checker.check(&snapshot([web(AGGREGATE), member(&filters)]));
        assert_eq!(report.advisories().len(), count);
    }
}

#[test]
fn a_failover_runs_the_filters_of_each_backend() {
    let [first, second] = ["first", "second"]
        .map(|name| build::eds_cluster(name).with_credential("authorization", name));
    let failover = build::failover("chat", [&first, &second]).unwrap();
    let clusters = failover.clusters().iter().chain([&first, &second]);
    let resources = Vec::from_iter(clusters.map(|cluster| cluster.to_resource().build().unwrap()));
    assert_silent::<5>(resources.try_into().unwrap());
}
