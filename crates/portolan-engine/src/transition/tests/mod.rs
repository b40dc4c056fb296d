//! The planner without a session. Each step returns the permitted resources.

mod bed;
mod kept_plans;
mod reconnects;
mod unsubscriptions;

use alloc::format;
use core::time::Duration;

use portolan_core::well_known::ROUTE;

use self::bed::Bed;
use crate::Event;

#[test]
fn a_route_follows_its_new_cluster_and_precedes_the_removal_of_the_old_one() {
    let mut bed = Bed::serving("c1>e1 e1 r1>c1");
    assert_eq!(bed.publish("c2>e2 e2 r1>c2"), "c1>e1 c2>e2 e1 e2 r1>c1");
    assert_eq!(bed.ack("e"), "c1>e1 c2>e2 e1 e2 r1>c2");
    assert_eq!(bed.ack("r"), "c1>e1 c2>e2 e1 e2 r1>c2");
    assert_eq!(bed.wait(5.0), "c2>e2 e2 r1>c2");
    assert!(!bed.planner.is_delaying());
}

#[test]
fn a_delayed_cluster_keeps_endpoints_that_the_client_has_not_requested_yet() {
    let mut bed = Bed::new("c1>e1 e1 l1>c1");
    for names in ["c*", "l*"] {
        bed.request(names, "");
        bed.turn();
    }
    assert_eq!(bed.publish("c2>e2 e2 l1>c2"), "c1>e1 c2>e2 e1 e2 l1>c1");
    bed.request("e1 e2", "");
    assert_eq!(bed.turn(), "c1>e1 c2>e2 e1 e2 l1>c1");
}

#[test]
fn a_static_cluster_delays_its_route_only_for_a_possible_nack() {
    let mut bed = Bed::serving("c1 r1>c1");
    assert_eq!(bed.publish("c2 r1>c2"), "c1 c2 r1>c1");
    assert_eq!(bed.wait(0.5), "c1 c2 r1>c2");
    assert_eq!(bed.wait(60.0), "c2 r1>c2");
}

#[test]
fn a_cluster_that_never_warms_delays_each_change_by_the_short_wait() {
    let mut bed = Bed::serving("r1");
    assert_eq!(bed.publish("c1>e1 r1>c1"), "c1>e1 r1");
    assert_eq!(bed.wait(2.0), "c1>e1 r1>c1");
    let ended = Event::UpdateDelayEnded {
        type_url: ROUTE,
        name: "r1".into(),
        waited: Duration::from_secs(2),
        ready: false,
    };
    assert_eq!(bed.events.last(), Some(&ended));
    bed.publish("c1>e1 r1>c1 r2>c1");
    assert_eq!(bed.wait(2.0), "c1>e1 r1>c1 r2>c1");
}

#[test]
fn a_later_publication_does_not_extend_the_short_wait() {
    let mut bed = Bed::serving("l1");
    bed.publish("c1>e1 l1 r3>c1");
    bed.pass(1);
    assert_eq!(bed.publish("c1>e1 l1>r3 r3>c1"), "c1>e1 l1");
    assert_eq!(bed.wait(1.0), "c1>e1 l1>r3 r3>c1");
}

#[test]
fn a_nack_does_not_extend_the_short_wait() {
    let mut bed = Bed::serving("c1 r1>c1");
    bed.publish("c2 r1>c2");
    assert_eq!(bed.nack("c"), "c1 c2 r1>c1");
    assert_eq!(bed.wait(2.0), "c1 c2 r1>c2");
}

#[test]
fn a_replaced_listener_keeps_its_clusters_and_routes_while_it_drains() {
    let mut bed = Bed::serving("c1 c2 l1>c1>r1 r1>c2");
    bed.publish("l1");
    assert_eq!(bed.ack("l"), "c1 c2 l1 r1>c2");
    assert_eq!(bed.wait(605.0), "c2 l1 r1>c2");
    assert_eq!(bed.wait(20.0), "c2 l1");
}

#[test]
fn removed_routes_remain_while_a_listener_that_refers_to_them_is_in_flight() {
    let mut bed = Bed::serving("c1 l1");
    bed.publish("c1 l1>r3 r3>c1");
    assert_eq!(bed.publish("l1"), "c1 l1 r3>c1");
    assert_eq!(bed.turn(), "c1 l1 r3>c1");
    assert_eq!(bed.ack("l"), "c1 l1");
}

#[test]
fn a_listener_that_was_never_sent_does_not_drain() {
    let mut bed = Bed::serving("c1");
    bed.pace("l");
    bed.publish("c1 l1>c1");
    assert_eq!(bed.publish(""), "");
}

#[test]
fn a_listener_whose_replacement_is_delayed_keeps_routes_that_were_not_requested_yet() {
    let mut bed = Bed::serving("c1 l1>r3 r3>c1");
    assert_eq!(bed.publish("c2>e9 l1>c2"), "c1 c2>e9 l1>r3 r3>c1");
}

#[test]
fn the_request_for_another_type_does_not_end_the_delay_of_unrequested_routes() {
    let mut bed = Bed::new("l1 r1");
    for names in ["c*", "l*"] {
        bed.request(names, "");
        bed.turn();
    }
    bed.publish("c1>e1 l1 r1>c1");
    bed.request("e1", "");
    assert_eq!(bed.turn(), "c1>e1 l1 r1");
}

#[test]
fn the_rest_of_a_nacked_response_is_resent_if_it_delays_a_removal() {
    for (kept, resends) in [("", &["r1".into()][..]), ("c1", &[])] {
        let mut bed = Bed::serving("c1 c2 r1>c1");
        bed.publish("c1 c2 r1>c2 r2");
        bed.nack("r");
        bed.publish(&format!("{kept} c2 r1>c2"));
        assert_eq!(bed.resends, resends);
    }
}

#[test]
fn a_publication_that_does_not_cover_clusters_ends_all_delays() {
    let mut bed = Bed::serving("c1 l1>r1 r1>c1");
    bed.publish("c2>e9 l1 r2>c2");
    assert!(bed.planner.is_delaying());
    bed.uncover();
    assert!(!bed.planner.is_delaying());
}

#[test]
fn new_clusters_and_clients_without_clusters_need_no_plan() {
    let mut without_clusters = Bed::new("c1");
    without_clusters.request("l*", "");
    without_clusters.turn();
    for mut bed in [Bed::serving("c1"), without_clusters] {
        let before = bed.plans;
        bed.publish("c1 c2");
        assert_eq!(bed.plans, before);
    }
}
