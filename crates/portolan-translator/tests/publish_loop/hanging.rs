//! Groups whose translations never return must leave a thread for the others.

use std::assert_matches;

use portolan_translator::{Change, Outcome};
use tokio::time::advance;

use crate::bed::{Bed, Model, Opener, ms};

async fn start(concurrency: usize, groups: &[&str]) -> Bed {
    let bed = Bed::with(|builder| builder.with_deadline(ms(500)).with_concurrency(concurrency));
    for group in groups {
        bed.node_connects(group);
    }
    bed.settle(Model::of(["first"])).await;
    bed
}

/// The change skips the debounce, because the paused clock does not advance by itself while a thread hangs.
fn update(bed: &Bed, groups: &[&str], model: Model) {
    let groups = groups.iter().map(|&group| group.to_owned());
    let change = Change::config().in_groups(groups).urgent();
    bed.publisher.update_with(model, change).unwrap();
}

async fn time_out(bed: &Bed, group: &str, latch: &Opener) {
    update(bed, &[group], Model::hanging(latch));
    latch.latch().holds_one().await;
    advance(ms(500)).await;
    bed.publisher.flush().await.unwrap();
    assert_matches!(bed.report(group).outcome, Outcome::TimedOut { .. });
}

#[tokio::test(start_paused = true)]
async fn a_hanging_group_leaves_the_last_thread_and_is_retried_when_one_returns() {
    let bed = start(2, &["stuck", "healthy"]).await;
    let latch = Opener::default();
    for _ in 0..3 {
        time_out(&bed, "stuck", &latch).await;
    }
    update(&bed, &["stuck", "healthy"], Model::of(["next"]));
    bed.publisher.flush().await.unwrap();
    assert_matches!(bed.report("stuck").outcome, Outcome::NotTried);
    assert_eq!(bed.served("healthy").unwrap(), ["next"]);

    latch.open();
    bed.until_served("stuck", &["next"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_with_one_overdue_job_may_take_the_last_thread() {
    let bed = start(1, &["slow"]).await;
    let latch = Opener::default();
    time_out(&bed, "slow", &latch).await;
    update(&bed, &["slow"], Model::of(["next"]));
    bed.publisher.flush().await.unwrap();
    assert_eq!(bed.served("slow").unwrap(), ["next"]);
}

#[tokio::test(start_paused = true)]
async fn two_hanging_groups_take_turns_on_the_second_last_thread() {
    let bed = start(3, &["a", "b"]).await;
    let forever = Opener::default();
    for group in ["a", "a", "b", "b"] {
        time_out(&bed, group, &forever).await;
    }
    let briefly = Opener::default();
    update(&bed, &["a"], Model::hanging(&briefly));
    briefly.latch().holds_one().await;
    let before = bed.report("b").revision;
    update(&bed, &["b"], Model::of(["fixed"]));
    while bed.report("b").revision == before {
        tokio::task::yield_now().await;
    }
    assert_matches!(bed.report("b").outcome, Outcome::NotTried);

    briefly.open();
    bed.until_served("b", &["fixed"]).await;
}

#[tokio::test(start_paused = true)]
async fn new_groups_get_the_newest_model_after_a_hang_on_the_last_accepted_one() {
    let bed = start(2, &["old"]).await;
    let latch = Opener::default();
    let replacing = Change::config().allow_mass_deletion();
    bed.publisher
        .publish_with(Model::hanging_for("new", &latch), replacing)
        .await
        .unwrap();
    bed.settle(Model::numbered(0..0)).await;
    assert_matches!(bed.report("old").outcome, Outcome::Denied(_));

    bed.node_connects("new");
    latch.latch().holds_one().await;
    advance(ms(500)).await;
    bed.until_served("new", &[]).await;
}
