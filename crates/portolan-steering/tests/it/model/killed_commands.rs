//! A single process runs a seeded history of rollouts, rollbacks and quarantines, and is killed after each of its writes.
//!
//! A kill leaves the database with a prefix of its write-ahead log, so one run of the history gives the files for all kills.

use std::fs;
use std::path::Path;
use std::time::Duration;

use portolan_core::Snapshot;
use portolan_steering::{
    ConfigId, EventKind, GroupStatus, RolloutPlan, Steering, SteeringBuilder, Step, Until,
};
use rusqlite::Connection;
use tempfile::{TempDir, tempdir};

use super::kills::transaction_ends;
use crate::bed::{Envoy, GROUP, Replica, fleet, model, routes, run};
use crate::disk::open;
use crate::standby::{invalid, move_to};
use crate::without_record::has_record;

const ACTIONS: usize = 7;

fn steering(directory: &Path) -> SteeringBuilder {
    let step = Step::label("canary", "true").with_soak_time(Duration::from_secs(2));
    Steering::builder()
        .with_rollout(RolloutPlan::new([step]))
        .with_quarantine()
        .with_disk(open(directory.join("db")))
}

/// The process and its nodes at a time at which the log had this length.
struct Moment {
    log_len: usize,
    model: Snapshot,
    status: GroupStatus,
    routes: String,
    /// Whether a command has just returned.
    is_acknowledgement: bool,
}

struct History {
    directory: TempDir,
    replica: Replica,
    fleet: Vec<Envoy>,
    model: Snapshot,
    letter: u8,
    moments: Vec<Moment>,
}

impl History {
    async fn of(seed: u32) -> Self {
        let directory = tempdir().unwrap();
        let (replica, fleet) = fleet(steering(directory.path()), 6).await;
        let mut history = Self {
            directory,
            replica,
            fleet,
            model: model("a"),
            letter: b'a',
            moments: Vec::new(),
        };
        history.note(false);
        let mut random = fastrand::Rng::with_seed(seed.into());
        // Each history starts without a record, has an invalid model at a random place, and ends with a rollback.
        let quarantine = random.usize(1..ACTIONS - 1);
        for action in 0..ACTIONS {
            let mut seconds = random.u32(1..=5);
            if action == quarantine {
                history.replica.0.steering().release(GROUP).await.unwrap();
                history.publish(invalid);
                seconds += 4;
            } else if action == ACTIONS - 1 {
                history.roll_back(&mut random).await;
            } else if action == 0 && seed.is_multiple_of(2) {
                // This rollout completes before a command can create a record.
                history.publish(model);
                seconds = 6;
            } else if action == 0 || random.u8(..3) == 0 {
                history.publish(model);
            } else {
                history.command(&mut random).await;
            }
            for _ in 0..seconds {
                run(&mut history.fleet, 1).await;
                history.note(false);
            }
        }
        history
    }

    fn publish(&mut self, make: fn(&str) -> Snapshot) {
        self.letter += 1;
        self.model = make(&char::from(self.letter).to_string());
        self.replica.publish(&self.model);
    }

    async fn command(&mut self, random: &mut fastrand::Rng) {
        let steering = self.replica.0.steering();
        let status = self.replica.status();
        let result = if status.rollout.is_some() && random.bool() {
            steering.cancel_rollout(GROUP).await
        } else if status.rollout.is_some() {
            steering.complete_rollout(GROUP).await
        } else if !status.quarantine.is_empty() {
            steering.release_quarantine(GROUP).await
        } else if status.rollback.is_some() {
            steering.release(GROUP).await
        } else {
            return self.roll_back(random).await;
        };
        result.unwrap();
        self.note(true);
    }

    async fn roll_back(&mut self, random: &mut fastrand::Rng) {
        let until = random
            .choice([Until::Released, Until::ModelChanges])
            .unwrap();
        let first = ConfigId::of(&model("a"));
        let steering = self.replica.0.steering();
        steering.rollback(GROUP, first, until).await.unwrap();
        self.note(true);
    }

    fn log(&self) -> Vec<u8> {
        fs::read(self.directory.path().join("db-wal")).unwrap()
    }

    fn note(&mut self, is_acknowledgement: bool) {
        self.moments.push(Moment {
            log_len: *transaction_ends(&self.log()).last().unwrap(),
            model: self.model.clone(),
            status: self.replica.status(),
            routes: routes(&self.fleet),
            is_acknowledgement,
        });
    }

    /// The files after a kill. With `is_late`, the next process finds no sign that its predecessor may still run.
    fn killed_with(&self, log: &[u8], is_late: bool) -> TempDir {
        let killed = tempdir().unwrap();
        let path = killed.path().join("db");
        fs::copy(self.directory.path().join("db"), &path).unwrap();
        fs::write(killed.path().join("db-wal"), log).unwrap();
        if is_late {
            let connection = Connection::open(path).unwrap();
            connection.execute_batch("DELETE FROM users").unwrap();
        }
        killed
    }
}

/// Six nodes with these routes, from a process that has stopped.
async fn nodes_with_routes(letters: &str) -> Vec<Envoy> {
    let mut fleet = Vec::new();
    for (number, letter) in letters.chars().enumerate() {
        let replica = Replica::start(Steering::builder());
        replica.publish(&model(&letter.to_string()));
        fleet.extend(replica.envoys(number..number + 1));
    }
    run(&mut fleet, 1).await;
    fleet
}

/// The restored decisions must have the last event before the kill. If that is also their last one, they must have its effect.
fn assert_has_decisions(restored: &GroupStatus, before: &GroupStatus, case: &str) {
    let Some(last) = before.events.first() else {
        return;
    };
    assert!(restored.events.contains(last), "{case}: {last:?} is lost");
    if restored.events[0] == *last {
        assert_eq!(restored.served, before.served, "{case}");
        let end = |status: &GroupStatus| Some(status.rollback.as_ref()?.until);
        assert_eq!(end(restored), end(before), "{case}");
        let step = |status: &GroupStatus| Some(status.rollout.as_ref()?.step);
        assert_eq!(step(restored), step(before), "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_kill_after_any_write_loses_no_acknowledged_command_and_takes_no_node_back() {
    let mut kinds = Vec::new();
    let mut kinds_without_record = Vec::new();
    let mut commands = 0;
    for seed in 0..portolan_cases::count(6).max(2) {
        let history = History::of(seed).await;
        let log = history.log();
        let moments = &history.moments;
        commands += moments.iter().filter(|at| at.is_acknowledgement).count();
        for (write, log_len) in transaction_ends(&log).into_iter().enumerate() {
            let Some(last) = moments.iter().rfind(|moment| moment.log_len <= log_len) else {
                continue;
            };
            let case = format!("seed {seed}, write {write}");
            let killed = history.killed_with(&log[..log_len], write % 2 == 0);
            let replica = Replica::start(steering(killed.path()));
            run(&mut [], 1).await;
            let restored = replica.status();
            assert_eq!(restored.errors, [""; 0], "{case}");
            assert_has_decisions(&restored, &last.status, &case);
            kinds.extend(replica.events());
            if !has_record(&killed) {
                kinds_without_record.extend(replica.events());
            }

            // Until the first failure or rollback, nothing permits a step back.
            let is_healthy = restored.events.iter().all(|event| {
                !matches!(event.kind, EventKind::RolledBack | EventKind::RolloutFailed)
            });
            let has_same_model = restored.model == ConfigId::of(&last.model);
            let is_valid = restored.model == ConfigId::of(&model(&last.routes[..1]));
            if is_healthy && has_same_model && is_valid {
                let mut fleet = nodes_with_routes(&last.routes).await;
                replica.publish(&last.model);
                move_to(&replica, &mut fleet);
                for _ in 0..5 {
                    run(&mut fleet, 1).await;
                    let now = routes(&fleet);
                    let mut pairs = last.routes.chars().zip(now.chars());
                    assert!(pairs.all(|(old, new)| old <= new), "{case}: {now}");
                }
                assert_eq!(routes(&fleet), last.routes[..1].repeat(6), "{case}");
            }
        }
    }
    assert!(commands > 0);
    assert!(kinds_without_record.contains(&EventKind::RolloutCompleted));
    for kind in [EventKind::RolledBack, EventKind::Quarantined] {
        assert!(kinds.contains(&kind), "no history has {kind:?}");
    }
}
