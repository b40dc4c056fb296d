use alloc::format;
use alloc::string::String;

use super::bed::Bed;
use crate::Event;
use crate::StepAsideReason::Reconnect;
use crate::transition::reconnect::resumed_resources::MAX_SURPLUS;

#[test]
fn a_reconnecting_client_keeps_its_clusters_and_gets_the_published_routes() {
    let mut bed = Bed::new("c1 r1>c1");
    bed.publish("c2>e2 r1>c2");
    bed.request("c*", "c1 c9");
    bed.request("r1", "r1>c1");
    assert_eq!(bed.turn(), "c1 c2>e2 c9? r1>c2");
}

#[test]
fn a_client_that_claims_far_more_names_than_exist_counts_as_unknown() {
    for (claims, is_kept) in [(MAX_SURPLUS + 2, true), (MAX_SURPLUS + 3, false)] {
        let mut bed = Bed::new("c0 c1");
        let claimed: String = (0..claims).map(|i| format!("c{i} ")).collect();
        bed.request("c*", &claimed);
        assert_eq!(bed.turn() != "c0 c1", is_kept);
    }
}

#[test]
fn a_route_that_precedes_its_cluster_after_a_reconnect_is_reported_once() {
    for (claimed_clusters, expected) in [("c1", 1), ("c1 c2>e2", 0)] {
        let mut bed = Bed::new("c1 r1>c1");
        bed.publish("c1 c2>e2 r1>c2");
        bed.request("c*", claimed_clusters);
        bed.request("r1", "r1>c1");
        bed.turn();
        bed.wait(1.0);
        let is_report = |event: &&Event| matches!(event, Event::SteppedAside { reason: Reconnect, awaits: Some(cluster), .. } if cluster.as_str() == "c2");
        assert_eq!(
            bed.events.iter().filter(is_report).count(),
            expected,
            "{claimed_clusters}"
        );
    }
}
