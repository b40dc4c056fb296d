use std::time::Duration;

use portolan::steering::{RolloutPlan, Steering, Step};
use portolan::tracked::PartState::{Failed, Live, Nacked, Pending, Unused, Withheld};
use portolan::tracked::{Fleet, Question, Verdict};
use tokio::time::{Instant, sleep};

use super::bed::{DEADLINE, Database, Replica, SECOND, SITE};

/// The verdict on `shop`, and whether it came only at the deadline.
async fn verdict(fleet: &Fleet, replicas: &[Replica]) -> (Verdict, bool) {
    let began = Instant::now();
    let ask = |replica: &Replica, question: Question| {
        let publisher = replica.plane.publisher().clone();
        async move { Some(publisher.answer(SITE, &question).await) }
    };
    let verdict = fleet.verdict("shop", replicas, DEADLINE, ask).await;
    (verdict, began.elapsed() >= DEADLINE)
}

async fn two_replicas() -> (Database, [Replica; 2]) {
    let database = Database::new();
    let replicas = [
        Replica::start(&database).await,
        Replica::start(&database).await,
    ];
    (database, replicas)
}

#[tokio::test(start_paused = true)]
async fn each_edit_gets_the_verdict_of_all_replicas() {
    let (database, replicas) = two_replicas().await;
    let _proxies = (replicas[0].envoy("a").await, replicas[1].envoy("b").await);
    let fleet = Fleet::named(["a", "b"]);
    for (row, state) in [
        ("/shop", Live),
        ("", Failed),
        ("/invalid", Nacked),
        ("/corrected", Live),
    ] {
        database.put("shop", row);
        let (verdict, is_late) = verdict(&fleet, &replicas).await;
        assert_eq!((verdict.state, is_late), (state, false), "{row}: {verdict}");
    }
    database.delete("shop");
    let (verdict, _) = verdict(&fleet, &replicas).await;
    assert_eq!(verdict.to_string(), "unused; ACKed by 2 of 2 nodes");
    assert_eq!(verdict.acked, ["a", "b"]);
}

#[tokio::test(start_paused = true)]
async fn only_an_edit_with_a_published_piece_is_partly_applied() {
    let (database, replicas) = two_replicas().await;
    let _proxy = replicas[0].envoy("a").await;
    for (row, expected) in [
        ("/shop", (Live, false)),
        ("", (Failed, false)),
        ("/invalid", (Nacked, false)),
        ("/shop", (Live, false)),
        ("invalid-cluster", (Nacked, true)),
    ] {
        database.put("shop", row);
        let (verdict, _) = verdict(&Fleet::at_least(1), &replicas).await;
        assert_eq!(
            (verdict.state, verdict.is_partly_applied),
            expected,
            "{row}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_newest_stream_of_an_envoy_counts() {
    let (database, replicas) = two_replicas().await;
    let (old, new) = (replicas[0].envoy("a").await, replicas[1].envoy("a").await);
    for (row, has_new_answered, expected) in [("/one", true, Live), ("/two", false, Pending)] {
        old.set_answering(!has_new_answered);
        new.set_answering(has_new_answered);
        database.put("shop", row);
        assert_eq!(
            verdict(&Fleet::at_least(1), &replicas).await.0.state,
            expected
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_incomplete_fleet_proves_neither_an_edit_nor_a_deletion() {
    let (database, replicas) = two_replicas().await;
    let _streams = (replicas[0].envoy("a").await, replicas[1].envoy("a").await);
    for (fleet, absent) in [
        (Fleet::at_least(2), &[][..]),
        (Fleet::named(["a", "b"]), &["b"][..]),
    ] {
        database.put("shop", "/shop");
        let (edit, _) = verdict(&fleet, &replicas).await;
        database.delete("shop");
        let (deletion, _) = verdict(&fleet, &replicas).await;
        for verdict in [edit, deletion] {
            assert_eq!(verdict.state, Pending);
            assert_eq!(verdict.acked, ["a"]);
            assert_eq!(verdict.pending, absent);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_never_had_a_deleted_site_waits_for_its_nodes() {
    let (_database, replicas) = two_replicas().await;
    let arriving = replicas[1].connect("a", "envoy", false).await;
    assert_eq!(
        verdict(&Fleet::at_least(1), &replicas).await.0.state,
        Withheld
    );
    arriving.set_answering(true);
    assert_eq!(
        verdict(&Fleet::at_least(1), &replicas).await.0.state,
        Unused
    );
}

#[tokio::test(start_paused = true)]
async fn replicas_are_asked_concurrently_and_within_the_deadline() {
    let database = Database::new();
    let replica = Replica::start(&database).await;
    let _proxy = replica.envoy("a").await;
    let publisher = replica.plane.publisher();
    let ask = |delay: &u32, question: Question| {
        let delay = SECOND * *delay;
        async move {
            sleep(delay).await;
            Some(publisher.answer(SITE, &question).await)
        }
    };
    let fleet = Fleet::at_least(1);
    for (row, delays, expected) in [
        ("/slow", [4, 4, 4], Live),
        ("/uneven", [0, 3, 4], Live),
        ("/hanging", [0, 0, 600], Withheld),
        ("", [0, 0, 600], Failed),
    ] {
        database.put("shop", row);
        let began = Instant::now();
        let verdict = fleet.verdict("shop", &delays, DEADLINE, &ask).await;
        assert_eq!(verdict.state, expected, "{verdict}");
        assert!(began.elapsed() <= DEADLINE + Duration::from_millis(5));
    }
}

#[tokio::test(start_paused = true)]
async fn a_shared_nack_is_a_conflict_and_the_hold_of_a_rollout_is_not() {
    let database = Database::new();
    let replicas = [Replica::start(&database).await];
    let _proxy = replicas[0].envoy("a").await;
    database.put("shop", "/shop");
    database.put("blog", "/invalid");
    let (shared, is_late) = verdict(&Fleet::at_least(1), &replicas).await;
    assert_eq!(
        (shared.state, shared.is_conflict, is_late),
        (Withheld, true, false)
    );
    assert!(
        !shared.to_string().contains("the path is wrong"),
        "{shared}"
    );

    let database = Database::new();
    let step = Step::nodes(|node| node.id() == "canary").with_soak_time(600 * SECOND);
    let steering = Steering::builder().with_rollout(RolloutPlan::new([step]));
    let replicas = [Replica::with_steering(&database, steering).await];
    let _proxies = (
        replicas[0].envoy("canary").await,
        replicas[0].envoy("other").await,
    );
    database.put("shop", "/shop");
    let (held, is_late) = verdict(&Fleet::at_least(1), &replicas).await;
    assert_eq!(
        (held.state, held.is_conflict, is_late),
        (Withheld, false, true)
    );
    assert!(held.pending.contains(&"other".to_owned()));
}

#[tokio::test(start_paused = true)]
async fn a_hanging_replica_hides_neither_a_late_nack_nor_a_conflict() {
    for (host, expected) in [("shop", Nacked), ("blog", Withheld)] {
        let database = Database::new();
        let replica = Replica::start(&database).await;
        let proxy = replica.envoy("a").await;
        let publisher = replica.plane.publisher();
        let ask = |hangs: &bool, question: Question| {
            let delay = SECOND * 600 * u32::from(*hangs);
            async move {
                sleep(delay).await;
                Some(publisher.answer(SITE, &question).await)
            }
        };
        proxy.set_answering(false);
        database.put("shop", "/shop");
        database.put(host, "/invalid");
        let began = Instant::now();
        let answers_late = async {
            sleep(2 * SECOND).await;
            proxy.set_answering(true);
        };
        let fleet = Fleet::at_least(1);
        let asked = fleet.verdict("shop", &[false, true], DEADLINE, ask);
        let (verdict, ()) = tokio::join!(asked, answers_late);
        assert_eq!(verdict.state, expected, "{verdict}");
        assert_eq!(verdict.is_conflict, expected == Withheld, "{verdict}");
        assert!(began.elapsed() < 5 * SECOND, "{:?}", began.elapsed());
    }
}
