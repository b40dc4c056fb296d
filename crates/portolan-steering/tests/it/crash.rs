//! Kills a process that publishes and rolls back, or edits endpoints, without a pause. `PORTOLAN_KILLS` sets how often; the default is 50.

use std::env;
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Snapshot, SnapshotWriter};
use portolan_steering::{ConfigId, Until};
use portolan_testkit::fixture;
use tokio::time::sleep;

use crate::bed::{GROUP, Replica, model, routes, run, with};
use crate::disk::on_disk;

/// Set for the process that is killed.
const DIRECTORY: &str = "PORTOLAN_KILLED_IN";
const HISTORY: usize = 3;
/// More than a short overlay has.
const SERVICES: u32 = 60;

fn kills() -> u32 {
    let default = portolan_cases::count(50);
    env::var("PORTOLAN_KILLS").map_or(default, |kills| kills.parse().unwrap())
}

/// Runs a test in a process of its own, and kills it soon after this number of lines of its log. Returns the whole log.
fn run_and_kill(
    test: &str,
    directory: &Path,
    count: usize,
    random: &mut fastrand::Rng,
) -> Vec<String> {
    let mut child = Command::new(env::current_exe().unwrap())
        .args([test, "--exact", "--nocapture"])
        .env(DIRECTORY, directory)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap())
        .lines()
        .map(Result::unwrap);
    let mut log: Vec<_> = lines.by_ref().take(count).collect();
    std::thread::sleep(Duration::from_micros(random.u64(..5_000)));
    assert!(child.try_wait().unwrap().is_none(), "{log:?}");
    child.kill().unwrap();
    child.wait().unwrap();
    log.extend(lines);
    log
}

/// The number in the last line that starts with this word.
fn last_number(log: &[String], word: &str) -> Option<u32> {
    let mut lines = log.iter().rev();
    lines.find_map(|line| line.strip_prefix(word)?.trim().parse().ok())
}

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
    let mut published = 0;
    let mut frozen = 0;
    for kill in 0..kills() {
        let mut random = fastrand::Rng::with_seed(kill.into());
        let count = if kill == 0 { 10 } else { random.usize(1..=25) };
        let test = "crash::kill_9_loses_no_publication_and_no_rollback";
        let log = run_and_kill(test, directory.path(), count, &mut random);
        published = last_number(&log, "published").unwrap_or(published);
        frozen = last_number(&log, "frozen").unwrap_or(frozen);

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
    println!("{} kills during {published} publications", kills());
}

/// The edit with this number gives one service that number as its host. The services take turns.
fn edit(model: &Snapshot, number: u32) -> Snapshot {
    let service = format!("s{}", number % SERVICES);
    with(model, [fixture::endpoints(service, number)])
}

fn after_edits(last: u32) -> Snapshot {
    let mut snapshot = model("a");
    for number in last.saturating_sub(SERVICES)..=last {
        snapshot = edit(&snapshot, number);
    }
    snapshot
}

fn last_edit_in(snapshot: &Snapshot) -> u32 {
    let assignments = snapshot.set(&ENDPOINT).unwrap().iter();
    let hosts = assignments.filter_map(|assignment| {
        let body = assignment.body();
        let (_, host) = str::from_utf8(&body).unwrap().rsplit_once("host=")?;
        host.parse().ok()
    });
    hosts.max().unwrap()
}

async fn edit_until_killed(directory: String) {
    let replica = Replica::start(on_disk(directory));
    let stored = replica.0.get(&GROUP.to_owned());
    let first = stored.map_or(0, |stored| last_edit_in(&stored) + 1);
    let mut snapshot = after_edits(first);
    let mut random = fastrand::Rng::with_seed(first.into());
    for number in first..u32::MAX {
        snapshot = edit(&snapshot, number);
        replica.publish(&snapshot);
        eprintln!("published {number}");
        // In virtual time. Depending on the pauses, the index is written late, or for a long overlay.
        sleep(Duration::from_secs(random.u64(..15))).await;
    }
}

#[tokio::test(start_paused = true)]
async fn kill_9_loses_no_endpoint_edit() {
    if let Ok(directory) = env::var(DIRECTORY) {
        return edit_until_killed(directory).await;
    }
    let directory = tempfile::tempdir().unwrap();
    for kill in 0..kills() {
        let mut random = fastrand::Rng::with_seed(kill.into());
        let count = random.usize(1..=80);
        let test = "crash::kill_9_loses_no_endpoint_edit";
        let log = run_and_kill(test, directory.path(), count, &mut random);
        let published = last_number(&log, "published").unwrap();

        let replica = Replica::start(on_disk(&directory));
        let stored = replica.0.get(&GROUP.to_owned()).unwrap();
        let last = last_edit_in(&stored);
        assert!(
            last >= published,
            "kill {kill}: {last} instead of {published}"
        );
        assert_eq!(
            stored.version_info(&ENDPOINT),
            after_edits(last).version_info(&ENDPOINT),
            "kill {kill}"
        );
        assert_eq!(replica.status().errors, [""; 0]);
    }
}
