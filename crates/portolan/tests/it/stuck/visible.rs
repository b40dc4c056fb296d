//! Each cause appears in the JSON of the fleet and in the metrics within two seconds, and ends with its repair. The page
//! builds its headline from the titles in this JSON; `tests/real/page` reads it in a browser.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use axum::Router;
use metrics_exporter_prometheus::{PrometheusBuilder, PrometheusHandle};
use portolan::consistency::Checks;
use portolan::core::Resource;
use portolan::core::well_known::{CLUSTER, ENDPOINT};
use portolan::prelude::*;
use portolan::steering::{Steering, Until};
use portolan::translator::{Follower, MassDeletionGuard, SourceState};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::yield_now;
use tokio::time::advance;

use super::bed::{
    ByName, Content, Database, Fault, Model, Plane, builder, denied, edge, get, host, start,
};
use crate::failing_store::FailingStore;

const AGE: &str = "portolan_unpublished_change_age_seconds";
const FROZEN: &str = "portolan_frozen_resources";

fn good() -> Model {
    Model::services(12, 1000)
}

/// Moves the clock in steps. It does not move by itself while a translator hangs.
async fn pass(seconds: u64) {
    for _ in 0..seconds * 10 {
        advance(Duration::from_millis(100)).await;
        yield_now().await;
    }
}

/// A control plane with every gate, and the views of an operator.
struct Watched {
    plane: Plane,
    routes: Router,
    metrics: PrometheusHandle,
    store: Arc<AtomicBool>,
}

impl Watched {
    async fn new(metrics: PrometheusHandle) -> Self {
        let store = FailingStore::default();
        let fails = Arc::clone(&store.fails);
        let guard = MassDeletionGuard::default().with_max_endpoint_percent(50);
        let builder = builder()
            .with_checks(Checks::strict())
            .with_gate(ByName)
            .with_steering(Steering::builder().with_decisions(store))
            .with_publish_loop(|publish_loop| publish_loop.with_mass_deletion_guard(guard));
        let plane = start(builder, good()).await;
        Self {
            routes: plane.admin().routes(),
            plane,
            metrics,
            store: fails,
        }
    }

    fn metric(&self, series: &str) -> f64 {
        let all = self.metrics.render();
        let value = all.lines().find_map(|line| line.strip_prefix(series));
        let value = value.unwrap_or_else(|| panic!("{series}: {all}"));
        value.trim().parse().unwrap()
    }

    /// The only problem, after two seconds.
    async fn problem(&self, cause: &str, reason: &str, series: &str) -> Value {
        pass(2).await;
        let fleet = get(&self.routes, "/api/v1/fleet").await;
        let [problem] = &fleet["problems"].as_array().unwrap()[..] else {
            panic!("{cause}: {fleet}");
        };
        assert_eq!(problem["cause"], cause);
        assert_eq!(problem["warning"], false);
        assert!(
            problem["reason"].as_str().unwrap().contains(reason),
            "{problem}"
        );
        for text in ["title", "since", "next_step"] {
            assert_ne!(problem[text].as_str().unwrap(), "", "{problem}");
        }
        assert_eq!(self.metric(series), 1.0, "{series}");
        problem.clone()
    }

    async fn expect_no_problem(&self, series: &str) {
        // A translation runs on a real thread, so the clock must not move before it has ended.
        self.plane.publisher().flush().await.unwrap();
        pass(2).await;
        let fleet = get(&self.routes, "/api/v1/fleet").await;
        assert_eq!(fleet["problems"], json!([]), "{series}");
        assert_eq!(
            (self.metric(series), self.metric(AGE)),
            (0.0, 0.0),
            "{series}"
        );
    }
}

/// Starts a [`Watched`] with a recorder for this thread.
macro_rules! watched {
    ($name:ident) => {
        let recorder = PrometheusBuilder::new().build_recorder();
        let _guard = metrics::set_default_local_recorder(&recorder);
        let $name = Watched::new(recorder.handle()).await;
    };
}

fn stuck_groups(cause: &str) -> String {
    format!("portolan_stuck_groups{{cause=\"{cause}\"}}")
}

fn translations(outcome: &str) -> String {
    format!("portolan_translations_total{{outcome=\"{outcome}\"}}")
}

#[tokio::test(start_paused = true)]
async fn each_failure_of_a_translation_is_shown_until_its_repair() {
    let torn = good().with_encoded(Resource::builder(CLUSTER, "torn", &b"\x0a\x05to"[..]));
    let emptied = (0..7).fold(good(), |model, n| {
        model.with_endpoints(&format!("s{n}"), [])
    });
    let cluster = |name: &str| good().with(&build::strict_dns_cluster(name, "localhost", 1));
    #[rustfmt::skip]
    let table = [
        (Model::faulty(Fault::Error), "translator_failed", "failed", "no such backend", json!(true)),
        (Model::faulty(Fault::Panic), "panicked", "panicked", "translator panicked: index out", json!(true)),
        (torn, "malformed", "denied", "\"torn\" is not a valid protobuf", json!(false)),
        (Model::services(5, 1000), "mass_deletion", "denied", "deletes 7 of 12", json!(false)),
        (emptied, "endpoint_loss", "denied", "leaves 5 of 12 endpoints", json!(false)),
        (good().with_missing_routes(), "inconsistent", "denied", "no-such-routes", json!(false)),
        (cluster("forbidden"), "gate_denied", "denied", "this name is reserved", json!(true)),
    ];
    for (model, cause, outcome, reason, frozen) in table {
        watched!(watched);
        let series = stuck_groups(cause);
        watched.expect_no_problem(&series).await;

        let result = watched.plane.publish(model).await;
        assert!(result.is_err(), "{cause}");
        let problem = watched.problem(cause, reason, &series).await;
        assert_eq!(
            (&problem["groups"], &problem["frozen"]),
            (&json!(["edge"]), &frozen)
        );
        assert_eq!(watched.metric(&translations(outcome)), 1.0, "{cause}");
        assert!((1.0..3.0).contains(&watched.metric(AGE)), "{cause}");
        let group = get(&watched.routes, "/api/v1/groups/edge").await;
        assert_eq!(group["problems"], json!([problem]));

        watched.plane.publish(good()).await.unwrap();
        watched.expect_no_problem(&series).await;
    }
}

#[tokio::test(start_paused = true)]
async fn frozen_assignments_are_counted_and_shown_with_the_change_that_froze_them() {
    let mut hosts = Vec::from_iter((0..12).map(|n| host(&format!("s{n}"), &format!("s{n}"))));
    hosts[3].routes[0] = build::prefix_route("/", "missing");
    let rerouted = good().with_hosts(hosts);
    let route = r#"; the change of the route for "/" of virtual host "s3" of RouteConfiguration "routes" freezes "s3""#;
    let emptied = (0..4).fold(rerouted.clone(), |model, n| {
        model.with_endpoints(&format!("s{}", n + 4), [])
    });
    let both =
        format!(r#"{route}; the removal of all endpoints freezes "s4", "s5", "s6" and 1 more"#);
    let three = format!("{both}; other changes freeze 1 more");
    let torn = Resource::builder(ENDPOINT, "s9", &b"\x12\x02\x12\x00\x0a"[..]);
    #[rustfmt::skip]
    let table = [
        (good().with_missing_routes(), "inconsistent", "no-such-routes", 0.0),
        (rerouted, "inconsistent", route, 1.0),
        (emptied.clone(), "inconsistent", &both, 5.0),
        (emptied.with_encoded(torn), "malformed", &three, 6.0),
        (Model::faulty(Fault::Error), "translator_failed", "no such backend", 12.0),
    ];
    watched!(watched);
    for (model, cause, reason, count) in table {
        denied(&watched.plane, model).await;
        let problem = watched.problem(cause, reason, &stuck_groups(cause)).await;
        assert_eq!(watched.metric(FROZEN), count, "{problem}");
    }
    watched.plane.publish(good()).await.unwrap();
    watched.expect_no_problem(FROZEN).await;
}

#[tokio::test(start_paused = true)]
async fn a_translator_that_hangs_is_shown_until_the_next_model() {
    watched!(watched);
    let (release, released) = mpsc::channel();
    let hanging = Model::faulty(Fault::Hang(Arc::new(Mutex::new(released))));
    watched.plane.publisher().update(hanging).unwrap();
    pass(9).await;
    assert!(
        watched.metric(AGE) >= 7.0,
        "the age grows before the deadline"
    );
    pass(2).await;
    let series = stuck_groups("timed_out");
    watched
        .problem("timed_out", "translator timed out after 10s", &series)
        .await;
    assert_eq!(watched.metric(&translations("timed_out")), 1.0);

    watched.plane.publish(good()).await.unwrap();
    watched.expect_no_problem(&series).await;
    drop(release);
}

#[tokio::test(start_paused = true)]
async fn each_problem_of_a_source_is_shown_until_its_repair() {
    let table = [
        (Content::Away, 0, "source_unavailable", "connection refused"),
        (Content::Invalid, 0, "source_invalid", "row 7 has no port"),
        (Content::Hanging, 60, "source_silent", "stopped confirming"),
    ];
    for (content, detection, cause, reason) in table {
        watched!(watched);
        let (database, rows) = watch::channel(Content::Valid(good()));
        let follower = watched.plane.publisher().follow("db", Database(rows));
        follower.loaded().await;
        let series = format!("portolan_source_problem{{source=\"db\",cause=\"{cause}\"}}");
        watched.expect_no_problem(&series).await;

        database.send_replace(content);
        pass(detection).await;
        let is_current = |state: &SourceState| *state == SourceState::Current;
        follower
            .wait_for(|status| detection > 0 || !is_current(status.state()))
            .await;
        let problem = watched.problem(cause, reason, &series).await;
        assert_eq!(problem["source"], "db");

        database.send_replace(Content::Valid(good()));
        follower
            .wait_for(|status| is_current(status.state()) && status.lag().is_zero())
            .await;
        watched.expect_no_problem(&series).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_source_with_its_own_sink_is_shown_until_its_follower_is_dropped() {
    watched!(watched);
    let (_database, rows) = watch::channel(Content::Away);
    let follower = Follower::spawn("db", Database(rows), drop);
    watched.plane.publisher().show_source(&follower);
    watched.plane.publisher().show_source(&follower);
    let series = "portolan_source_problem{source=\"db\",cause=\"source_unavailable\"}";
    watched
        .problem("source_unavailable", "refused", series)
        .await;
    drop(follower);
    watched.expect_no_problem(series).await;
}

#[tokio::test(start_paused = true)]
async fn a_rollback_and_a_failed_store_are_shown_until_they_end() {
    watched!(watched);
    let holds = |cause| format!("portolan_steering_holds{{cause=\"{cause}\"}}");
    let steering = watched.plane.steering().unwrap();
    let first = steering.status("edge").unwrap().model;
    watched
        .plane
        .publish(Model::services(13, 1000))
        .await
        .unwrap();
    steering
        .rollback("edge", first, Until::Released)
        .await
        .unwrap();
    watched.problem("rollback", "", &holds("rollback")).await;

    watched.store.store(true, Ordering::Relaxed);
    steering.release("edge").await.unwrap_err();
    watched
        .problem("store_failed", "no leader", &holds("store_failed"))
        .await;

    watched.store.store(false, Ordering::Relaxed);
    while !steering.holds().is_empty() {
        pass(1).await;
    }
    watched.expect_no_problem(&holds("store_failed")).await;
}

#[tokio::test(start_paused = true)]
async fn the_age_counts_from_the_first_change_that_a_group_lacks() {
    watched!(watched);
    denied(&watched.plane, Model::faulty(Fault::Error)).await;
    let first = watched
        .problem("translator_failed", "", &stuck_groups("translator_failed"))
        .await;
    pass(100).await;
    denied(&watched.plane, Model::services(1, 1000)).await;
    let second = watched
        .problem("mass_deletion", "", &stuck_groups("mass_deletion"))
        .await;
    assert_eq!(first["since"], second["since"]);
    assert!(watched.metric(AGE) > 102.0);
}

#[tokio::test(start_paused = true)]
async fn many_groups_with_one_cause_have_one_line() {
    watched!(watched);
    for number in 0..30 {
        watched
            .plane
            .publisher()
            .serve_group(&format!("group-{number}"));
    }
    denied(&watched.plane, Model::faulty(Fault::Error)).await;
    let fleet = get(&watched.routes, "/api/v1/fleet").await;
    let [line] = &fleet["problems"].as_array().unwrap()[..] else {
        panic!("{fleet}");
    };
    assert_eq!(line["group_count"], 31);
    assert_eq!(line["groups"].as_array().unwrap().len(), 20);
}

/// The translator fails for a tenant that was removed, and the loop keeps its last snapshot for the linger time.
#[tokio::test(start_paused = true)]
async fn the_problem_of_a_group_ends_when_it_has_had_no_nodes_for_the_linger_time() {
    watched!(watched);
    let series = stuck_groups("translator_failed");
    denied(&watched.plane, Model::faulty(Fault::Error)).await;
    watched.plane.publisher().release_group(&edge());
    watched.problem("translator_failed", "", &series).await;
    pass(60).await;
    watched.expect_no_problem(&series).await;
    watched.plane.publisher().serve_group(&edge());
    // The loop has forgotten the group, so the problem returns only after a new translation on a real thread.
    watched.plane.publisher().flush().await.unwrap();
    watched.problem("translator_failed", "", &series).await;
}
