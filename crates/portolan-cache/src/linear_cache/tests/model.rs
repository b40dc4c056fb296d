use std::collections::{BTreeMap, BTreeSet};

use portolan_core::ResourceError;
use proptest::prelude::*;

use super::*;

const STREAMS: usize = 4;

#[derive(Clone, Debug)]
enum Op {
    Upsert(u8, u8),
    Remove(u8),
    /// If the flag is set, the last edit fails, and with it the whole batch.
    Batch(Vec<(u8, Option<u8>)>, bool),
    ReplaceAll(BTreeMap<u8, u8>),
    Clear,
    Label(u8),
    /// Closes a stream and opens a new one.
    Open(usize),
    /// Toggles the subscription to each name, and sets the wildcard.
    Subscribe(usize, BTreeSet<u8>, bool),
    Load(usize),
    /// Wakes at most this number of streams.
    Announce(usize),
}

fn op() -> impl Strategy<Value = Op> {
    let (name, body, stream) = (0..6_u8, 0..3_u8, 0..STREAMS);
    let edits = prop::collection::vec((name.clone(), prop::option::of(body.clone())), 0..4);
    let content = prop::collection::btree_map(name.clone(), body.clone(), 0..4);
    let names = prop::collection::btree_set(name.clone(), 0..4);
    prop_oneof![
        4 => (name.clone(), body.clone()).prop_map(|(n, b)| Op::Upsert(n, b)),
        2 => name.prop_map(Op::Remove),
        2 => (edits, any::<bool>()).prop_map(|(edits, fails)| Op::Batch(edits, fails)),
        1 => content.prop_map(Op::ReplaceAll),
        1 => Just(Op::Clear),
        1 => body.prop_map(Op::Label),
        1 => stream.clone().prop_map(Op::Open),
        4 => (stream.clone(), names, any::<bool>()).prop_map(|(s, n, w)| Op::Subscribe(s, n, w)),
        4 => stream.prop_map(Op::Load),
        3 => (0..4_usize).prop_map(Op::Announce),
    ]
}

/// A stream, and whether it should be woken.
struct Watcher {
    stream: Stream,
    subscribed: BTreeSet<u8>,
    wildcard: bool,
    /// Subscribed names that changed since the stream loaded.
    due: BTreeSet<u8>,
    /// A subscribed resource changed since the stream loaded. Unsubscribing does not reset this.
    must_wake: bool,
    /// A resource changed since the stream loaded, and the subscription was extended afterwards.
    may_wake: bool,
    /// A resource changed since the stream loaded.
    behind: bool,
    woken_before: usize,
}

impl Watcher {
    fn open(reader: &LinearCacheReader) -> Self {
        Self {
            stream: Stream::open(reader),
            subscribed: BTreeSet::new(),
            wildcard: false,
            due: BTreeSet::new(),
            must_wake: false,
            may_wake: false,
            behind: false,
            woken_before: 0,
        }
    }

    fn changed(&mut self, names: &BTreeSet<u8>, everything: bool) {
        self.behind = true;
        // The first publication also affects streams without a subscription.
        self.may_wake |= everything;
        let is_subscribed = !self.subscribed.is_empty() || self.wildcard;
        self.must_wake |= self.wildcard || everything && is_subscribed;
        self.due.extend(&self.subscribed & names);
    }

    fn subscribe(&mut self, toggled: &BTreeSet<u8>, wildcard: bool) {
        let added: Vec<_> = toggled.difference(&self.subscribed).copied().collect();
        let removed: Vec<_> = toggled.intersection(&self.subscribed).copied().collect();
        let begins = !added.is_empty() || wildcard != self.wildcard;
        self.may_wake |= self.behind && begins;
        // Unsubscribing from a changed name before the stream is woken cancels the wake-up, unless a wildcard includes
        // the name.
        self.must_wake |= wildcard != self.wildcard && !self.due.is_empty();
        self.may_wake |= !self.due.is_disjoint(toggled);
        self.due = &self.due - toggled;
        self.subscribed = &self.subscribed ^ toggled;
        self.wildcard = wildcard;
        let [added, removed] = [added, removed].map(|names| {
            let names = names.into_iter().map(|n| Name::from(name(n)));
            names.collect::<Vec<_>>()
        });
        let view = &mut self.stream.view;
        view.subscription_changed(&SubscriptionChange::new(
            &ENDPOINT, &added, &removed, wildcard,
        ));
    }

    fn load(&mut self, content: Option<&BTreeMap<u8, u8>>) {
        self.check();
        let loaded = self.stream.view.load();
        let expected = content.map(|content| {
            let content = content.iter().map(|(n, b)| (name(*n), b.to_string()));
            content.collect::<Vec<_>>()
        });
        assert_eq!(loaded.as_ref().map(contents), expected);
        self.due.clear();
        (self.must_wake, self.may_wake, self.behind) = (false, false, false);
        self.woken_before = self.stream.wakes();
    }

    fn must_wake(&self) -> bool {
        self.must_wake || !self.due.is_empty()
    }

    /// Checks that no stream was woken without a reason, or twice.
    fn check(&self) {
        let woken = self.stream.wakes() - self.woken_before;
        let allowed = usize::from(self.must_wake() || self.may_wake);
        assert!(woken <= allowed, "woken {woken} times, {allowed} at most");
    }

    /// Checks that every outdated stream was woken after all changes were announced.
    fn check_awake(&self, published: bool) {
        self.check();
        let woken = self.stream.wakes() - self.woken_before;
        assert!(
            woken > 0 || !self.must_wake() || !published,
            "an outdated stream was not woken"
        );
    }
}

fn name(number: u8) -> String {
    format!("name-{number}")
}

fn build(number: u8, body: u8) -> ResourceBuilder {
    resource(&name(number), &body.to_string())
}

struct World {
    writer: LinearCacheWriter,
    reader: LinearCacheReader,
    content: Option<BTreeMap<u8, u8>>,
    watchers: Vec<Watcher>,
}

impl World {
    fn new() -> Self {
        let (writer, reader) = cache();
        let watchers = (0..STREAMS).map(|_| Watcher::open(&reader)).collect();
        Self {
            writer,
            reader,
            content: None,
            watchers,
        }
    }

    fn apply(&mut self, op: Op) {
        match op {
            Op::Upsert(name, body) => {
                let _ = self.writer.upsert(build(name, body)).unwrap();
                self.edited(&[(name, Some(body))]);
            }
            Op::Remove(number) => {
                let _ = self.writer.remove(name(number));
                self.edited(&[(number, None)]);
            }
            Op::Batch(edits, fails) => self.batch(&edits, fails),
            Op::ReplaceAll(content) => {
                let all = content.iter().map(|(name, body)| build(*name, *body));
                let _ = self.writer.replace_all(all).unwrap();
                self.published(content);
            }
            Op::Clear => {
                self.writer.clear();
                self.content = None;
            }
            Op::Label(label) => self.writer.set_label(label.to_string()),
            Op::Open(stream) => self.watchers[stream] = Watcher::open(&self.reader),
            Op::Subscribe(stream, names, wildcard) => {
                self.watchers[stream].subscribe(&names, wildcard)
            }
            Op::Load(stream) => self.watchers[stream].load(self.content.as_ref()),
            Op::Announce(budget) => drop(self.reader.announce(budget)),
        }
        self.watchers.iter().for_each(Watcher::check);
    }

    fn batch(&mut self, edits: &[(u8, Option<u8>)], fails: bool) {
        let result = self.writer.batch(|edit| {
            for (number, body) in edits {
                match body {
                    Some(body) => drop(edit.upsert(build(*number, *body))?),
                    None => drop(edit.remove(name(*number))),
                }
            }
            match fails {
                true => edit.upsert(resource("", "1")).map(drop),
                false => Ok::<_, ResourceError>(()),
            }
        });
        assert_eq!(result.is_err(), fails);
        if !fails {
            self.edited(edits);
        }
    }

    fn edited(&mut self, edits: &[(u8, Option<u8>)]) {
        let mut last = BTreeMap::new();
        last.extend(edits.iter().copied());
        if self.content.is_none() && last.values().all(Option::is_none) {
            return;
        }
        let mut content = self.content.clone().unwrap_or_default();
        for (name, body) in last {
            match body {
                Some(body) => drop(content.insert(name, body)),
                None => drop(content.remove(&name)),
            }
        }
        self.published(content);
    }

    fn published(&mut self, content: BTreeMap<u8, u8>) {
        let former = self.content.replace(content);
        let content = self.content.as_ref().unwrap();
        let before = former.clone().unwrap_or_default();
        let names = before.keys().chain(content.keys());
        let differs = |name: &u8| before.get(name) != content.get(name);
        let changed: BTreeSet<_> = names.copied().filter(differs).collect();
        if former.is_none() || !changed.is_empty() {
            for watcher in &mut self.watchers {
                watcher.changed(&changed, former.is_none());
            }
        }
    }

    /// Announces everything, loads with all streams, and closes them.
    fn end(mut self) {
        drain(&self.reader);
        let published = self.content.is_some();
        for watcher in &mut self.watchers {
            watcher.check_awake(published);
            watcher.load(self.content.as_ref());
        }
        self.watchers.clear();
        let _ = self.reader.announce(usize::MAX);
        // Changes that were cleared before they were announced are announced with the next one.
        let _ = self.writer.upsert(build(0, u8::MAX)).unwrap();
        drain(&self.reader);
        assert!(self.writer.store().streams().is_vacant());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(portolan_cases::count(256)))]

    #[test]
    fn a_change_wakes_exactly_the_affected_streams(ops in prop::collection::vec(op(), 0..60)) {
        let mut world = World::new();
        for op in ops {
            world.apply(op);
        }
        world.end();
    }
}
