//! A gate that has no verdict for a while.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan_translator::{Cause, Gate, GateError, Proposal};
use tokio::time::{Instant, sleep};

use crate::bed::{Bed, Model};

const HOUR: Duration = Duration::from_hours(1);

#[derive(Debug, thiserror::Error)]
#[error("cannot write the input")]
struct CannotWrite(#[source] io::Error);

#[derive(Clone, Copy, Debug, Default)]
enum Answer {
    #[default]
    Allow,
    Deny,
    NoVerdict,
}

#[derive(Clone, Debug, Default)]
struct ScriptedGate {
    answer: Arc<Mutex<Answer>>,
    calls: Arc<Mutex<Vec<Instant>>>,
}

impl ScriptedGate {
    fn set(&self, answer: Answer) {
        *self.answer.lock().unwrap() = answer;
        self.calls.lock().unwrap().clear();
    }

    /// The seconds between the calls since the answer was set.
    fn delays(&self) -> Vec<u64> {
        let calls = self.calls.lock().unwrap();
        let delays = calls.windows(2).map(|pair| (pair[1] - pair[0]).as_secs());
        delays.collect()
    }
}

impl Gate<String> for ScriptedGate {
    fn check(&self, _: &Proposal<'_, String>) -> Result<(), GateError> {
        self.calls.lock().unwrap().push(Instant::now());
        match *self.answer.lock().unwrap() {
            Answer::Allow => Ok(()),
            Answer::Deny => Err(GateError::new("forbidden")),
            Answer::NoVerdict => {
                let cause = io::Error::other("the disk is full");
                Err(GateError::no_verdict(CannotWrite(cause)))
            }
        }
    }
}

/// A group that has the cluster `old`, and whose gate had no verdict on the cluster `new`.
async fn without_verdict() -> (Bed, ScriptedGate) {
    let gate = ScriptedGate::default();
    let bed = Bed::with(|builder| builder.with_gate(gate.clone()));
    bed.node_connects("edge");
    bed.settle(Model::of(["old"])).await;
    gate.set(Answer::NoVerdict);
    bed.settle(Model::of(["old", "new"])).await;
    (bed, gate)
}

#[tokio::test(start_paused = true)]
async fn a_change_is_published_when_the_gate_works_again() {
    let (bed, gate) = without_verdict().await;
    sleep(Duration::from_mins(1)).await;
    assert_eq!(gate.delays(), [1, 2, 4, 8, 16, 16]);
    assert_eq!(bed.served("edge").unwrap(), ["old"]);
    let problem = bed.publisher.status().problems().remove(0);
    assert_eq!(problem.cause, Cause::GateUnavailable);
    assert_eq!(&*problem.reason, "cannot write the input: the disk is full");
    assert!(problem.age() >= Duration::from_mins(1));

    gate.set(Answer::Allow);
    sleep(Duration::from_secs(16)).await;
    assert_eq!(bed.served("edge").unwrap(), ["new", "old"]);
    assert!(bed.publisher.status().problems().is_empty());
    bed.translated();
    sleep(HOUR).await;
    assert!(bed.translated().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_denial_ends_the_retries_and_resets_their_delay() {
    let (bed, gate) = without_verdict().await;
    sleep(Duration::from_mins(1)).await;
    gate.set(Answer::Deny);
    sleep(HOUR).await;
    assert_eq!(gate.calls.lock().unwrap().len(), 1);
    let problems = bed.publisher.status().problems();
    assert_eq!(problems[0].cause, Cause::GateDenied);

    gate.set(Answer::NoVerdict);
    bed.settle(Model::of(["old", "newer"])).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(gate.delays(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_group_without_a_snapshot_is_not_retried_after_it_was_forgotten() {
    let (bed, _gate) = without_verdict().await;
    bed.node_connects("late");
    sleep(Duration::from_secs(5)).await;
    bed.last_node_leaves("late");
    sleep(Duration::from_secs(100)).await;
    bed.translated();
    sleep(Duration::from_secs(16)).await;
    assert_eq!(bed.translated(), ["edge"]);
}

#[tokio::test(start_paused = true)]
async fn the_loop_ends_although_the_gate_keeps_failing() {
    let (bed, gate) = without_verdict().await;
    drop(bed.publisher);
    bed.task.await.unwrap();
    assert_eq!(gate.calls.lock().unwrap().len(), 1);
}
