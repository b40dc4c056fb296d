//! A call that names groups depends only on the groups that it affects.
//!
//! Tests with a blocked translator use the real clock, because a paused one stands still while a translation runs.

use std::assert_matches;
use std::pin::pin;
use std::sync::Arc;

use portolan_core::internal::GroupProgress;
use portolan_core::{DeliverySink, Generation, Settlement, ViewId};
use portolan_translator::{PublishError, Publishing, WaitScope};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::bed::ms;
use crate::tenants::Tenant::{Clusters, Failing, Shared, Slow};
use crate::tenants::{CallResult, Kind, SHARED, Tenant, Tenants, failed, only, reported};

async fn promptly<T>(call: impl Future<Output = T>) -> T {
    let result = timeout(ms(10_000), call).await;
    result.expect("the call does not wait for the blocked group")
}

/// Polls a call for longer than its debounce.
async fn is_blocked(call: impl Future) -> bool {
    timeout(ms(50), call).await.is_err()
}

/// The translation of `large` is blocked, and will build two clusters.
async fn beside_a_slow_tenant(kind: Kind) -> Tenants {
    let tenants = Tenants::start(kind, &["small", "large"]).await;
    assert!(is_blocked(tenants.publish_named(&[("large", Slow(2))])).await);
    tenants.latch.latch().holds_one().await;
    tenants
}

/// Changes the shared row, and names only `small`.
async fn publish_shared(tenants: &Tenants, shared: Tenant) -> CallResult {
    let mut model = tenants.model_with(&[]);
    model.insert(SHARED, "", shared);
    let change = only(&["small"]);
    tenants.publisher.publish_with(model, change).await
}

#[tokio::test]
async fn a_named_publish_passes_another_tenants_translation_and_an_earlier_flush() {
    for kind in Kind::ALL {
        let tenants = beside_a_slow_tenant(kind).await;
        let mut flush = pin!(tenants.publisher.flush());
        assert!(is_blocked(&mut flush).await);

        let outcome = promptly(tenants.publish_named(&[("small", Clusters(3))])).await;
        assert_eq!(reported(outcome), ["small"], "{kind:?}");
        assert_eq!(tenants.served("small"), Some(3));
        assert_eq!(tenants.served("large"), Some(1));

        assert!(is_blocked(&mut flush).await);
        assert!(is_blocked(tenants.publish(&[("small", Clusters(4))])).await);
        tenants.latch.open();
        flush.await.unwrap();
        assert_eq!(tenants.served("large"), Some(2));
    }
}

#[tokio::test]
async fn a_wait_for_groups_or_nodes_passes_another_tenants_translation() {
    for kind in Kind::ALL {
        let tenants = beside_a_slow_tenant(kind).await;
        let small = "small".to_owned();
        let scopes = [
            WaitScope::groups([small.clone()]),
            WaitScope::nodes(["proxy of small"]),
        ];
        let mut generation = Generation::default().next();
        for (clusters, scope) in (2..).zip(scopes) {
            tenants.update("small", Clusters(clusters));
            let mut wait = pin!(tenants.publisher.wait(scope, ms(60_000)));
            while tenants.served("small") != Some(clusters) {
                assert!(is_blocked(&mut wait).await, "the node has not ACKed");
            }
            generation = generation.next();
            let progress = GroupProgress {
                settlement: Some(Settlement::new(generation, false)),
                ..GroupProgress::default()
            };
            tenants
                .tracker
                .turn_ended(&small, ViewId::new(0), &progress);

            let report = promptly(wait).await.unwrap();
            assert!(report.is_accepted(), "{kind:?}: {report:?}");
            let publishing = report.get(&small).unwrap().publishing();
            assert_eq!(publishing, Publishing::Published(generation));
        }
    }
}

#[tokio::test]
async fn a_confirmation_passes_another_tenants_translation() {
    for kind in Kind::ALL {
        let tenants = beside_a_slow_tenant(kind).await;
        let denied = promptly(tenants.publish_named(&[("small", Clusters(0))])).await;
        assert_eq!(failed(denied), ["small"]);
        let small = "small".to_owned();
        let confirmed = promptly(tenants.publisher.confirm_deletion(&small)).await;
        confirmed.unwrap();
        assert_eq!(tenants.served("small"), Some(0), "{kind:?}");
    }
}

#[tokio::test]
async fn a_named_publish_waits_for_each_named_group_and_not_for_its_older_job() {
    for kind in Kind::ALL {
        let tenants = beside_a_slow_tenant(kind).await;
        let both = [("small", Clusters(3)), ("large", Clusters(4))];
        let mut call = pin!(tenants.publish_named(&both));
        assert!(is_blocked(&mut call).await);
        tenants.latch.open();
        assert_eq!(reported(call.await), ["large", "small"], "{kind:?}");
        assert_eq!(tenants.served("large"), Some(4));
    }
}

#[tokio::test]
async fn a_publish_for_no_group_or_an_unknown_one_waits_for_nothing() {
    for kind in Kind::ALL {
        let tenants = beside_a_slow_tenant(kind).await;
        for named in [&[][..], &[("unknown", Failing)]] {
            let outcome = promptly(tenants.publish_named(named)).await;
            assert!(reported(outcome).is_empty(), "{kind:?}");
        }
    }
}

#[tokio::test]
async fn a_named_publish_fails_when_the_loop_ends() {
    for has_loop_read_the_call in [true, false] {
        let tenants = beside_a_slow_tenant(Kind::Plain).await;
        let mut call = pin!(tenants.publish_named(&[("large", Clusters(3))]));
        if has_loop_read_the_call {
            assert!(is_blocked(&mut call).await);
        }
        tenants.task.abort();
        assert_matches!(promptly(call).await, Err(PublishError::Closed(_)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_named_publish_ignores_another_tenants_denial_in_the_same_burst_and_later() {
    for kind in Kind::ALL {
        let tenants = Tenants::start(kind, &["small", "large"]).await;
        tenants.update("large", Clusters(0));
        for clusters in [2, 3] {
            let began = Instant::now();
            let outcome = tenants
                .publish_named(&[("small", Clusters(clusters))])
                .await;
            assert_eq!(reported(outcome), ["small"], "{kind:?}");
            assert_eq!(tenants.served("small"), Some(clusters));
            assert_eq!(began.elapsed(), ms(10), "only the debounce passes");
        }
        assert_eq!(failed(tenants.publish(&[]).await), ["large"]);
        let own = tenants.publish_named(&[("large", Clusters(0))]).await;
        assert_eq!(failed(own), ["large"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_named_publish_covers_a_new_group_only_if_it_names_it() {
    for kind in Kind::ALL {
        let tenants = Tenants::start(kind, &["small"]).await;
        tenants.connect("invalid");
        tenants.publisher.serve_group(&"new".to_owned());
        let outcome = tenants.publish_named(&[("new", Clusters(2))]).await;
        assert_eq!(reported(outcome), ["new"], "{kind:?}");
        assert_eq!(tenants.served("new"), Some(2));

        tenants.connect("newer");
        let outcome = tenants.publish_named(&[("newer", Failing)]).await;
        assert_eq!(failed(outcome), ["newer"]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_model_covers_all_groups() {
    for kind in Kind::ALL {
        let tenants = Tenants::new(kind);
        tenants.connect("small");
        tenants.connect("invalid");
        let first = tenants.publish_named(&[("small", Clusters(1))]).await;
        assert_eq!(failed(first), ["invalid"], "{kind:?}");
        let second = tenants.publish_named(&[("small", Clusters(2))]).await;
        assert_eq!(reported(second), ["small"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_tracked_publish_covers_the_readers_of_its_change() {
    let tenants = Tenants::start(Kind::Tracked, &["small", "reader", "other"]).await;
    tenants.publish(&[("reader", Shared)]).await.unwrap();
    let outcome = publish_shared(&tenants, Clusters(2)).await;
    assert_eq!(reported(outcome), ["reader", "small"]);
    assert_eq!(tenants.served("reader"), Some(2));
    for _ in 0..2 {
        let denied = publish_shared(&tenants, Clusters(0)).await;
        assert_eq!(failed(denied), ["reader"]);
        publish_shared(&tenants, Clusters(3)).await.unwrap();
        assert_eq!(tenants.served("reader"), Some(3));
    }
}

#[tokio::test]
async fn a_tracked_publish_covers_a_reader_that_an_earlier_change_has_outdated() {
    let tenants = Tenants::start(Kind::Tracked, &["small", "reader"]).await;
    tenants.publish(&[("reader", Shared)]).await.unwrap();
    assert!(is_blocked(publish_shared(&tenants, Slow(2))).await);
    tenants.latch.latch().holds_one().await;

    let mut second = pin!(publish_shared(&tenants, Clusters(3)));
    assert!(is_blocked(&mut second).await);
    tenants.latch.open();
    assert_eq!(reported(second.await), ["reader", "small"]);
    assert_eq!(tenants.served("reader"), Some(3));
}

#[tokio::test(start_paused = true)]
async fn concurrent_named_calls_each_return_with_their_own_change_published() {
    const GROUPS: [&str; 5] = ["a", "b", "c", "d", "e"];
    for kind in Kind::ALL {
        let tenants = Arc::new(Tenants::start(kind, &GROUPS).await);
        let mut callers = JoinSet::new();
        for (pause, group) in (0..).step_by(4).zip(GROUPS) {
            let tenants = Arc::clone(&tenants);
            callers.spawn(async move {
                for clusters in 2..8 {
                    sleep(ms(pause)).await;
                    let outcome = tenants.publish_named(&[(group, Clusters(clusters))]).await;
                    assert_eq!(reported(outcome), [group], "{kind:?}");
                    assert_eq!(tenants.served(group), Some(clusters));
                }
            });
        }
        callers.join_all().await;
    }
}
