//! A deleted host and its backend are unused only when no node serves them.

use std::time::Duration;

use portolan::steering::{RolloutPlan, Steering, Step, Until};
use portolan::tracked::PartState::{self, Unused, Withheld};
use portolan::tracked::{PartWatch, RowWatch};
use tokio::time::{sleep, timeout};

use super::bed::{
    BACKEND, FAILS, HOST, HOSTS, Host, NACKED, Plane, Proxy, QUIET, Switch, Verdict, builder,
    delete, last_of, set, start,
};

/// Follows the host `a` with one kind of watch, and its backend with the other.
struct Finalizer {
    hosts: RowWatch<String, Host>,
    backends: PartWatch<String>,
    proxies: [Proxy; 2],
}

impl Finalizer {
    async fn start(plane: &Plane) -> Self {
        let mut finalizer = Self {
            hosts: plane.watch_parts(HOST).with_rows(HOSTS),
            backends: plane.watch_parts(BACKEND),
            proxies: [
                Proxy::connect(plane, "1").await,
                Proxy::connect(plane, "2").await,
            ],
        };
        finalizer.last_of_backend().await;
        finalizer
    }

    async fn last_of_backend(&mut self) -> Option<(usize, PartState)> {
        let mut last = None;
        while let Ok(Some((key, status))) = timeout(QUIET, self.backends.next()).await {
            if *key == *"a" {
                last = Some((status.groups, status.state()));
            }
        }
        last
    }

    async fn expect(&mut self, state: PartState) {
        assert_eq!(last_of(&mut self.hosts, "a").await, Some((None, state)));
        assert_eq!(self.last_of_backend().await, Some((0, state)));
        let is_served = self.proxies.iter().any(|proxy| proxy.prefix("a").is_some());
        assert_eq!(is_served, state == Withheld);
    }
}

#[tokio::test(start_paused = true)]
async fn a_mass_deletion_is_withheld_until_it_is_confirmed() {
    let plane = start(builder()).await;
    let mut finalizer = Finalizer::start(&plane).await;
    for key in 'a'..='k' {
        delete(&plane, &key.to_string());
    }
    finalizer.expect(Withheld).await;
    assert_eq!(
        plane.part_status(HOST, "a").to_string(),
        "may still serve; withheld: the mass deletion guard has denied the whole model"
    );
    plane
        .publisher()
        .confirm_deletion(&"edge".to_owned())
        .await
        .unwrap();
    finalizer.expect(Unused).await;
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_withheld_while_a_gate_denies_it_or_panics() {
    for verdict in [Verdict::Deny, Verdict::Panic] {
        let gate = Switch::default();
        let plane = gate.start().await;
        let mut finalizer = Finalizer::start(&plane).await;
        gate.set(verdict);
        delete(&plane, "a");
        finalizer.expect(Withheld).await;
        gate.set(Verdict::Allow);
        set(&plane, "b", 1, "/");
        finalizer.expect(Unused).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_withheld_while_nodes_nack_another_host() {
    let plane = start(builder()).await;
    let mut finalizer = Finalizer::start(&plane).await;
    set(&plane, "b", 1, NACKED);
    sleep(QUIET).await;
    delete(&plane, "a");
    finalizer.expect(Withheld).await;
    set(&plane, "b", 2, "/");
    finalizer.expect(Unused).await;
}

#[tokio::test(start_paused = true)]
async fn a_rollback_withholds_a_completed_deletion_also_of_a_failed_host() {
    for prefix in ["/x", FAILS] {
        let plane = start(builder().with_steering(Steering::builder())).await;
        let steering = plane.steering().unwrap();
        let mut finalizer = Finalizer::start(&plane).await;
        let first = steering.status("edge").unwrap().history[0].id;
        set(&plane, "a", 1, prefix);
        sleep(QUIET).await;
        delete(&plane, "a");
        finalizer.expect(Unused).await;
        steering
            .rollback("edge", first, Until::Released)
            .await
            .unwrap();
        finalizer.expect(Withheld).await;
        steering.release("edge").await.unwrap();
        finalizer.expect(Unused).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_withheld_during_its_rollout_and_not_during_the_next_one() {
    let soak_time = Duration::from_secs(200);
    let canary = Step::nodes(|node| node.id() == "1").with_soak_time(soak_time);
    let steering = Steering::builder().with_rollout(RolloutPlan::new([canary]));
    let plane = start(builder().with_steering(steering)).await;
    let mut finalizer = Finalizer::start(&plane).await;
    delete(&plane, "a");
    finalizer.expect(Withheld).await;
    sleep(2 * soak_time).await;
    finalizer.expect(Unused).await;

    set(&plane, "b", 1, "/x");
    assert_eq!(last_of(&mut finalizer.hosts, "a").await, None);
    assert_eq!(finalizer.last_of_backend().await, None);
    assert_eq!(plane.part_status(HOST, "b").state(), Withheld);
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_withheld_for_ten_minutes_after_the_last_node_has_disconnected() {
    let plane = start(builder()).await;
    let mut hosts = plane.watch_parts(HOST).with_rows(HOSTS);
    drop(Proxy::connect(&plane, "1").await);
    sleep(QUIET).await;
    delete(&plane, "a");
    assert_eq!(last_of(&mut hosts, "a").await, Some((None, Withheld)));
    sleep(Duration::from_mins(10)).await;
    assert_eq!(last_of(&mut hosts, "a").await, Some((None, Unused)));
}

#[tokio::test(start_paused = true)]
async fn a_deletion_is_reported_again_only_if_a_node_reconnects_with_the_host() {
    let plane = start(builder()).await;
    let mut hosts = plane.watch_parts(HOST).with_rows(HOSTS);
    let _stays = Proxy::connect(&plane, "stays").await;
    for id in ["crashed", "cut off"] {
        drop(Proxy::connect(&plane, id).await);
    }
    sleep(QUIET).await;
    delete(&plane, "a");
    assert_eq!(last_of(&mut hosts, "a").await, Some((None, Unused)));

    let _new = Proxy::silent(&plane, "new", false).await;
    let _restarted = Proxy::silent(&plane, "crashed", false).await;
    assert_eq!(last_of(&mut hosts, "a").await, None);

    let resumed = Proxy::silent(&plane, "cut off", true).await;
    assert_eq!(last_of(&mut hosts, "a").await, Some((None, Withheld)));
    resumed.answers.send_replace(true);
    assert_eq!(last_of(&mut hosts, "a").await, Some((None, Unused)));
}
