//! A planner with a client that the test controls.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan_core::{
    Facts, Name, Publication, ReadyWhen, Reference, References, Resource, ResourceSet,
    ResourceType, ResourceTypes, Snapshot, TypeUrl, View,
};

use crate::client::{Delivered, NackedBatches, ResponseNames};
use crate::config::Scope;
use crate::subscription::Subscription;
use crate::transition::{ClientState, InitialVersions, Planner, Status};
use crate::{Event, Nonce, SessionConfig, Variant};

/// Resources are words such as `r1>c1`: a name, and the names that it refers to. The first letter of a name is its type.
#[derive(Debug)]
pub(super) struct Words;

fn type_of(name: &str) -> TypeUrl {
    match &name[..1] {
        "c" => CLUSTER,
        "e" => ENDPOINT,
        "l" => LISTENER,
        _ => ROUTE,
    }
}

impl References for Words {
    fn facts(&self, _: &TypeUrl, body: &Bytes) -> Facts {
        let names = core::str::from_utf8(body).unwrap().split('>').skip(1);
        let all: Vec<_> = names
            .map(|to| Reference::new(type_of(to), to, ""))
            .collect();
        if all.is_empty() {
            Facts::new(all, ReadyWhen::Sent)
        } else {
            Facts::new(all, ReadyWhen::ChildAcked)
        }
    }
}

pub(super) fn snapshot(words: &str) -> Snapshot {
    let mut builder = Snapshot::builder();
    for word in words.split_whitespace() {
        let name = word.split('>').next().unwrap();
        builder
            .insert(Resource::builder(type_of(name), name, word.to_string()))
            .unwrap();
    }
    builder.build()
}

/// The earlier publications.
#[derive(Debug)]
struct Earlier(Vec<Snapshot>);

impl View for Earlier {
    fn load(&self) -> Option<Publication> {
        None
    }

    fn history(&self, url: &TypeUrl) -> Vec<ResourceSet> {
        self.0
            .iter()
            .filter_map(|snapshot| snapshot.set(url))
            .cloned()
            .collect()
    }
}

struct Requested {
    resource_type: ResourceType,
    subscription: Subscription,
    delivered: Delivered,
    in_flight: BTreeMap<Nonce, BTreeSet<Name>>,
    newest: Option<Nonce>,
    nacked: NackedBatches,
    is_paced: bool,
    /// The names that the client has subscribed to since the last response.
    requested: BTreeSet<Name>,
}

impl ClientState for Requested {
    fn resource_type(&self) -> &ResourceType {
        &self.resource_type
    }

    fn subscription(&self) -> &Subscription {
        &self.subscription
    }

    fn delivered(&self) -> &Delivered {
        &self.delivered
    }

    fn status(&self, name: &Name, through: Option<Nonce>) -> Status {
        let mut in_flight = self
            .in_flight
            .range(..=through.unwrap_or(Nonce::new(u64::MAX)));
        match self.delivered.holds_name(name, &self.subscription) {
            _ if self.nacked.contains(name) => Status::Nacked,
            false => Status::Unsent,
            true if self.requested.contains(name) => Status::Unsent,
            true if in_flight.any(|(_, names)| names.contains(name)) => Status::InFlight,
            true => Status::Acked,
        }
    }

    fn awaits(&self, name: &Name) -> bool {
        self.in_flight.values().any(|names| names.contains(name))
    }

    fn count_awaited(&self, name: &Name) -> usize {
        let responses = self.in_flight.values();
        responses.filter(|names| names.contains(name)).count()
    }

    fn newest_response(&self) -> Option<Nonce> {
        self.newest
    }

    fn oldest_in_flight(&self) -> Option<Nonce> {
        self.in_flight.keys().next().copied()
    }

    fn unreplaced(&self) -> &NackedBatches {
        &self.nacked
    }
}

pub(super) struct Bed {
    pub(super) planner: Planner,
    pub(super) events: Vec<Event>,
    pub(super) resends: Vec<Name>,
    /// The number of turns that needed a plan.
    pub(super) plans: usize,
    /// Otherwise each turn of a transition makes a new plan.
    pub(super) keeps_plans: bool,
    client: Vec<Requested>,
    target: Snapshot,
    earlier: Earlier,
    now: Duration,
    sent: u64,
}

impl Bed {
    /// A stream without requests.
    pub(super) fn new(words: &str) -> Self {
        let config = SessionConfig::default().with_references(Arc::new(Words));
        Self::with_config(config, snapshot(words))
    }

    pub(super) fn with_config(config: SessionConfig, target: Snapshot) -> Self {
        Self {
            planner: Planner::new(&Arc::new(config), &Scope::Aggregated),
            events: Vec::new(),
            resends: Vec::new(),
            plans: 0,
            keeps_plans: true,
            client: Vec::new(),
            target,
            earlier: Earlier(Vec::new()),
            now: Duration::ZERO,
            sent: 0,
        }
    }

    /// A client that has ACKed these resources, with the subscriptions of an Envoy.
    pub(super) fn serving(words: &str) -> Self {
        let mut bed = Self::new(words);
        bed.start();
        bed
    }

    /// Subscribes like an Envoy, and ACKs all responses.
    pub(super) fn start(&mut self) {
        for names in ["c*", "e1 e2 e3", "l*", "r1 r2"] {
            self.request(names, "");
        }
        self.turn();
        self.ack("c e l r");
    }

    /// The first request for a type, by a delta client that has the resources `claimed`.
    pub(super) fn request(&mut self, names: &str, claimed: &str) {
        let url = type_of(names);
        let claimed = snapshot(claimed);
        let claimed = claimed.set(&url).unwrap();
        let name = |name: &str| {
            if name.ends_with('*') {
                "*".into()
            } else {
                name.to_string().into()
            }
        };
        let names: Vec<Bytes> = names.split(' ').map(name).collect();
        let mut subscription = Subscription::new(Variant::Delta);
        subscription.apply_delta(&names, &[], false).unwrap();
        let requested = Requested {
            resource_type: ResourceTypes::well_known().get(url),
            subscription,
            delivered: Delivered::claimed(
                claimed
                    .iter()
                    .map(|r| (r.name().clone(), r.version().clone())),
            ),
            in_flight: BTreeMap::new(),
            newest: None,
            nacked: NackedBatches::new(8),
            is_paced: false,
            requested: BTreeSet::new(),
        };
        let initial_versions = if claimed.is_empty() {
            InitialVersions::Nothing
        } else {
            InitialVersions::Versions
        };
        self.planner.add_type(&requested, initial_versions);
        self.client.push(requested);
        self.client.sort_by_key(|state| state.resource_type.rank());
    }

    /// Subscribes to one name, and unsubscribes from another one of its type unless that is empty.
    pub(super) fn resubscribe(&mut self, added: &str, removed: &str) -> String {
        let [subscribe, unsubscribe] = [added, removed].map(|names| {
            let names = names.split_whitespace();
            Vec::from_iter(names.map(|name| Bytes::from(name.to_string())))
        });
        let state = self.requested(added);
        let subscription = &mut state.subscription;
        let update = subscription
            .apply_delta(&subscribe, &unsubscribe, false)
            .unwrap();
        state.requested.extend(update.added.iter().cloned());
        self.turn()
    }

    pub(super) fn publish(&mut self, words: &str) -> String {
        self.publish_snapshot(snapshot(words))
    }

    pub(super) fn publish_snapshot(&mut self, target: Snapshot) -> String {
        let replaced = core::mem::replace(&mut self.target, target);
        self.earlier.0.push(replaced);
        self.turn()
    }

    /// Publishes a snapshot that covers only listeners.
    pub(super) fn uncover(&mut self) {
        let mut builder = Snapshot::builder();
        builder.cover_only([LISTENER]);
        self.target = builder.build();
        self.turn();
    }

    /// Sends no further responses of a type.
    pub(super) fn pace(&mut self, letter: &str) {
        self.requested(letter).is_paced = true;
    }

    /// ACKs all responses of the types with these letters.
    pub(super) fn ack(&mut self, types: &str) -> String {
        for letter in types.split(' ') {
            self.requested(letter).in_flight.clear();
        }
        self.turn()
    }

    pub(super) fn has_in_flight(&mut self, letter: &str) -> bool {
        !self.requested(letter).in_flight.is_empty()
    }

    /// NACKs the oldest response of a type.
    pub(super) fn nack(&mut self, letter: &str) -> String {
        let requested = self.requested(letter);
        let (_, names) = requested.in_flight.pop_first().unwrap();
        requested
            .nacked
            .add(ResponseNames::Names(names.into_iter().collect()));
        self.turn()
    }

    /// Waits for the next deadline, which must be in so many seconds.
    #[track_caller]
    pub(super) fn wait(&mut self, seconds: f64) -> String {
        assert!(!self.planner.expire(self.now));
        self.now += Duration::from_secs_f64(seconds);
        assert_eq!(self.planner.deadline(), Some(self.now));
        assert!(self.planner.expire(self.now));
        self.turn()
    }

    /// Lets time pass, whichever deadlines that ends, and then starts a turn.
    pub(super) fn advance(&mut self, time: Duration) -> String {
        self.now += time;
        self.planner.expire(self.now);
        self.turn()
    }

    /// Lets time pass without a deadline.
    pub(super) fn pass(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
    }

    /// Sends the permitted resources, and returns them. `?` marks those that the client keeps in an unknown version.
    pub(super) fn turn(&mut self) -> String {
        if !self.keeps_plans {
            self.planner.forget_plan();
        }
        let mut permitted = self.target.clone();
        if let Some(plan) = self
            .planner
            .plan(&self.client, &self.target, &self.earlier, self.now)
        {
            self.plans += 1;
            self.events.extend(plan.events);
            self.resends
                .extend(plan.resends.into_iter().map(|(_, name)| name));
            permitted = plan.permitted;
        }
        for state in self.client.iter_mut().filter(|state| !state.is_paced) {
            let Some(set) = permitted.set(state.resource_type.url()) else {
                continue;
            };
            let mut names: BTreeSet<_> = state.delivered.diff_to(set).names().cloned().collect();
            let requested = core::mem::take(&mut state.requested).into_iter();
            names.extend(requested.filter(|name| set.contains(name)));
            state.delivered.update(set, &[]);
            if !names.is_empty() {
                self.sent += 1;
                state.newest = Some(Nonce::new(self.sent));
                state
                    .nacked
                    .sent_again(&ResponseNames::Names(names.iter().cloned().collect()));
                state.in_flight.insert(Nonce::new(self.sent), names);
            }
        }
        if self
            .planner
            .end_turn(&self.client, &permitted, false, self.now)
        {
            return self.turn();
        }
        let mut words = Vec::new();
        for (_, set) in permitted.sets() {
            words.extend(
                set.iter()
                    .map(|r| String::from_utf8(r.body().into()).unwrap()),
            );
            words.extend(set.pending().map(|name| format!("{name}?")));
        }
        words.sort_unstable();
        words.join(" ")
    }

    fn requested(&mut self, letter: &str) -> &mut Requested {
        let mut types = self.client.iter_mut();
        types
            .find(|state| *state.resource_type.url() == type_of(letter))
            .unwrap()
    }
}
