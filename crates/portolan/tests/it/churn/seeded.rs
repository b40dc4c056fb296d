//! Compares each verdict with the state of a [distant Envoy](DistantEnvoy) at that instant, while hosts are created, edited and deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use portolan::prelude::*;
use portolan::tracked::PartState;
use tokio::task::JoinHandle;

use super::distant_envoy::{DistantEnvoy, is_invalid};
use super::gateway::{Builder, HOST, Plane, builder, delete, put, start_with};

const EDITS: u64 = 12;
const DEADLINE: Duration = Duration::from_secs(2);

/// The wait for one edit.
struct Awaited<T> {
    host: String,
    revision: u64,
    task: JoinHandle<T>,
}

struct History {
    seed: u32,
    plane: Plane,
    envoy: DistantEnvoy,
    /// The newest revision of each host.
    hosts: BTreeMap<String, u64>,
    verdicts: Vec<Awaited<PartState>>,
    waits: Vec<Awaited<bool>>,
    live_edits: usize,
}

impl History {
    async fn put(&mut self, host: String, revision: u64) {
        put(&self.plane, &host, revision).await;
        self.hosts.insert(host.clone(), revision);
        let publisher = self.plane.publisher().clone();
        let key = host.clone();
        self.verdicts.push(Awaited {
            host: host.clone(),
            revision,
            task: tokio::spawn(async move {
                let status = publisher.wait_for_part(HOST, &key, DEADLINE).await;
                status.unwrap().state()
            }),
        });
        let publisher = self.plane.publisher().clone();
        self.waits.push(Awaited {
            host,
            revision,
            task: tokio::spawn(async move {
                let scope = WaitScope::all().without_delayed_removals();
                publisher.wait(scope, DEADLINE).await.unwrap().is_accepted()
            }),
        });
    }

    /// Lets a millisecond pass, and judges the waits that have ended. A later edit of the same host voids a verdict.
    async fn tick(&mut self) {
        self.envoy.tick().await;
        let seed = self.seed;
        for ended in self.verdicts.extract_if(.., |wait| wait.task.is_finished()) {
            let Awaited {
                host,
                revision,
                task,
            } = ended;
            let state = task.await.unwrap();
            if self.hosts.get(&host) != Some(&revision) {
                continue;
            }
            let edit = format!("seed {seed}: revision {revision} of {host}");
            if is_invalid(revision) {
                assert_eq!(state, PartState::Nacked, "{edit}");
                continue;
            }
            assert_eq!(state, PartState::Live, "{edit}");
            assert!(
                self.envoy.serves(&host, revision),
                "{edit} is live too early"
            );
            self.live_edits += 1;
        }
        for ended in self.waits.extract_if(.., |wait| wait.task.is_finished()) {
            let Awaited {
                host,
                revision,
                task,
            } = ended;
            if task.await.unwrap() && self.hosts.get(&host) == Some(&revision) {
                let is_served = self.envoy.serves(&host, revision);
                assert!(
                    is_served,
                    "seed {seed}: revision {revision} of {host} is ACKed too early"
                );
            }
        }
    }
}

/// Plays the edits of one history, until each has its verdict.
async fn play(seed: u32, builder: Builder, has_mistakes: bool) -> History {
    let mut rng = fastrand::Rng::with_seed(seed.into());
    let plane = start_with(builder, &["first"]).await;
    let mut history = History {
        seed,
        envoy: DistantEnvoy::connect(&plane).await,
        plane,
        hosts: BTreeMap::new(),
        verdicts: Vec::new(),
        waits: Vec::new(),
        live_edits: 0,
    };
    for _ in 0..150 {
        history.tick().await;
    }
    for number in 1..=EDITS {
        let revision = 2 * number + u64::from(has_mistakes && rng.u8(..3) == 0);
        let existing = history.hosts.keys().nth(rng.usize(..6)).cloned();
        match existing {
            // A known limit: a listener that is on its way warms in vain for the secret of a deleted host.
            Some(host) if rng.bool() && history.envoy.is_active(&host) => {
                delete(&history.plane, &host).await;
                history.hosts.remove(&host);
            }
            Some(host) => history.put(host, revision).await,
            None if rng.bool() => history.put(format!("shared-{number}"), revision).await,
            None => history.put(format!("host-{number}"), revision).await,
        }
        for _ in 0..rng.u8(1..100) {
            history.tick().await;
        }
    }
    while !history.verdicts.is_empty() || !history.waits.is_empty() {
        history.tick().await;
    }
    history
}

#[tokio::test(start_paused = true)]
async fn no_verdict_precedes_the_answers_of_a_distant_envoy() {
    let histories = portolan_cases::count(96);
    let mut live_edits = 0;
    for seed in 0..histories {
        // One rejected secret fails each later `wait`, so only some histories have any.
        live_edits += play(seed, builder(), seed % 2 == 1).await.live_edits;
    }
    assert!(live_edits > histories as usize, "{live_edits}");
}

/// A rollback takes a new host and the edit of an old one. The release follows before or after Envoy has answered the rollback. Each
/// history has two rollbacks, and half of them have an invalid host, whose NACK outlasts both.
#[cfg(feature = "steering")]
#[tokio::test(start_paused = true)]
async fn no_part_is_live_before_a_distant_envoy_has_it_again_after_a_rollback() {
    use portolan::LinearCache;
    use portolan::core::well_known::RUNTIME;
    use portolan::steering::{Steering, Until};

    for seed in 0..portolan_cases::count(32) {
        let mut rng = fastrand::Rng::with_seed(seed.into());
        // Each publication of the second source gives the stream a generation that the group does not have.
        let (runtime, reader) = LinearCache::new(RUNTIME).split();
        runtime.replace_all([]).map(drop).unwrap();
        let mut builder = builder().with_steering(Steering::builder());
        if seed % 2 == 1 {
            builder = builder.with_source([RUNTIME], reader);
        }
        let mut history = play(seed, builder, false).await;
        if seed % 4 >= 2 {
            history.put("invalid".to_owned(), 99).await;
        }
        let steering = history.plane.steering().unwrap().clone();
        let before = steering.status("edge").unwrap().model;
        history.put("first".to_owned(), 100).await;
        history.put("last".to_owned(), 102).await;
        while !history.verdicts.is_empty() || !history.waits.is_empty() {
            history.tick().await;
        }

        history.hosts.remove("invalid");

        for _ in 0..2 {
            let rollback = steering.rollback("edge", before, Until::Released);
            rollback.await.unwrap();
            let released_at = rng.u32(..150);
            for millis in 0..released_at + 200 {
                if millis == released_at {
                    steering.release("edge").await.unwrap();
                }
                if rng.u8(..40) == 0 {
                    let layer = Resource::builder(RUNTIME, "layer", millis.to_string());
                    runtime.replace_all([layer]).map(drop).unwrap();
                }
                history.tick().await;
                for (host, revision) in &history.hosts {
                    let status = history.plane.publisher().part_status(HOST, host);
                    let is_live = status.state() == PartState::Live;
                    let is_served = history.envoy.serves(host, *revision);
                    assert!(is_served || !is_live, "seed {seed}: {host} at {millis} ms");
                    let is_last = millis == released_at + 199;
                    assert!(is_live || !is_last, "seed {seed}: {host} is {status}");
                }
            }
        }
    }
}
