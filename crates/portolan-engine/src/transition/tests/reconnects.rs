use alloc::format;
use alloc::string::String;

use super::bed::Bed;
use crate::transition::reconnect::resumed_resources::MAX_SURPLUS;

#[test]
fn a_reconnecting_client_continues_from_its_versions() {
    let mut bed = Bed::new("c1 r1>c1");
    bed.publish("c2>e2 r1>c2");
    bed.request("c*", "c1 c9");
    bed.request("r1", "r1>c1");
    assert_eq!(bed.turn(), "c1 c2>e2 c9? r1>c1");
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
fn unrequested_routes_wait_only_for_clusters_that_a_reconnecting_client_lacks() {
    let mut bed = Bed::new("c1>e1 c2>e2 l1 r1>c1 r2>c2");
    for (names, claimed) in [("c*", "c1>e1"), ("l*", "l1")] {
        bed.request(names, claimed);
        assert_eq!(bed.turn(), "c1>e1 c2>e2 l1 r1>c1");
    }
}

#[test]
fn the_time_limit_restarts_when_a_reconnecting_client_requests_clusters() {
    let mut bed = Bed::new("c1 c2>e2 l1>c2 r1>c2");
    bed.request("l*", "l1");
    assert_eq!(bed.turn(), "c1 c2>e2 l1?");
    assert_eq!(bed.planner.deadline().map(|at| at.as_secs()), Some(20));
    bed.pass(15);
    bed.request("c*", "c1");
    bed.turn();
    bed.wait(1.0);
    assert_eq!(bed.wait(19.0), "c1 c2>e2 l1>c2 r1>c2");
}

#[test]
fn the_permitted_routes_of_the_previous_stream_apply_until_routes_are_sent() {
    let (mut bed, previous) = (Bed::new("c1 r1"), Some("previous".into()));
    bed.planner.restore_routes(previous.clone());
    for (names, claimed, applies) in [("c*", "c1", true), ("r1", "", false)] {
        bed.request(names, claimed);
        bed.turn();
        assert_eq!(bed.permitted_routes() == previous, applies);
    }
}
