mod again;
mod aliases;
mod failures;
mod stress;

use std::assert_matches;
use std::future::{Future, pending, ready};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Waker};
use std::time::Duration;

use portolan_core::internal::lock;
use portolan_core::well_known::{CLUSTER, ENDPOINT, VIRTUAL_HOST};
use portolan_core::{
    Lookup, Name, Node, NodeId, Peer, Published, Resource, ResourceFailure, Snapshot, Source,
    SubscriptionChange, TypeUrl, View,
};

use super::*;
use crate::SnapshotCache;

const SECOND: Duration = Duration::from_secs(1);

struct Bed {
    writer: OnDemandCacheWriter<String>,
    reader: OnDemandCacheReader<NodeId>,
    resolutions: Resolutions<String>,
}

fn bed(limits: OnDemandLimits) -> Bed {
    let cache = SnapshotCache::new(NodeId::default());
    let cache = OnDemandCache::new(cache, [CLUSTER, VIRTUAL_HOST]).with_limits(limits);
    let (writer, reader, resolutions) = cache.with_base(Snapshot::empty()).split();
    Bed {
        writer,
        reader,
        resolutions,
    }
}

fn cluster(name: &str, body: &'static [u8]) -> Resource {
    Resource::builder(CLUSTER, name, body).build().unwrap()
}

/// A stream in the group `node`.
struct Stream(Box<dyn View>);

impl Bed {
    fn open(&self, node: &str) -> Stream {
        let node = Arc::new(Node::new(node));
        let waker = Waker::noop().clone();
        Stream(self.reader.open(&node, &Peer::unknown(), waker).unwrap())
    }

    /// Executes all steps at `now`. Returns the names to resolve, the cancelled tickets and the released names.
    fn steps(&self, now: Duration) -> (Vec<(Ticket, String)>, Vec<Ticket>, Vec<String>) {
        let (mut resolve, mut cancel, mut release) = (Vec::new(), Vec::new(), Vec::new());
        while let Some(step) = self.resolutions.next(now) {
            match step {
                Step::Resolve(ticket, requested) => resolve.push((ticket, shown(&requested))),
                Step::Cancel(ticket) => cancel.push(ticket),
                Step::Release(_, requested) => release.push(shown(&requested)),
            }
        }
        (resolve, cancel, release)
    }

    fn resolve_one(&self, now: Duration) -> Ticket {
        let (resolve, ..) = self.steps(now);
        assert_eq!(resolve.len(), 1, "{resolve:?}");
        resolve[0].0
    }
}

fn shown(requested: &RequestedName<String>) -> String {
    format!("{} {}", requested.group, requested.name)
}

impl Stream {
    fn subscribe(&mut self, names: &[&str]) {
        self.change(&CLUSTER, names, &[]);
    }

    fn unsubscribe(&mut self, names: &[&str]) {
        self.change(&CLUSTER, &[], names);
    }

    fn change(&mut self, url: &TypeUrl, added: &[&str], removed: &[&str]) {
        let names = |names: &[&str]| names.iter().map(|n| Name::from(*n)).collect::<Vec<_>>();
        let (added, removed) = (names(added), names(removed));
        self.0
            .subscription_changed(&SubscriptionChange::new(url, &added, &removed, false));
    }

    fn sees(&self, name: &str) -> String {
        seen(self.0.load().unwrap().snapshot(), name)
    }
}

/// `-` for a missing name, `?` for a pending one, the code of an error, or the body.
fn seen(snapshot: &Snapshot, name: &str) -> String {
    match snapshot.lookup(&CLUSTER, name) {
        Lookup::Present(r) => String::from_utf8(r.body().to_vec()).unwrap(),
        Lookup::Absent => "-".to_owned(),
        Lookup::Pending => "?".to_owned(),
        Lookup::Error(failure) => failure.code().to_string(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn c235_a_requested_name_is_pending_until_it_is_resolved() {
    let bed = bed(OnDemandLimits::default());
    let (mut a, mut b, mut other) = (bed.open("x"), bed.open("x"), bed.open("y"));
    assert_eq!(a.sees("od"), "-");
    a.subscribe(&["od", "nope"]);
    b.subscribe(&["od"]);
    other.subscribe(&["od"]);
    assert_eq!(
        (a.sees("od"), a.sees("nope"), other.sees("od")),
        ("?".into(), "?".into(), "?".into())
    );
    let (resolve, ..) = bed.steps(SECOND);
    let names: Vec<_> = resolve.iter().map(|(_, name)| name.as_str()).collect();
    assert_eq!(names, ["x od", "y od", "x nope"]);
    bed.resolutions
        .answer(resolve[0].0, Resolution::found(cluster("od", b"1")), SECOND);
    bed.resolutions
        .answer(resolve[2].0, Resolution::absent(), SECOND);
    assert_eq!(
        (a.sees("od"), b.sees("od"), a.sees("nope")),
        ("1".into(), "1".into(), "-".into())
    );
    let set =
        a.0.load()
            .unwrap()
            .snapshot()
            .set(&CLUSTER)
            .cloned()
            .unwrap();
    assert_eq!(
        (set.len(), set.wildcard_len()),
        (1, 0),
        "a wildcard includes only the base"
    );
    assert_eq!(other.sees("od"), "?");
    let failure = ResourceFailure::unavailable("no");
    bed.resolutions
        .answer(resolve[1].0, Resolution::failed(failure), SECOND);
    assert_eq!(other.sees("od"), "UNAVAILABLE");
}

#[test]
fn c236_a_name_is_released_once_after_the_last_client_unsubscribed() {
    let bed = bed(OnDemandLimits::default());
    let (mut a, mut b) = (bed.open("x"), bed.open("x"));
    a.subscribe(&["od", "slow", "never"]);
    b.subscribe(&["od"]);
    a.unsubscribe(&["never"]);
    let (resolve, _, release) = bed.steps(SECOND);
    assert_eq!(
        (resolve.len(), release.len()),
        (2, 0),
        "no resolution was started for it"
    );
    bed.resolutions
        .answer(resolve[0].0, Resolution::found(cluster("od", b"1")), SECOND);
    a.unsubscribe(&["od"]);
    assert!(bed.steps(SECOND).2.is_empty());
    drop(b);
    assert_eq!(bed.steps(SECOND).2, ["x od"]);
    assert_eq!(a.sees("od"), "-");
    drop(a);
    assert_eq!(bed.steps(SECOND).2, ["x slow"]);
    // A late result is ignored.
    bed.resolutions.answer(
        resolve[1].0,
        Resolution::found(cluster("slow", b"1")),
        SECOND,
    );
    assert_eq!(bed.open("x").sees("slow"), "-");
    assert!(bed.steps(SECOND * 99).2.is_empty());
}

#[test]
fn c232_the_result_for_a_name_can_change_while_a_client_is_subscribed() {
    let bed = bed(OnDemandLimits::default());
    let mut a = bed.open("x");
    let requested = RequestedName::new("x".to_owned(), CLUSTER, "od".into());
    let revise = |resolution| bed.writer.revise(&requested, resolution);
    assert!(!revise(Resolution::found(cluster("od", b"0"))));
    a.subscribe(&["od"]);
    let ticket = bed.resolve_one(SECOND);
    assert!(revise(Resolution::found(cluster("od", b"1"))));
    assert_eq!(bed.steps(SECOND).1, [ticket]);
    bed.resolutions.answer(ticket, Resolution::absent(), SECOND);
    assert_eq!(a.sees("od"), "1");
    assert!(revise(Resolution::found(cluster("od", b"2"))));
    assert_eq!(a.sees("od"), "2");
    assert!(revise(Resolution::absent()));
    assert_eq!(a.sees("od"), "-");
}

#[test]
fn b36_a_name_that_is_not_resolved_in_time_is_unavailable_and_retried() {
    let bed = bed(OnDemandLimits::default());
    let mut a = bed.open("x");
    a.subscribe(&["od"]);
    let ticket = bed.resolve_one(SECOND);
    assert_eq!(bed.resolutions.deadline(), Some(SECOND * 5));
    assert!(bed.steps(SECOND * 4).1.is_empty());
    assert_eq!(bed.steps(SECOND * 5).1, [ticket]);
    assert_eq!(a.sees("od"), "UNAVAILABLE");
    bed.resolutions
        .answer(ticket, Resolution::found(cluster("od", b"1")), SECOND * 5);
    assert_eq!(a.sees("od"), "UNAVAILABLE", "the resolution was cancelled");
    assert_eq!(bed.resolve_one(SECOND * 15), ticket);
    bed.resolutions
        .answer(ticket, Resolution::found(cluster("od", b"1")), SECOND * 15);
    assert_eq!(a.sees("od"), "1");
    assert_eq!(bed.resolutions.deadline(), None);
}

#[test]
fn the_numbers_of_running_and_waiting_resolutions_are_limited() {
    let limits = OnDemandLimits::default().with_at_once(2).with_waiting(5);
    let bed = bed(limits);
    let mut a = bed.open("x");
    a.subscribe(&["a", "b", "c", "d"]);
    assert_eq!(
        (a.sees("c"), a.sees("d")),
        ("?".into(), "UNAVAILABLE".into())
    );
    let (resolve, ..) = bed.steps(SECOND);
    assert_eq!(resolve.len(), 2);
    bed.resolutions.fail(resolve[0].0, SECOND);
    assert_eq!(a.sees("a"), "UNAVAILABLE");
    let third = bed.resolve_one(SECOND);
    a.unsubscribe(&["a", "b", "c"]);
    bed.resolutions.answer(third, Resolution::absent(), SECOND);
    assert_eq!(bed.steps(SECOND).2, ["x a", "x b", "x c"]);
    assert_eq!(bed.steps(SECOND * 11).0[0].1, "x d");
}

#[test]
fn a_group_leaves_resolutions_for_others() {
    let bed = bed(OnDemandLimits::default().with_at_once(2).with_waiting(8));
    let (mut greedy, mut modest) = (bed.open("x"), bed.open("y"));
    greedy.subscribe(&["a", "b", "c", "d", "e", "f", "g", "h"]);
    modest.subscribe(&["od"]);
    assert_eq!(greedy.sees("e"), "UNAVAILABLE");
    assert_eq!(modest.sees("od"), "?");
    let (resolve, ..) = bed.steps(SECOND);
    let names: Vec<_> = resolve.iter().map(|(_, name)| name.as_str()).collect();
    assert_eq!(names, ["x a", "y od"]);
}

#[test]
fn the_end_of_a_stream_is_published_once() {
    let bed = bed(OnDemandLimits::default());
    let (mut ending, other) = (bed.open("x"), bed.open("x"));
    ending.subscribe(&["a", "b", "c", "d"]);
    let generation = || other.0.load().unwrap().generation().get();
    let before = generation();
    drop(ending);
    assert_eq!(other.sees("a"), "-");
    assert_eq!(generation(), before + 1);
}

#[test]
fn a_result_is_valid_for_the_given_time() {
    let bed = bed(OnDemandLimits::default().with_kept(1));
    let mut a = bed.open("x");
    a.subscribe(&["od", "other"]);
    let (resolve, ..) = bed.steps(SECOND);
    let minute = Keep::For(SECOND * 60);
    for (ticket, _) in &resolve {
        let found = Resolution::absent().keep(minute);
        bed.resolutions.answer(*ticket, found, SECOND);
    }
    a.unsubscribe(&["od"]);
    a.subscribe(&["od"]);
    assert_eq!(
        (a.sees("od"), bed.steps(SECOND * 2)),
        ("-".into(), <_>::default())
    );
    // Afterwards, the name is resolved again, and the old result remains published until then.
    let again = bed.steps(SECOND * 61).0;
    assert_eq!((again.len(), again[0].0), (2, resolve[0].0));
    assert_eq!(a.sees("od"), "-");
    for (ticket, _) in &again {
        let name = if *ticket == resolve[0].0 {
            "od"
        } else {
            "other"
        };
        let found = Resolution::found(cluster(name, b"1")).keep(minute);
        bed.resolutions.answer(*ticket, found, SECOND * 61);
    }
    assert_eq!(bed.steps(SECOND * 121).0.len(), 2);
    assert_eq!(a.sees("od"), "1");
    bed.steps(SECOND * 126);
    assert_eq!(a.sees("od"), "1", "the old result remains after a timeout");
    drop(a);
    assert_eq!(bed.steps(SECOND * 126).2.len(), 2);
}

#[test]
fn the_oldest_result_without_a_subscription_is_removed_first() {
    let bed = bed(OnDemandLimits::default().with_kept(1));
    let mut a = bed.open("x");
    a.subscribe(&["a", "b"]);
    for (ticket, name) in bed.steps(SECOND).0 {
        let found = cluster(&name[2..], b"1");
        let found = Resolution::found(found).keep(Keep::For(SECOND * 60));
        bed.resolutions.answer(ticket, found, SECOND);
    }
    a.unsubscribe(&["a"]);
    assert_eq!(a.sees("a"), "1");
    a.unsubscribe(&["b"]);
    assert_eq!((a.sees("a"), a.sees("b")), ("-".into(), "1".into()));
    assert_eq!(bed.steps(SECOND).2, ["x a"]);
    assert_eq!(bed.steps(SECOND * 61).2, ["x b"]);
    assert_eq!(a.sees("b"), "-");
}

#[test]
fn a_result_that_another_group_evicts_leaves_its_snapshot() {
    let bed = bed(OnDemandLimits::default().with_kept(1));
    let mut streams = [bed.open("x"), bed.open("y")];
    for stream in &mut streams {
        stream.subscribe(&["od"]);
        let found = Resolution::found(cluster("od", b"1")).keep(Keep::For(SECOND * 60));
        bed.resolutions
            .answer(bed.resolve_one(SECOND), found, SECOND);
        stream.unsubscribe(&["od"]);
    }
    assert_eq!(streams.map(|stream| stream.sees("od")), ["-", "1"]);
}

#[test]
fn names_in_the_base_are_not_resolved() {
    let bed = bed(OnDemandLimits::default());
    let mut a = bed.open("x");
    a.subscribe(&["od"]);
    a.change(&ENDPOINT, &["od"], &[]);
    let ticket = bed.resolve_one(SECOND);
    bed.resolutions
        .answer(ticket, Resolution::found(cluster("od", b"1")), SECOND);
    let mut base = Snapshot::builder();
    base.insert_shared(cluster("od", b"base")).unwrap();
    let _ = bed.writer.set(&"x".to_owned(), base.build());
    assert_eq!(a.sees("od"), "base");
    assert_eq!(bed.steps(SECOND).2, ["x od"]);
    let _ = bed.writer.set(&"x".to_owned(), Snapshot::empty());
    assert_eq!(a.sees("od"), "?");
    assert_eq!(bed.resolve_one(SECOND), ticket);
    bed.writer.clear(&"x".to_owned());
    assert_eq!(a.sees("od"), "?");
    drop(a);
    assert!(bed.writer.store_is_empty());
}

#[test]
fn the_first_base_of_a_group_is_reported_as_a_change() {
    let writer = bed(OnDemandLimits::default()).writer;
    let set = || writer.set(&"x".to_owned(), Snapshot::empty());
    let first = set();
    assert_matches!(first, Published::Changed(_));
    assert_eq!(set(), Published::Unchanged(first.generation()));
}

#[test]
fn c215_a_virtual_host_can_be_found_by_its_alias() {
    let bed = bed(OnDemandLimits::default());
    let mut a = bed.open("x");
    a.change(
        &VIRTUAL_HOST,
        &["r/a.com", "r/b.com", "r/vh", "r/c.com"],
        &[],
    );
    let host = Resource::builder(VIRTUAL_HOST, "r/vh", &b"1"[..]);
    let host = host.alias("r/a.com").alias("r/b.com").build().unwrap();
    for (ticket, _) in bed.steps(SECOND).0 {
        bed.resolutions
            .answer(ticket, Resolution::found(host.clone()), SECOND);
    }
    let lookup = |a: &Stream, name: &str| {
        let publication = a.0.load().unwrap();
        format!("{:?}", publication.snapshot().lookup(&VIRTUAL_HOST, name))
    };
    assert!(lookup(&a, "r/vh").starts_with("Present"));
    assert!(lookup(&a, "r/a.com").starts_with("Absent"));
    assert!(
        lookup(&a, "r/c.com").contains("neither the requested name nor"),
        "the resource does not match the name"
    );
    a.change(&VIRTUAL_HOST, &[], &["r/a.com", "r/vh"]);
    assert!(lookup(&a, "r/vh").starts_with("Present"));
    a.change(&VIRTUAL_HOST, &[], &["r/b.com"]);
    assert!(lookup(&a, "r/vh").starts_with("Absent"));
}

/// A clock that only changes explicitly.
#[derive(Clone, Debug, Default)]
struct ManualClock(Arc<AtomicU64>);

impl Clock for ManualClock {
    fn now(&self) -> Duration {
        Duration::from_secs(self.0.load(Ordering::Relaxed))
    }

    fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send {
        let (clock, until) = (self.clone(), self.now() + time);
        std::future::poll_fn(move |_| match clock.now() >= until {
            true => std::task::Poll::Ready(()),
            false => std::task::Poll::Pending,
        })
    }
}

/// Finds every name, except for those that stand for an error.
struct Finder(Arc<Mutex<Vec<String>>>);

struct Dropped(Arc<Mutex<Vec<String>>>, String);

impl Drop for Dropped {
    fn drop(&mut self) {
        lock(&self.0).push(format!("dropped {}", self.1));
    }
}

impl Resolver<String> for Finder {
    async fn resolve(&self, requested: &RequestedName<String>) -> Resolution {
        match requested.name.as_str() {
            "panics" => panic!("a resolver that panics"),
            "hangs" => {
                let _dropped = Dropped(Arc::clone(&self.0), requested.name.to_string());
                pending().await
            }
            name => ready(Resolution::found(cluster(name, b"1"))).await,
        }
    }

    fn released(&self, requested: &RequestedName<String>) {
        lock(&self.0).push(format!("released {}", requested.name));
    }
}

#[test]
fn c236_a_resolution_without_a_subscription_is_dropped_and_panics_are_caught() {
    let Bed {
        writer,
        reader,
        resolutions,
    } = bed(OnDemandLimits::default());
    let (log, clock) = (Arc::new(Mutex::new(Vec::new())), ManualClock::default());
    let mut driver = pin!(resolutions.run(Finder(Arc::clone(&log)), clock.clone()));
    let mut drive = || {
        let mut cx = Context::from_waker(Waker::noop());
        assert!(driver.as_mut().poll(&mut cx).is_pending());
    };
    let node = Arc::new(Node::new("x"));
    let view = reader.open(&node, &Peer::unknown(), Waker::noop().clone());
    let mut a = Stream(view.unwrap());
    drive();
    a.subscribe(&["good", "panics", "hangs"]);
    drive();
    assert_eq!(
        (a.sees("good"), a.sees("panics"), a.sees("hangs")),
        ("1".into(), "UNAVAILABLE".into(), "?".into())
    );
    a.unsubscribe(&["hangs"]);
    drive();
    let mut logged = std::mem::take(&mut *lock(&log));
    logged.sort();
    assert_eq!(logged, ["dropped hangs", "released hangs"]);
    a.subscribe(&["hangs"]);
    drive();
    clock.0.store(4, Ordering::Relaxed);
    drive();
    assert_eq!(a.sees("hangs"), "UNAVAILABLE");
    assert_eq!(*lock(&log), ["dropped hangs"]);
    drop(a);
    drive();
    assert_eq!(lock(&log).len(), 4);
    drop(writer);
}
