//! Quarantine, rollouts, a rollback and restarts, with four Envoys under load and two control plane processes. A client that
//! NACKs everything is connected to both all the time. Each scenario continues from the one before.
//!
//! `PORTOLAN_FIRST_REPLICA` can name this program from an earlier release, which then runs beside the current one.

mod fleet;
mod replica;

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use portolan_tests::TestError;
use portolan_tests::load::Answer;
use tokio::time::sleep;

use self::fleet::{Fleet, Proxy, first_replica};
pub(crate) use self::replica::serve;
use self::replica::{BAD_HOST, HOSTS};
use crate::mode::GRACE;

/// In this scenario, the canaries route to a closed port.
const UNHEALTHY: &str = "canary_unhealthy";

pub(crate) fn exit(result: Result<(), TestError>) -> ExitCode {
    result
        .inspect_err(|error| eprintln!("error: {error}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

pub(crate) async fn run(envoy: &Path) -> Result<(), TestError> {
    let fleet = &mut Fleet::start(envoy).await?;
    under_load(fleet, "quarantine", quarantine).await?;
    under_load(fleet, "rollback", rollback).await?;
    under_load(fleet, "restart_without_source", restart_without_source).await?;
    under_load(fleet, "canary_nacks", canary_nacks).await?;
    under_load(fleet, UNHEALTHY, canary_unhealthy).await?;
    under_load(fleet, "canary_overtaken", canary_overtaken).await?;
    under_load(fleet, "canary_crashes", canary_crashes).await
}

async fn under_load(
    fleet: &mut Fleet,
    name: &str,
    scenario: impl AsyncFnOnce(&mut Fleet) -> Result<(), TestError>,
) -> Result<(), TestError> {
    fleet.proxies.iter_mut().for_each(Proxy::start_load);
    scenario(fleet)
        .await
        .map_err(|error| format!("{name}: {error}"))?;
    // The load includes the removal of the old clusters.
    sleep(GRACE + Duration::from_millis(200)).await;
    let (mut total, mut lost) = (0, 0);
    for proxy in &mut fleet.proxies {
        let mut answers = proxy.stop_load().await;
        total += answers.len();
        answers.retain(|answer| !matches!(answer, Answer::Response(200, _)));
        lost += answers.len();
        if let Some(first) = answers
            .first()
            .filter(|_| name != UNHEALTHY || !proxy.id.starts_with("canary"))
        {
            return Err(format!(
                "{name}: {} lost {} requests, the first with {first:?}",
                proxy.id,
                answers.len()
            )
            .into());
        }
    }
    println!("{name:<22} {total} requests, {lost} lost on canaries, none on other nodes");
    Ok(())
}

fn ensure(condition: bool, otherwise: &str) -> Result<(), TestError> {
    condition.then_some(()).ok_or_else(|| otherwise.into())
}

async fn quarantine(fleet: &mut Fleet) -> Result<(), TestError> {
    let began = Instant::now();
    fleet.publish("invalid v2").await?;
    fleet
        .reports("/quarantine/0/virtual_host", &format!("s{BAD_HOST}"))
        .await?;
    let isolated = began.elapsed();
    fleet.add_envoy("late").await?;
    let others: Vec<_> = (0..HOSTS).filter(|host| *host != BAD_HOST).collect();
    for hosts in others.chunks(25) {
        fleet.serves(hosts, &["v2"]).await?;
    }
    fleet.serves(&[BAD_HOST], &["v1"]).await?;
    let nacks = fleet.counters("update_rejected").await?;
    ensure(nacks[4] == 0, "the late Envoy NACKed")?;

    let began = Instant::now();
    fleet.publish("invalid v3").await?;
    fleet.serves(&[0], &["v3"]).await?;
    let later = began.elapsed();
    ensure(
        nacks == fleet.counters("update_rejected").await?,
        "a later change was NACKed",
    )?;

    let began = Instant::now();
    fleet.publish("valid v4").await?;
    fleet.serves(&[BAD_HOST], &["v4"]).await?;
    println!(
        "quarantined after {isolated:.1?}; a later change took {later:.0?}, a valid one {:.0?}",
        began.elapsed()
    );
    fleet.proxies.pop();
    fleet.reports("/quarantine", "[]").await.map(drop)
}

async fn rollback(fleet: &mut Fleet) -> Result<(), TestError> {
    fleet.publish("valid v5").await?;
    fleet.serves(&[0], &["v5"]).await?;
    let status = fleet.reports("/rollback", "null").await?;
    let previous = status["history"][1]["id"].as_str().ok_or("no history")?;
    fleet.replicas[0]
        .command(&format!("rollback {previous}"))
        .await?;
    fleet.serves(&[0], &["v4"]).await?;
    fleet
        .reports("/rollback/reason", "operator")
        .await
        .map(drop)
}

/// The replicas differ by a patch release, because a move that an Envoy receives after a restart does not wait for its cluster.
async fn restart_without_source(fleet: &mut Fleet) -> Result<(), TestError> {
    fleet.publish("valid v6").await?;
    fleet.serves(&[0], &["v6"]).await?;
    // The program of 0.1.11 has no patch releases.
    if first_replica().is_none() {
        fleet.replicas[0]
            .command(&format!("valid v6.1 {}", fleet.upstream.address()))
            .await?;
        fleet.serves(&[0], &["v6.1", "v6"]).await?;
        // The Envoys with v6.1 reconnect to the disk with v6.
        fleet.restart(["b", "a"], "at-once").await?;
        fleet.reports("/restored", "true").await?;
        fleet.add_envoy("late").await?;
        fleet
            .serves(&[0], &["v6.1", "v6", "v6.1", "v6", "v6"])
            .await?;
        fleet.publish("valid v6.1").await?;
        fleet.serves(&[0], &["v6.1"]).await?;
        fleet.proxies.pop();
        fleet.reports("/restored", "false").await?;
        fleet.has_reconnected().await?;
    }
    fleet.publish("valid v7").await?;
    fleet.serves(&[0], &["v7"]).await
}

async fn canary_nacks(fleet: &mut Fleet) -> Result<(), TestError> {
    fleet.restart(["b", "a"], "steps").await?;
    fleet.publish("valid v7").await?;
    // The first model of a slow replica would overtake the rollout of the next one.
    fleet.reports("/restored", "false").await?;
    // A canary that gets v8 before it has ACKed v7 on its new stream has no fallback, and does not search.
    fleet.has_reconnected().await?;
    let nacks = fleet.counters("update_rejected").await?;
    fleet.publish_to_both_canaries("invalid v8").await?;
    fleet.reports("/events", "step 1: 2 nodes NACKed").await?;
    // The canary on an earlier release does not search after a rollback, so the quarantine has no quorum.
    if first_replica().is_none() {
        fleet.serves(&[0], &["v8", "v8", "v7", "v7"]).await?;
        fleet.end_health_checks().await?;
        fleet.serves(&[0], &["v8"]).await?;
        fleet.serves(&[BAD_HOST], &["v7"]).await?;
        fleet.publish("valid v7").await?;
        fleet.reports("/quarantine", "[]").await?;
    }
    fleet.serves(&[0], &["v7"]).await?;
    ensure(
        nacks[2..] == fleet.counters("update_rejected").await?[2..],
        "the invalid virtual host reached other nodes",
    )
}

async fn canary_unhealthy(fleet: &mut Fleet) -> Result<(), TestError> {
    fleet.end_health_checks().await?;
    fleet.command("valid v9 127.0.0.1:1").await?;
    fleet
        .reports(
            "/rollback/reason",
            "step 1: the health check failed: status 503",
        )
        .await?;
    fleet.serves(&[0], &["v7"]).await
}

async fn canary_overtaken(fleet: &mut Fleet) -> Result<(), TestError> {
    fleet.command("probe later").await?;
    let reloads = fleet.counters("config_reload").await?;
    for release in ["v10", "v11"] {
        fleet.publish(&format!("valid {release}")).await?;
        fleet.serves(&[0], &[release, release, "v7", "v7"]).await?;
    }
    fleet.reports("/events/1/kind", "rollout_overtaken").await?;
    ensure(
        reloads[2..] == fleet.counters("config_reload").await?[2..],
        "a change reached other nodes",
    )?;
    fleet.end_health_checks().await?;
    fleet.serves(&[0], &["v11"]).await?;
    fleet
        .reports("/events/0/kind", "rollout_completed")
        .await
        .map(drop)
}

async fn canary_crashes(fleet: &mut Fleet) -> Result<(), TestError> {
    fleet.command("probe later").await?;
    fleet.publish("valid v12").await?;
    fleet.serves(&[0], &["v12", "v12", "v11", "v11"]).await?;
    fleet.proxies.remove(1);
    fleet.reports("/rollout/acked", "1").await?;
    fleet.end_health_checks().await?;
    sleep(Duration::from_secs(5)).await;
    fleet.serves(&[0], &["v12", "v11", "v11"]).await?;
    fleet.add_envoy("canary-3").await?;
    fleet.serves(&[0], &["v12"]).await
}
