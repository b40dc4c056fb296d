//! Kills a process that publishes and rolls back without a pause. `PORTOLAN_KILLS` sets how often; the default is 50.

use std::env;
use std::hash::{BuildHasher, RandomState};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Snapshot, SnapshotWriter};
use portolan_steering::{ConfigId, Until};
use portolan_testkit::fixture;

use crate::bed::{GROUP, Replica, model, routes, run, with};
use crate::disk::on_disk;

const NAME: &str = "crash::kill_9_loses_no_publication_and_no_rollback";
/// Set for the process that is killed.
const DIRECTORY: &str = "PORTOLAN_KILLED_IN";
const HISTORY: usize = 3;

/// A publication spans several pages of the database, and every tenth one rewrites the log.
fn numbered(number: u32) -> Snapshot {
    let large = fixture::endpoints("large", format!("{number:010000}"));
    let mut snapshot = with(&model(&number.to_string()), [large]).edit();
    snapshot.set_label(CLUSTER, number.to_string());
    snapshot.build()
}

fn stored(replica: &Replica) -> Option<(u32, Snapshot)> {
    let snapshot = replica.0.get(&GROUP.to_owned())?;
    Some((
        snapshot.version_info(&CLUSTER).as_str().parse().unwrap(),
        snapshot,
    ))
}

async fn publish_until_killed(directory: String) {
    let replica = Replica::start(
        on_disk(directory)
            .with_history(HISTORY)
            .with_stored_secrets(),
    );
    for number in stored(&replica).map_or(0, |(number, _)| number + 1)..u32::MAX {
        eprintln!("next {number}");
        let id = replica.publish(&numbered(number));
        eprintln!("published {number}");
        if number % 4 == 0 {
            replica
                .0
                .steering()
                .rollback(GROUP, id, Until::Released)
                .await
                .unwrap();
            eprintln!("frozen {number}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn kill_9_loses_no_publication_and_no_rollback() {
    if let Ok(directory) = env::var(DIRECTORY) {
        return publish_until_killed(directory).await;
    }
    let directory = tempfile::tempdir().unwrap();
    let default = portolan_cases::count(50);
    let kills = env::var("PORTOLAN_KILLS").map_or(default, |kills| kills.parse().unwrap());
    let (mut published, mut frozen) = (0, 0);
    for kill in 0..kills {
        let mut command = Command::new(env::current_exe().unwrap());
        command
            .args([NAME, "--exact", "--nocapture"])
            .env(DIRECTORY, directory.path());
        let mut child = command
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(child.stderr.take().unwrap())
            .lines()
            .map(Result::unwrap);
        let random = |limit| RandomState::new().hash_one(()) % limit;
        let count = if kill == 0 { 10 } else { 1 + random(25) };
        let first: Vec<_> = lines.by_ref().take(count as usize).collect();
        std::thread::sleep(Duration::from_micros(random(5_000)));
        assert!(child.try_wait().unwrap().is_none(), "{first:?}");
        child.kill().unwrap();
        child.wait().unwrap();
        for line in first.into_iter().chain(lines) {
            match line
                .split_once(' ')
                .map(|(word, number)| (word, number.parse()))
            {
                Some(("published", Ok(number))) => published = number,
                Some(("frozen", Ok(number))) => frozen = number,
                _ => {}
            }
        }

        let replica = Replica::start(on_disk(&directory).with_stored_secrets());
        let (number, snapshot) = stored(&replica).expect("the snapshot is readable");
        assert!(number >= published, "{number} instead of {published}");
        assert_eq!(ConfigId::of(&snapshot), ConfigId::of(&numbered(number)));
        assert_eq!(
            snapshot.version_info(&ENDPOINT),
            numbered(number).version_info(&ENDPOINT)
        );
        for (age, config) in (0..).zip(&replica.status().history[..HISTORY]) {
            assert_eq!(config.id, ConfigId::of(&numbered(number - age)));
        }
        let mut fleet = replica.envoys(0..1);
        run(&mut fleet, 1).await;
        let served: u32 = routes(&fleet).parse().unwrap();
        assert!(
            served >= frozen && served.is_multiple_of(4),
            "{served} instead of {frozen}"
        );
        assert_eq!(replica.status().errors, [""; 0]);
    }
    println!("{kills} kills during {published} publications");
}
