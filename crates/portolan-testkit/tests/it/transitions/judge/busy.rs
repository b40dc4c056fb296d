//! Histories with neighbours on a listener, and with ways that leave the listener or the stream.

use std::time::Duration;

use portolan_engine::StepAsideReason::{
    self, BackendLeft, ClusterReplaced, OtherStream, TimeLimit,
};
use portolan_engine::Transitions;
use portolan_testkit::EnvoyMux;

use super::config::Edit::{self, *};
use super::config::Front::Routes;
use super::config::Pick::{New, Old};
use super::config::Quality::{self, Eds, Invalid, Late, Static};
use super::config::{INNER, OWN};
use super::history::{Clusters, History, How, Run, Step};
use super::known::check;
use crate::transitions::harness::times;

/// Judges the publications, and expects these steps aside. Without any, no request for the first path may fail.
#[track_caller]
fn expect(steps_aside: &[StepAsideReason], first: &[Edit], publications: &[(&[Edit], u64)]) {
    check(first, publications);
    let step =
        |(edits, seconds): &(&[Edit], u64)| Step(How::Connected, edits.to_vec(), seconds * 1_000);
    for kind in portolan_cases::share(EnvoyMux::ALL) {
        let history = History {
            kind,
            latency: Duration::from_millis(10),
            clusters: Clusters::OnAds,
            first: first.to_vec(),
            steps: publications.iter().map(step).collect(),
        };
        let run = Run::play(&history, Transitions::Safe(times()));
        let transcript = run.pair.transcript();
        assert_eq!(run.steps_aside, steps_aside, "{kind:?}\n{transcript}");
        let mut moments = run.pair.client.moments.iter();
        let fails =
            moments.any(|of| of.since >= run.published[1].at && of.outcomes[0].is_failure());
        assert!(!fails || !steps_aside.is_empty(), "{kind:?}\n{transcript}");
    }
}

#[test]
fn a_move_loses_no_request_while_a_neighbours_backend_changes() {
    // The neighbour has a virtual host of its own in `r0`, and a route of the same host in `r1`.
    for (routes, quality) in [(0, Static), (1, Eds)] {
        let first = [
            Listener(0, Routes(routes), false),
            Route(routes, 1, Some(New(quality))),
        ];
        let moved = Route(routes, 0, Some(New(Late)));
        for neighbour in [Reuse(1), Empty(1), Drop(1)] {
            expect(&[], &first, &[(&[moved, neighbour], 6)]);
            expect(&[], &first, &[(&[moved], 3), (&[neighbour], 3)]);
        }
    }
}

#[test]
fn a_replaced_backend_ends_the_wait_if_its_requests_change() {
    let first = [
        Listener(0, Routes(1), false),
        Spare(Eds),
        Route(1, 1, Some(Old(0))),
    ];
    let moved = Route(1, 0, Some(New(Late)));
    for change in [Route(1, 1, None), Filter(0, Some(Old(2)))] {
        expect(
            &[ClusterReplaced],
            &first,
            &[(&[moved, change, Reuse(1)], 6)],
        );
    }
    let guarded = [Listener(0, Routes(1), false), Filter(0, Some(New(Eds)))];
    expect(&[ClusterReplaced], &guarded, &[(&[moved, Reuse(1)], 6)]);
}

#[test]
fn routes_do_not_wait_after_their_old_backend_was_scaled_to_zero() {
    for quality in [Late, Invalid] {
        let moved = [Route(0, 0, Some(Old(0))), Route(0, 1, Some(New(quality)))];
        let (first, emptied) = ([Spare(Eds), Route(1, 0, None)], Empty(2));
        // The second listener keeps the old backend in the publication.
        let first = [&first[..], &[Listener(1, Routes(2), false)]].concat();
        expect(
            &[BackendLeft],
            &first,
            &[(&[moved[0], moved[1], emptied], 30)],
        );
        expect(&[BackendLeft], &first, &[(&moved, 1), (&[emptied], 30)]);
        expect(&[BackendLeft], &first, &[(&[Empty(1)], 3), (&moved, 30)]);
    }
}

#[test]
fn a_ready_move_does_not_wait_long_for_an_empty_cluster_of_its_host() {
    let first = [Listener(0, Routes(1), false), Route(1, 1, Some(New(Eds)))];
    let to_empty = Route(1, 1, Some(New(Quality::Empty)));
    expect(&[], &first, &[(&[to_empty], 6), (&[Fill], 1)]);
    expect(
        &[TimeLimit],
        &first,
        &[(&[to_empty, Route(1, 0, Some(New(Eds)))], 6), (&[Fill], 1)],
    );
}

#[test]
fn an_empty_cluster_shortens_a_wait_only_if_its_weight_was_above_zero() {
    let moved = [Route(0, 0, Some(New(Late)))];
    let with_weight = |percent| [Spare(Eds), Empty(0), Canary(0, 0, Old(0), percent)];
    expect(&[], &with_weight(0), &[(&moved, 6)]);
    expect(&[BackendLeft], &with_weight(5), &[(&moved, 6)]);
}

#[test]
fn a_replaced_backend_ends_a_wait_only_if_its_weight_was_above_zero() {
    let with_weight = |percent| [Spare(Eds), Canary(0, 0, Old(0), percent)];
    let late = Some(New(Late));
    for change in [Route(0, 0, late), Filter(0, late)] {
        for (replaced, reason) in [(Empty(1), BackendLeft), (Reuse(1), ClusterReplaced)] {
            expect(&[], &with_weight(0), &[(&[change, replaced], 1)]);
            expect(
                &[],
                &with_weight(0),
                &[(&[change], 1), (&[replaced, Repair], 1)],
            );
            expect(&[reason], &with_weight(5), &[(&[change, replaced], 1)]);
        }
    }
}

#[test]
fn an_internal_listener_waits_with_its_callers() {
    let first = [Hop(0, 0), Hop(0, 1)];
    let (opened, closed) = (Route(INNER, 1, Some(Old(0))), Route(0, 1, None));
    let late = Some(New(Late));
    expect(&[], &first, &[(&[opened, closed, Filter(0, late)], 1)]);
    expect(&[], &first, &[(&[Route(0, 0, late), Route(0, 1, None)], 1)]);
    expect(&[], &[], &[(&[Hop(0, 1), InnerFilter(late)], 1)]);
}

#[test]
fn a_listener_does_not_wait_while_its_routes_change_on_another_stream() {
    let first = [Listener(0, Routes(OWN), false)];
    let opened = Route(OWN, 1, Some(Old(0)));
    for quality in [Late, Invalid] {
        let guard = Filter(0, Some(New(quality)));
        expect(&[OtherStream], &first, &[(&[opened, guard], 30)]);
    }
    expect(&[TimeLimit], &first, &[(&[Filter(0, Some(New(Late)))], 6)]);
}
