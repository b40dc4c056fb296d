//! A replica of a mesh is killed after each write of a shared rollout, or stops in order. Its groups do not write the steps.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use portolan_core::Snapshot;
use portolan_steering::{RolloutPlan, Steering, Step};
use rusqlite::Connection;
use tempfile::TempDir;

use crate::bed::Replica;
use crate::disk::open;
use crate::mesh::{Mesh, own};

const NODES: usize = 16;
/// A group of the first replica. It started after so many others that it has no record.
const WITHOUT_RECORD: usize = NODES - 2;
/// The seconds after a change at which its rollout is in the first step, in the second one, and over.
const TIMES: [u32; 3] = [2, 8, 22];

/// Two replicas, of which the first has a disk.
struct Bed {
    mesh: Mesh,
    /// The file for the next start of the first replica.
    file: Rc<RefCell<PathBuf>>,
    directory: TempDir,
}

impl Bed {
    async fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let file = Rc::new(RefCell::new(directory.path().join("first")));
        let next_file = Rc::clone(&file);
        let settings = move |replica| {
            let steps = [Step::label("canary", "true"), Step::percent(50)];
            let steps = steps.map(|step| step.with_soak_time(Duration::from_secs(5)));
            let steering = Steering::builder().with_rollout(RolloutPlan::new(steps));
            if replica > 0 {
                return steering;
            }
            steering.with_disk(open(&*next_file.borrow()))
        };
        let mesh = Mesh::start(settings, NODES).await;
        Self {
            mesh,
            file,
            directory,
        }
    }

    /// The length of the write-ahead log after each transaction so far.
    fn writes(&self) -> Vec<usize> {
        transaction_ends(&fs::read(self.directory.path().join("first-wal")).unwrap())
    }

    /// Starts the first replica again, with its file as it was when the write-ahead log had this length.
    fn kill_at(&mut self, log_len: usize) {
        let path = |name| self.directory.path().join(name);
        fs::copy(path("first"), path("killed")).unwrap();
        let log = fs::read(path("first-wal")).unwrap();
        fs::write(path("killed-wal"), &log[..log_len]).unwrap();
        *self.file.borrow_mut() = path("killed");
        self.mesh.restart(0);
    }

    /// Returns the longest time in seconds for which a group of the first replica has a rollout.
    async fn run_without_steps_back(&mut self, seconds: u32, case: &str) -> u32 {
        let mut with_rollout = 0;
        for tick in 0..4 * seconds {
            let before = self.mesh.revisions();
            self.mesh.tick().await;
            let after = self.mesh.revisions();
            let has_stepped_back = before
                .chars()
                .zip(after.chars())
                .any(|(old, new)| new < old);
            assert!(!has_stepped_back, "{case}: from {before} to {after}");
            let mut groups = self.mesh.steering(0).statuses();
            if groups.any(|status| status.rollout.is_some()) {
                with_rollout = tick / 4 + 1;
            }
        }
        with_rollout
    }
}

/// The length of a write-ahead log after each of its transactions.
pub(super) fn transaction_ends(log: &[u8]) -> Vec<usize> {
    const HEADER: usize = 32;
    const FRAME: usize = 24 + 4096;
    let mut ends = Vec::new();
    let (frames, _) = log[HEADER..].as_chunks::<FRAME>();
    assert!(frames.len() < 1000, "a checkpoint can restart the log");
    for (number, frame) in frames.iter().enumerate() {
        // Only the last frame of a transaction has the size of the database.
        if frame[4..8] != [0; 4] {
            ends.push(HEADER + (number + 1) * FRAME);
        }
    }
    ends
}

/// Runs a change for some time, and kills the replica after one of the writes since the models. `None` if there are not so many.
async fn killed(change: fn(&str) -> Snapshot, seconds: u32, write: usize) -> Option<(Bed, usize)> {
    let mut bed = Bed::start().await;
    bed.mesh.publish(change);
    let with_models = bed.writes().len();
    bed.mesh.run(seconds).await;
    let log_len = *bed.writes().get(with_models - 1 + write)?;
    Some((bed, log_len))
}

#[tokio::test(start_paused = true)]
async fn after_a_kill_no_node_steps_back_and_a_completed_change_starts_no_rollout() {
    for seconds in TIMES {
        // The source can have a further change by the time of the restart.
        for revision in [2, 3] {
            let mut write = 0;
            while let Some((mut bed, log_len)) = killed(|group| own(group, 2), seconds, write).await
            {
                let case = format!("{seconds} s, write {write}, revision {revision}");
                let was_complete = bed.mesh.status(WITHOUT_RECORD).rollout.is_none();
                assert_eq!(was_complete, seconds == TIMES[2], "{case}");
                bed.mesh.publish_on(&[1], move |group| own(group, revision));
                bed.kill_at(log_len);
                let with_rollout = bed.run_without_steps_back(45, &case).await;
                assert_eq!(
                    bed.mesh.revisions(),
                    revision.to_string().repeat(NODES),
                    "{case}"
                );
                if was_complete && revision == 2 {
                    assert!(with_rollout <= 1, "{case}: {with_rollout} s");
                }
                write += 1;
            }
            assert!(write > 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_kill_an_urgent_change_starts_no_rollout() {
    let mut write = 0;
    while let Some((mut bed, log_len)) = killed(|group| own(group, 2).urgent(), 1, write).await {
        // The source has forgotten that the change was urgent.
        bed.mesh.publish_on(&[], |group| own(group, 2));
        bed.kill_at(log_len);
        let case = format!("write {write}");
        assert_eq!(bed.run_without_steps_back(5, &case).await, 0, "{case}");
        assert_eq!(bed.mesh.revisions(), "2".repeat(NODES));
        write += 1;
    }
    assert!(write > 1);
}

#[tokio::test(start_paused = true)]
async fn only_an_orderly_stop_writes_the_steps() {
    let (mut bed, _) = killed(|group| own(group, 2), TIMES[1], 0).await.unwrap();
    let group = bed.mesh.nodes[WITHOUT_RECORD].group.clone();
    let first = bed.directory.path().join("first");
    let stored_step = || {
        let reader = Replica::start(Steering::builder().with_disk(open(&first)));
        let status = reader.0.steering().status(&group).unwrap();
        status.rollout.unwrap().step
    };
    assert_eq!(bed.mesh.status(WITHOUT_RECORD).rollout.unwrap().step, 2);
    assert_eq!(stored_step(), 1);
    *bed.file.borrow_mut() = bed.directory.path().join("other");
    bed.mesh.restart(0);
    bed.mesh.run(1).await;
    assert_eq!(stored_step(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_group_writes_the_model_and_the_end_of_a_shared_rollout() {
    let mut bed = Bed::start().await;
    let connection = Connection::open(bed.directory.path().join("first")).unwrap();
    let count_writes = "CREATE TABLE writes (name);
        CREATE TRIGGER inserted AFTER INSERT ON archives BEGIN INSERT INTO writes VALUES (new.name); END;
        CREATE TRIGGER updated AFTER UPDATE ON archives BEGIN INSERT INTO writes VALUES (new.name); END";
    connection.execute_batch(count_writes).unwrap();
    bed.mesh.publish(|group| own(group, 2));
    bed.mesh.run(TIMES[2]).await;
    assert_eq!(bed.mesh.revisions(), "2".repeat(NODES));
    let group = &bed.mesh.nodes[WITHOUT_RECORD].group;
    let query = "SELECT count(*) FROM writes WHERE name = ?";
    let writes: i64 = connection
        .query_row(query, [group], |row| row.get(0))
        .unwrap();
    assert_eq!(writes, 2);
}
