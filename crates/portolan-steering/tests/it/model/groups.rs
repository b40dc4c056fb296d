//! Histories with many groups: twelve with one node, one with three nodes, and new ones. Each group has its own content.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use portolan_core::{Name, Snapshot};
use portolan_steering::{
    ConfigId, GroupStatus, HoldCause, Revision, Sharing, Steering, SteeringError,
};
use portolan_testkit::fixture;
use tempfile::TempDir;

use super::judge::{Judge, SECOND};
use super::world::below;
use crate::bed::{INLINE_KEY, with};
use crate::disk::open;
use crate::mesh::{BAD, Mesh, labelled, own, plan};
use crate::remote::{Link, Remote};

/// A publication. The revisions of the routes only increase, except for the offset of the invalid ones.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Model {
    /// The revisions of the groups with an even and an odd length of their names.
    routes: [u32; 2],
    label: u32,
    host: u32,
    is_unhealthy: bool,
    /// Whether the only listener of each group has an inline key, which the stores omit.
    has_key: bool,
}

pub(super) struct Fleet {
    pub(super) judge: Judge,
    mesh: Mesh,
    random: u64,
    model: Model,
    /// The models by their labels, and the configurations that fail the health check.
    models: BTreeMap<u32, Model>,
    unhealthy: Arc<Mutex<BTreeSet<ConfigId>>>,
    /// The target of the last rollback of the fleet that returned `Ok`, and the nodes that existed before it.
    rollback: Option<(Model, usize)>,
    /// Whether an operator or a fault may have let a change skip its steps, or may take one away.
    was_disturbed: bool,
    last: Vec<Option<u32>>,
    /// The last model that a shared rollout withheld from each node.
    withheld: BTreeMap<usize, ConfigId>,
    durations: BTreeMap<(usize, &'static str), u64>,
    _disks: Option<TempDir>,
}

impl Model {
    fn revision(&self, group: &str) -> u32 {
        self.routes[group.len() % 2]
    }

    fn snapshot(&self, group: &str) -> Snapshot {
        let mut listener = fixture::listener("l", "r");
        if self.has_key {
            listener = listener.source(INLINE_KEY);
        }
        let snapshot = with(
            &own(group, self.revision(group)),
            [listener, fixture::endpoints("c", self.host)],
        );
        labelled(&snapshot, self.label)
    }
}

impl Fleet {
    /// The seed also chooses the settings.
    pub(super) async fn start(seed: u64) -> Self {
        let unhealthy = Arc::<Mutex<BTreeSet<ConfigId>>>::default();
        let disks = (seed % 4 == 3).then(|| TempDir::new().unwrap());
        let (known, path) = (
            Arc::clone(&unhealthy),
            disks.as_ref().map(|it| it.path().to_owned()),
        );
        let plan = plan().with_health_check(move |canary| {
            let fails = known.lock().unwrap().contains(&canary.config);
            async move {
                if fails {
                    Err("errors".to_owned())
                } else {
                    Ok(())
                }
            }
        });
        let settings = move |replica: usize| {
            let sharing = [Sharing::SmallGroups, Sharing::AllGroups][usize::from(seed % 3 == 2)];
            let steering = Steering::builder()
                .with_rollout(plan.clone())
                .with_sharing(sharing);
            match &path {
                Some(path) => steering
                    .with_quarantine()
                    .with_disk(open(path.join(replica.to_string()))),
                None => steering,
            }
        };
        let model = Model {
            routes: [1; 2],
            label: 1,
            host: 0,
            is_unhealthy: false,
            has_key: seed % 2 == 1,
        };
        let translator = move |group: &str| model.snapshot(group);
        let mut mesh = Mesh::resume(Remote::default(), settings, translator, 0).await;
        // The large group has a canary too.
        mesh.add("large", 0);
        (1..13).for_each(|number| mesh.add(&format!("g{}", 8 + number), number % 2));
        (0..2).for_each(|replica| mesh.add("large", replica));
        let mut fleet = Self {
            judge: Judge::default(),
            mesh,
            random: seed,
            model,
            models: BTreeMap::from([(1, model)]),
            unhealthy,
            rollback: None,
            was_disturbed: false,
            last: Vec::new(),
            withheld: BTreeMap::new(),
            durations: BTreeMap::new(),
            _disks: disks,
        };
        fleet.pass(2).await;
        fleet
    }

    pub(super) async fn act(&mut self) {
        let (replica, node) = (self.below(2), self.below(self.mesh.nodes.len()));
        match self.below(16) {
            0..=5 => {
                let (kind, groups) = (self.below(5), self.below(3));
                self.change(kind, groups);
            }
            6 => {
                self.model.host += 1;
                self.publish();
            }
            7 | 8 => {
                self.judge.note(format!("a new group on replica {replica}"));
                self.mesh
                    .add(&format!("new{}", self.mesh.nodes.len()), replica);
            }
            9 | 10 => {
                self.judge
                    .note(format!("node {node} moves to replica {replica}"));
                self.mesh.reconnect(node, replica);
                self.durations.retain(|(other, _), _| *other != node);
            }
            11 => {
                self.judge.note(format!("replica {replica} restarts"));
                self.was_disturbed |= self.mesh.store.link() != Link::Works;
                self.mesh.restart(replica);
                self.durations.clear();
            }
            12 => self.break_store().await,
            _ => self.command(replica).await,
        }
        let seconds = [2, 3, 6, 12, 25][self.below(5)];
        self.pass(seconds).await;
    }

    /// Checks the convergence after the last fault, and the override during a fault.
    pub(super) async fn finish(&mut self) {
        self.judge
            .note("the store recovers, and the fleet is released");
        self.mesh.store.set(Link::Works);
        self.pass(15).await;
        let orders = [0, 1].map(|it| {
            self.mesh
                .steering(it)
                .fleet_status()
                .rollback
                .map(|it| it.to)
        });
        if orders[0] != orders[1] {
            self.judge
                .fault("the replicas disagree", format!("{orders:?}"));
        }
        (self.rollback, self.was_disturbed) = (None, true);
        self.change(0, 2);
        let _ = self.mesh.steering(0).release_fleet().await;
        self.pass(60).await;
        self.expect_model("a valid change did not reach all groups");

        self.judge
            .note("the store fails, and an operator completes all rollouts");
        self.mesh.store.set(Link::Fails);
        self.change(0, 2);
        self.pass(2).await;
        for node in &self.mesh.nodes {
            let _ = self
                .mesh
                .steering(node.replica)
                .complete_rollout(&node.group)
                .await;
        }
        self.pass(3).await;
        self.expect_model("an operator cannot end a shared wait");
    }

    /// Changes the groups of one half or of both. Kind 3 is invalid, and kind 4 unhealthy.
    fn change(&mut self, kind: usize, groups: usize) {
        let model = &mut self.model;
        // A mistake is in all groups, and so is its correction.
        let concerns_all = kind >= 3 || model.is_unhealthy || model.routes[0] >= BAD;
        model.is_unhealthy = kind == 4;
        for half in (0..2).filter(|half| concerns_all || groups != 1 - half) {
            model.routes[half] = model.label + 1 + if kind == 3 { BAD } else { 0 };
        }
        self.publish();
    }

    fn publish(&mut self) {
        self.model.label += 1;
        let (model, unhealthy) = (self.model, Arc::clone(&self.unhealthy));
        self.models.insert(model.label, model);
        self.judge.note(format!("{model:?}"));
        self.durations
            .retain(|(_, fault), _| !fault.contains("endpoints"));
        self.mesh.publish(move |group| {
            let snapshot = model.snapshot(group);
            unhealthy
                .lock()
                .unwrap()
                .extend(model.is_unhealthy.then(|| ConfigId::of(&snapshot)));
            snapshot
        });
    }

    async fn break_store(&mut self) {
        let works = self.mesh.store.link() == Link::Works;
        let (link, wipes) = (
            [Link::Fails, Link::Hangs, Link::IsFull][self.below(3)],
            self.below(3) == 0,
        );
        self.was_disturbed = true;
        if works && wipes {
            self.judge.note("the store loses its data");
            self.mesh.store.wipe();
            return self.pass(22).await;
        }
        self.mesh.store.set(if works { link } else { Link::Works });
        self.judge
            .note(format!("the store: {:?}", self.mesh.store.link()));
        self.durations.clear();
    }

    async fn command(&mut self, replica: usize) {
        let (steering, label) = (
            self.mesh.steering(replica),
            self.model.label.saturating_sub(self.below(3) as u32).max(1),
        );
        if self.mesh.store.link() != Link::Works {
            return;
        }
        let running = steering.fleet_status().rollouts.pop().map(|it| it.id);
        let (name, result) = match (self.below(6), running) {
            (0, Some(id)) => ("cancel", steering.cancel_shared_rollout(id).await),
            (1, Some(id)) => ("complete", steering.complete_shared_rollout(id).await),
            (0..=3, _) => ("release", steering.release_fleet().await),
            _ => (
                "rollback",
                steering
                    .rollback_fleet(Revision::Label(format!("v{label}")))
                    .await
                    .map(drop),
            ),
        };
        self.judge.note(format!(
            "{name} (v{label}) on replica {replica}: {result:?}"
        ));
        self.was_disturbed |= name == "complete";
        match (name, result) {
            ("rollback", Ok(())) => {
                self.rollback = Some((self.models[&label], self.mesh.nodes.len()))
            }
            ("release", Ok(())) | (_, Err(SteeringError::NotStored(_))) => self.rollback = None,
            _ => {}
        }
        self.durations.clear();
    }

    async fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds * SECOND {
            self.mesh.tick().await;
            self.judge.tick += 1;
            self.last.resize(self.mesh.nodes.len(), None);
            (0..self.mesh.nodes.len()).for_each(|node| self.watch(node));
        }
    }

    fn watch(&mut self, number: usize) {
        let (now, status) = (self.mesh.nodes[number].revision(), self.mesh.status(number));
        let last = std::mem::replace(&mut self.last[number], now);
        let rollout = status.rollout.as_ref().and_then(|it| it.shared);
        if rollout
            .or_else(|| status.rollback.as_ref()?.shared)
            .is_some()
        {
            self.withheld.insert(number, status.model);
        }
        let at_once = self
            .mistakes(number, last, &status)
            .map(|(fault, is_so)| (fault, is_so, 0));
        for (fault, is_so, limit) in at_once.into_iter().chain(self.delays(number, &status)) {
            let duration = self.durations.entry((number, fault)).or_default();
            *duration = if is_so { *duration + 1 } else { 0 };
            if *duration > limit * SECOND {
                self.judge.fault(
                    fault,
                    format!("node {number} went from {last:?} to {now:?}; {status:?}"),
                );
            }
        }
    }

    /// The states that must never occur.
    fn mistakes(
        &self,
        number: usize,
        last: Option<u32>,
        status: &GroupStatus,
    ) -> [(&'static str, bool); 6] {
        let node = &self.mesh.nodes[number];
        let (now, is_calm) = (node.revision(), !self.was_disturbed);
        let is_foreign = |name: &Name| name.strip_prefix("of-").is_some_and(|it| it != node.group);
        let was_rolled_back = status
            .events
            .iter()
            .any(|it| it.text.contains("rolled back"));
        let is_unhealthy = |id| self.unhealthy.lock().unwrap().contains(&id);
        let passed = status
            .events
            .first()
            .is_some_and(|it| it.text.ends_with("completed"));
        let is_mistake = self.model.revision(&node.group) >= BAD || self.model.is_unhealthy;
        let escaped = self.withheld.get(&number) == Some(&status.model) && status.holds.is_empty();
        let is_later = self.rollback.is_some_and(|(_, nodes)| number >= nodes);
        [
            (
                "a running node lost its listener",
                last.is_some() && node.envoy.client.listeners().is_empty(),
            ),
            (
                "a node got the resources of another group",
                node.envoy.client.clusters().keys().any(is_foreign),
            ),
            (
                "a mistake reached a node after a move or a restart",
                escaped && now != last && is_mistake && is_calm,
            ),
            (
                "a node lost a change without a rollback",
                now < last && !was_rolled_back && is_calm,
            ),
            (
                "an unhealthy change passed its steps",
                passed && is_unhealthy(status.served) && is_calm,
            ),
            (
                "a new node got a change that was rolled back",
                is_later && self.is_too_new(now) && is_calm,
            ),
        ]
    }

    /// The states that must end, each with its time in seconds.
    fn delays(&self, number: usize, status: &GroupStatus) -> [(&'static str, bool, u64); 3] {
        let node = &self.mesh.nodes[number];
        let (now, wanted) = (node.revision(), self.model.revision(&node.group));
        let endpoints = node.envoy.client.endpoints("c");
        let is_stale = endpoints.is_some_and(|it| it != format!("host={}", self.model.host));
        let is_hidden = now != Some(wanted) && wanted < BAD && status.holds.is_empty();
        let can_obey = self.mesh.store.link() == Link::Works
            && status
                .holds
                .iter()
                .all(|it| it.cause != HoldCause::NoEarlierConfig);
        [
            ("endpoints did not reach a group", is_stale, 12),
            (
                "a change is withheld from a group without a hold",
                is_hidden,
                12,
            ),
            (
                "a rollback of the fleet is not in effect",
                self.is_too_new(now) && can_obey,
                20,
            ),
        ]
    }

    fn is_too_new(&self, revision: Option<u32>) -> bool {
        self.rollback
            .zip(revision)
            .is_some_and(|((to, _), revision)| revision % BAD > to.label)
    }

    fn expect_model(&mut self, fault: &'static str) {
        let mut nodes = self.mesh.nodes.iter();
        if let Some(node) =
            nodes.position(|it| it.revision() != Some(self.model.revision(&it.group)))
        {
            let details = format!("{}; {:?}", self.mesh.revisions(), self.mesh.status(node));
            self.judge.fault(fault, details);
        }
    }

    fn below(&mut self, limit: usize) -> usize {
        below(&mut self.random, limit)
    }
}
