//! The judge's part of the [record](crate::record): the messages of a history, and for how long its probes fail or are outdated.
//!
//! Here a pod can end soon after it has left the publications. The judge's verdict ignores that, because each wait would then be
//! worse than none. The record only compares two versions of the server, so it can count both sides of that trade.

use std::collections::BTreeSet;
use std::time::Duration;

use portolan_engine::Transitions;
use portolan_testkit::EnvoyMux;
use proptest::prelude::*;
use proptest::sample::select;

use super::config::Pick::New;
use super::config::{Edit, Health, Quality};
use super::everyday::weeks;
use super::health_and_catch_all::weeks_with_a_new_path;
use super::history::{Clusters, History, How, Published, Run, Step};
use super::probe::{Bodies, PROBES, values};
use super::{health_and_catch_all, histories_with_restarts};
use crate::record::{self, Behaviour};
use crate::transitions::harness::{secs, times};

/// Longer than any history.
const FOREVER: Duration = secs(86_400);

#[test]
fn the_record_of_moves_is_unchanged() {
    compare("moves", 320, health_and_catch_all::histories());
}

#[test]
fn the_record_of_restarts_is_unchanged() {
    compare("restarts", 200, histories_with_restarts());
}

/// The first move goes to a cluster with health checks, and its route also gets a slow cluster with the weight 0.
#[test]
fn the_record_of_idle_clusters_is_unchanged() {
    let parts = (weeks(), select(vec![Health::Fast, Health::Slow]));
    let histories = parts.prop_map(|(mut history, health)| {
        history.first.push(Edit::HealthChecks(health));
        // A week uses one of these two route configurations.
        for routes in [0, 1] {
            history.steps[0]
                .1
                .push(Edit::Canary(routes, 0, New(Quality::Late), 0));
        }
        history
    });
    compare("idle_clusters", 64, histories);
}

/// The first move goes to a ready cluster, beside a new service that starts late. A longer wait outlasts the old pod.
#[test]
fn the_record_of_new_services_is_unchanged() {
    let histories = weeks_with_a_new_path().prop_map(|mut history| {
        for routes in [0, 1] {
            let moved = Edit::Route(routes, 0, Some(New(Quality::Eds)));
            history.steps[0].1.push(moved);
        }
        history
    });
    compare("new_services", 32, histories);
}

fn compare(name: &str, seeds: u32, histories: impl Strategy<Value = History>) {
    let inputs = (histories, select(vec![secs(3), FOREVER]));
    record::compare(name, seeds, &inputs, |(history, pod_grace)| {
        measure(&Run::play(history, Transitions::Safe(times())), *pod_grace)
    });
}

/// A pod serves for `pod_grace` after the publication that removed it.
fn measure(run: &Run, pod_grace: Duration) -> Behaviour {
    let moments = &run.pair.client.moments;
    let published = &run.published;
    let mut changes = BTreeSet::from([run.pair.now()]);
    changes.extend(moments.iter().map(|moment| moment.since));
    for publication in published {
        changes.extend([publication.at, publication.at + pod_grace]);
    }
    // Envoy has started with the second publication.
    let changes = Vec::from_iter(changes.range(published[1].at..=run.pair.now()).copied());
    let expected = Vec::from_iter(
        published
            .iter()
            .map(|publication| publication.bodies.outcomes()),
    );
    let newest_at = |time| published.partition_point(|publication| publication.at <= time) - 1;

    let mut failed = Duration::ZERO;
    let mut outdated = Duration::ZERO;
    for (&from, &to) in changes.iter().zip(&changes[1..]) {
        let envoy = &moments[moments.partition_point(|moment| moment.since <= from) - 1];
        let newest = newest_at(from);
        let running = pods_of(&published[newest_at(from.saturating_sub(pod_grace))..=newest]);
        for (probe, wanted) in (0..PROBES).zip(&expected[newest]) {
            let outcome = &envoy.outcomes[probe];
            // A 404 for a new path is no better than a 503. Otherwise each longer wait for a new service would look like a gain.
            let is_lost = !outcome.is_served()
                || (outcome != wanted && needs_ended_pod(&envoy.bodies, probe, &running));
            if is_lost && wanted.is_meant_for_backend() {
                failed += to - from;
            }
            if outcome != wanted && !wanted.is_failure() {
                outdated += to - from;
            }
        }
    }
    Behaviour {
        conversation: format!(
            "{}steps aside: {:?}\n",
            run.pair.transcript(),
            run.steps_aside
        ),
        failed,
        outdated,
    }
}

fn pods_of(publications: &[Published]) -> BTreeSet<&str> {
    let bodies = publications
        .iter()
        .flat_map(|publication| publication.bodies.0.values());
    bodies
        .filter_map(|body| values(body, "host").next())
        .collect()
}

/// Whether the backend of a probe has ended, or that of one of its filters.
fn needs_ended_pod(envoy: &Bodies, probe: usize, running: &BTreeSet<&str>) -> bool {
    let (_, visited) = envoy.probe(probe);
    let mut pods = visited
        .iter()
        .filter_map(|key| values(envoy.0.get(key)?, "host").next());
    pods.any(|pod| !running.contains(pod))
}

#[test]
fn a_probe_fails_from_the_end_of_its_old_pod_until_the_move() {
    let moved = Edit::Route(0, 0, Some(New(Quality::Late)));
    let history = History {
        kind: EnvoyMux::Delta,
        latency: Duration::ZERO,
        clusters: Clusters::OnAds,
        first: Vec::new(),
        steps: vec![Step(How::Connected, vec![moved], 8_000)],
    };
    let safe = Run::play(&history, Transitions::Safe(times()));
    assert_eq!(measure(&safe, FOREVER).failed, Duration::ZERO);
    assert_eq!(measure(&safe, secs(3)).failed, secs(5));
    let ordered = Run::play(&history, Transitions::Ordered);
    assert_eq!(measure(&ordered, FOREVER).failed, secs(8));
}
