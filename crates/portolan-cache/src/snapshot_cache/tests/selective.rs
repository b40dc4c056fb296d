//! Streams that are only woken for their subscriptions.

use std::collections::BTreeSet;

use portolan_core::internal::IdleProgress;
use portolan_core::well_known::{ENDPOINT, ROUTE};
use portolan_core::{DeliverySink, Generation, Publication, SubscriptionChange, TurnEnd, TypeUrl};
use proptest::prelude::*;

use super::super::wake_order::MAX_BEHIND;
use super::*;

/// A stream whose client ACKs everything at once.
struct Subscriber {
    stream: Stream,
    idle_progress: Arc<dyn IdleProgress>,
    names: BTreeSet<Name>,
    loaded: Option<Publication>,
    wakes_at_load: usize,
}

impl Subscriber {
    fn open(reader: &Reader, names: impl IntoIterator<Item = usize>) -> Self {
        let mut stream = Stream::open(reader, "g");
        let mut subscriber = Self {
            idle_progress: stream.view.wake_selectively().unwrap(),
            stream,
            names: BTreeSet::new(),
            loaded: None,
            wakes_at_load: 0,
        };
        subscriber.toggle(names);
        subscriber.turn(true);
        subscriber
    }

    fn toggle(&mut self, names: impl IntoIterator<Item = usize>) {
        let names = names.into_iter().map(|name| Name::from(name.to_string()));
        let (removed, added): (Vec<_>, Vec<_>) = names.partition(|name| self.names.remove(name));
        self.names.extend(added.iter().cloned());
        self.stream
            .view
            .subscription_changed(&SubscriptionChange::new(&ENDPOINT, &added, &removed, false));
    }

    /// Returns the skipped publication.
    fn turn(&mut self, is_steady: bool) -> Option<Publication> {
        self.wakes_at_load = self.stream.wakes();
        // Without data, a new subscription has no turn. The earlier settlement then only holds for the earlier names.
        self.loaded = self.stream.view.load();
        let loaded = self.loaded.as_ref()?.snapshot();
        let skipped = self.stream.view.take_skipped();
        let mut end = TurnEnd::new(loaded, loaded, Some(&[]));
        end.is_steady = is_steady;
        self.stream.view.turn_ended(&end);
        skipped
    }

    fn is_woken(&self) -> bool {
        self.stream.wakes() > self.wakes_at_load
    }

    fn settled(&self) -> Option<Generation> {
        Some(self.idle_progress.settled()?.1.generation())
    }

    fn sees_the_same(&self, a: &Snapshot, b: &Snapshot) -> bool {
        let body = |of: &Snapshot, name| of.set(&ENDPOINT).unwrap().get(name).map(Resource::body);
        self.names.iter().all(|name| body(a, name) == body(b, name))
    }
}

fn change(
    writer: &Writer,
    url: &TypeUrl,
    names: impl IntoIterator<Item = usize>,
    body: usize,
) -> Generation {
    let mut next = writer.get(&key("g")).unwrap_or_else(Snapshot::empty).edit();
    for name in names {
        let resource = Resource::builder(url.clone(), name.to_string(), body.to_string());
        next.upsert(resource).unwrap();
    }
    writer.set(&key("g"), next.build()).generation()
}

fn woken(subscribers: &[Subscriber]) -> Vec<usize> {
    let all = 0..subscribers.len();
    all.filter(|at| subscribers[*at].is_woken()).collect()
}

#[test]
fn a_change_wakes_its_subscribers_and_the_others_count_as_settled() {
    let (writer, reader) = cache();
    let first = change(&writer, &ENDPOINT, 0..3, 0);
    let all = [[0, 1], [1, 2], [2, 3]].map(|names| Subscriber::open(&reader, names));
    let second = change(&writer, &ENDPOINT, [1], 1);
    assert_eq!(all[0].settled(), Some(first), "the announcer has not run");
    drain(&reader);
    assert_eq!(woken(&all), [0, 1]);
    let settled = all.each_ref().map(|it| it.settled().unwrap());
    assert_eq!(settled, [first, first, second]);

    change(&writer, &ENDPOINT, [3], 1);
    drain(&reader);
    assert!(all[2].is_woken(), "a missing name was added");
    assert_eq!(all[2].settled(), Some(second));
}

#[test]
fn a_stream_in_a_transition_is_woken_by_each_publication() {
    let (writer, reader) = cache();
    change(&writer, &ENDPOINT, 0..2, 0);
    let mut all = [0, 0].map(|name| Subscriber::open(&reader, [name]));
    all[1].turn(false);
    change(&writer, &ENDPOINT, [1], 1);
    drain(&reader);
    assert_eq!(woken(&all), [1]);
}

#[test]
fn an_urgent_publication_and_another_coverage_wake_all_streams() {
    let mut partial = Snapshot::builder();
    partial.cover_only([CLUSTER]);
    for next in [Snapshot::empty().urgent(), partial.build()] {
        let (writer, reader) = cache();
        let _ = writer.set(&key("g"), Snapshot::empty());
        let subscriber = Subscriber::open(&reader, [0]);
        let _ = writer.set(&key("g"), next);
        drain(&reader);
        assert!(subscriber.is_woken());
    }
}

#[test]
fn a_stream_with_all_clusters_is_woken_by_routes_but_not_by_the_endpoints_of_others() {
    let (writer, reader) = cache();
    change(&writer, &ENDPOINT, 0..2, 0);
    let mut envoy = Subscriber::open(&reader, [0]);
    envoy
        .stream
        .view
        .subscription_changed(&SubscriptionChange::new(&CLUSTER, &[], &[], true));
    for (url, is_woken) in [(ENDPOINT, false), (ROUTE, true), (CLUSTER, true)] {
        envoy.turn(true);
        change(&writer, &url, [1], 1);
        drain(&reader);
        assert_eq!(envoy.is_woken(), is_woken, "{url}");
    }
}

#[test]
fn most_names_of_a_type_count_as_all_even_if_they_precede_the_first_snapshot() {
    let (writer, reader) = cache();
    let mut all = [0..60, 0..40].map(|names| Subscriber::open(&reader, names));
    change(&writer, &ENDPOINT, 0..100, 0);
    all.iter_mut().for_each(|it| drop(it.turn(true)));
    change(&writer, &ENDPOINT, [99], 1);
    drain(&reader);
    assert_eq!(woken(&all), [0]);
}

#[test]
fn a_sink_that_needs_every_settlement_makes_publications_wake_all_streams() {
    #[derive(Debug)]
    struct Sink;

    impl DeliverySink<String> for Sink {}

    let new = || SnapshotCache::new(NodeId::default());
    for cache in [
        new().with_delivery_sink(Arc::new(Sink)),
        new().without_selective_waking(),
    ] {
        let (writer, reader) = cache.split();
        change(&writer, &ENDPOINT, 0..2, 0);
        let subscriber = Subscriber::open(&reader, [0]);
        change(&writer, &ENDPOINT, [1], 1);
        drain(&reader);
        assert!(subscriber.is_woken());
    }
}

#[test]
fn unaffected_streams_release_old_snapshots_one_at_a_time() {
    const STREAMS: usize = 50;
    let (writer, reader) = cache();
    change(&writer, &ENDPOINT, 0..2, 0);
    let mut all: Vec<_> = (0..STREAMS)
        .map(|_| Subscriber::open(&reader, [0]))
        .collect();
    for body in 1..4 * MAX_BEHIND {
        let last = change(&writer, &ENDPOINT, [1], body).get();
        drain(&reader);
        let woken = woken(&all);
        assert!(
            woken.len() <= usize::from(body > MAX_BEHIND),
            "{body}: {woken:?}"
        );
        woken.into_iter().for_each(|at| drop(all[at].turn(true)));
        let oldest = all
            .iter()
            .flat_map(|it| &it.loaded)
            .map(Publication::generation);
        assert!(last - oldest.min().unwrap().get() <= (2 * MAX_BEHIND + STREAMS) as u64);
    }
}

#[derive(Clone, Debug)]
enum Step {
    Change(usize, usize),
    Urgent,
    Clear,
    Announce(usize),
    Turn(usize, bool),
    Toggle(usize, usize),
    Reconnect(usize),
    Check,
}

fn step() -> impl Strategy<Value = Step> {
    let (stream, name) = (|| 0..4_usize, || 0..5_usize);
    prop_oneof![
        20 => (name(), 0..3_usize).prop_map(|(name, body)| Step::Change(name, body)),
        1 => Just(Step::Urgent),
        1 => Just(Step::Clear),
        10 => (1..3_usize).prop_map(Step::Announce),
        20 => (stream(), prop::bool::weighted(0.9)).prop_map(|(at, steady)| Step::Turn(at, steady)),
        4 => (stream(), name()).prop_map(|(at, name)| Step::Toggle(at, name)),
        2 => stream().prop_map(Step::Reconnect),
        6 => Just(Step::Check),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(portolan_cases::count(256)))]

    #[test]
    fn no_stream_misses_a_change_or_counts_as_settled_on_one(steps in prop::collection::vec(step(), 0..200)) {
        let (writer, reader) = cache();
        let mut all = [0, 1, 2, 3].map(|name| Subscriber::open(&reader, [name]));
        let mut published = std::collections::BTreeMap::new();
        for step in steps {
            match step {
                Step::Change(name, body) => drop(change(&writer, &ENDPOINT, [name], body)),
                Step::Urgent => drop(writer.get(&key("g")).map(|it| writer.set(&key("g"), it.urgent()))),
                Step::Clear => writer.clear(&key("g")),
                Step::Announce(budget) => drop(reader.announce(budget)),
                Step::Turn(at, is_steady) => {
                    let before = all[at].loaded.clone();
                    if let Some(skipped) = all[at].turn(is_steady) {
                        prop_assert!(all[at].sees_the_same(before.unwrap().snapshot(), skipped.snapshot()));
                    }
                }
                Step::Toggle(at, name) => {
                    all[at].toggle([name]);
                    all[at].turn(true);
                }
                Step::Reconnect(at) => all[at] = Subscriber::open(&reader, [at]),
                Step::Check => drain(&reader),
            }
            let Some(current) = writer.publications(&key("g")).pop() else { continue };
            published.insert(current.generation(), current.snapshot().clone());
            for it in &all {
                let loaded = it.loaded.as_ref();
                if let Some((since, through)) = it.idle_progress.settled()
                    && loaded.is_some_and(|loaded| loaded.generation() == since)
                {
                    for snapshot in published.range(since..=through.generation()).map(|(_, it)| it) {
                        prop_assert!(it.sees_the_same(&published[&since], snapshot));
                    }
                }
                if matches!(step, Step::Check) && !it.is_woken() {
                    prop_assert!(it.sees_the_same(loaded.unwrap().snapshot(), current.snapshot()));
                }
            }
        }
        drop(all);
        change(&writer, &ENDPOINT, [0], 0);
        drain(&reader);
        prop_assert!(!writer.has_subscribers(&key("g")));
    }
}
