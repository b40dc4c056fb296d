//! The published configuration. No client requests its runtime layer, and gRPC does not request the clusters of other hosts.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE, RUNTIME, SECRET};
use portolan_core::{Resource, Snapshot, TypeUrl};
use proptest::prelude::*;

use super::kind::Kind as ClientKind;

/// The number of listeners, each with its own route configuration.
pub(super) const LISTENERS: usize = 2;
const CLUSTERS: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Cluster,
    Endpoints,
    Listener,
    Routes,
    Secret,
}

/// The numbers identify a listener, unless the edit concerns a cluster or its endpoints.
#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    Change(Kind, usize),
    /// The client rejects the resource until its next change. It need not be in use yet.
    Break(Kind, usize),
    /// Adds a cluster to the routes of a listener.
    AddRoute(usize, usize),
    /// Replaces all routes of a listener with one to this cluster.
    Move(usize, usize),
    ToggleListener(usize),
    /// gRPC only: another virtual host of the listener's routes gains or loses a cluster, which the client's host never uses.
    ToggleOtherHost(usize, usize),
    /// Envoy only.
    ToggleSecret(usize),
    /// Envoy only: the cluster warms for 8 s after each change.
    ToggleHealthCheck(usize),
    /// The cluster has no assignment, so that a SotW Envoy warms it for 15 s.
    ToggleEndpoints(usize),
    ToggleRuntime,
}

impl Edit {
    /// One edit, or the two that add an invalid resource together with its first user.
    pub(super) fn strategy() -> impl Strategy<Value = Vec<Self>> {
        use Kind::{Cluster, Endpoints, Listener, Routes, Secret};
        let backend = || (prop::sample::select(&[Cluster, Endpoints][..]), 0..CLUSTERS);
        let frontend = (
            prop::sample::select(&[Listener, Routes, Secret][..]),
            0..LISTENERS,
        );
        let resource = prop_oneof![backend(), frontend];
        let route = || (0..LISTENERS, 0..CLUSTERS);
        let single = prop_oneof![
            8 => resource.clone().prop_map(|(kind, number)| Self::Change(kind, number)),
            2 => resource.prop_map(|(kind, number)| Self::Break(kind, number)),
            3 => route().prop_map(|(listener, cluster)| Self::AddRoute(listener, cluster)),
            3 => route().prop_map(|(listener, cluster)| Self::Move(listener, cluster)),
            2 => (0..LISTENERS).prop_map(Self::ToggleListener),
            4 => route().prop_map(|(listener, cluster)| Self::ToggleOtherHost(listener, cluster)),
            2 => (0..LISTENERS).prop_map(Self::ToggleSecret),
            2 => (0..CLUSTERS).prop_map(Self::ToggleHealthCheck),
            1 => (0..CLUSTERS).prop_map(Self::ToggleEndpoints),
            1 => Just(Self::ToggleRuntime),
        ];
        let invalid_backend = (backend(), 0..LISTENERS).prop_map(|((kind, cluster), listener)| {
            vec![
                Self::Break(kind, cluster),
                Self::AddRoute(listener, cluster),
            ]
        });
        prop_oneof![20 => single.prop_map(|edit| vec![edit]), 1 => invalid_backend]
    }
}

#[derive(Debug)]
pub(super) struct Site {
    client: ClientKind,
    /// The clusters of each listener.
    routes: BTreeMap<usize, BTreeSet<usize>>,
    /// The clusters of the other virtual hosts, by listener.
    other_hosts: BTreeMap<usize, BTreeSet<usize>>,
    revisions: BTreeMap<(Kind, usize), u32>,
    broken: BTreeSet<(Kind, usize)>,
    with_secret: BTreeSet<usize>,
    with_health_check: BTreeSet<usize>,
    without_endpoints: BTreeSet<usize>,
    has_runtime: bool,
}

impl Site {
    pub(super) fn new(client: ClientKind) -> Self {
        Self {
            client,
            other_hosts: BTreeMap::from([(0, BTreeSet::from([0]))]),
            routes: BTreeMap::from([(0, BTreeSet::from([0, 1]))]),
            revisions: BTreeMap::new(),
            broken: BTreeSet::new(),
            with_secret: BTreeSet::new(),
            with_health_check: BTreeSet::new(),
            without_endpoints: BTreeSet::new(),
            has_runtime: false,
        }
    }

    pub(super) fn apply(&mut self, edit: Edit) {
        match edit {
            Edit::Change(kind, number) => {
                *self.revisions.entry((kind, number)).or_default() += 1;
                self.broken.remove(&(kind, number));
            }
            Edit::Break(kind, number) => _ = self.broken.insert((kind, number)),
            Edit::AddRoute(listener, cluster) => {
                self.routes.entry(listener).or_default().insert(cluster);
            }
            Edit::Move(listener, cluster) => _ = self.routes.insert(listener, [cluster].into()),
            Edit::ToggleOtherHost(listener, cluster) => {
                toggle(self.other_hosts.entry(listener).or_default(), cluster);
            }
            Edit::ToggleListener(listener) => {
                if self.routes.remove(&listener).is_none() {
                    self.routes.insert(listener, [listener].into());
                }
            }
            Edit::ToggleSecret(listener) => toggle(&mut self.with_secret, listener),
            Edit::ToggleHealthCheck(cluster) => toggle(&mut self.with_health_check, cluster),
            Edit::ToggleEndpoints(cluster) => toggle(&mut self.without_endpoints, cluster),
            Edit::ToggleRuntime => self.has_runtime = !self.has_runtime,
        }
    }

    /// Makes each resource valid, and gives each cluster its endpoints.
    pub(super) fn repair(&mut self) {
        for (kind, number) in self.broken.clone() {
            self.apply(Edit::Change(kind, number));
        }
        self.without_endpoints.clear();
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let mut out = Snapshot::builder();
        let mut add = |kind: Kind, number: usize, words: String| {
            let (url, prefix) = kind.type_and_prefix();
            let revision = self.revisions.get(&(kind, number)).unwrap_or(&0);
            let mut body = format!("{words} rev={revision}");
            if self.broken.contains(&(kind, number)) {
                body += " bad";
            }
            out.upsert(Resource::builder(url, format!("{prefix}{number}"), body))
                .expect("the names are unique");
        };
        let mut other_clusters = BTreeSet::new();
        for (&listener, clusters) in &self.routes {
            let mut words = format!("port={listener} rds=r{listener}");
            if matches!(self.client, ClientKind::Envoy(_)) && self.with_secret.contains(&listener) {
                words += &format!(" sds=s{listener}");
                add(Kind::Secret, listener, "key".to_owned());
            }
            if !matches!(self.client, ClientKind::StaticListener(_)) {
                add(Kind::Listener, listener, words);
            }
            let mut targets =
                Vec::from_iter(clusters.iter().map(|cluster| format!("to=c{cluster}")));
            if !self.client.is_envoy() {
                for number in self.other_hosts.get(&listener).into_iter().flatten() {
                    targets.push(format!("other-host=c{}", CLUSTERS + number));
                    other_clusters.insert(CLUSTERS + number);
                }
            }
            add(Kind::Routes, listener, targets.join(" "));
        }
        for &cluster in self.routes.values().flatten().chain(&other_clusters) {
            let mut words = format!("eds=c{cluster}");
            if self.client.is_envoy() && self.with_health_check.contains(&cluster) {
                words += " health-check first-check=8";
            }
            add(Kind::Cluster, cluster, words);
            if !self.without_endpoints.contains(&cluster) {
                add(Kind::Endpoints, cluster, format!("host={cluster}"));
            }
        }
        if self.has_runtime {
            out.upsert(Resource::builder(RUNTIME, "unused", "layer"))
                .expect("the names are unique");
        }
        out.build()
    }
}

impl Kind {
    fn type_and_prefix(self) -> (TypeUrl, char) {
        match self {
            Self::Cluster => (CLUSTER, 'c'),
            Self::Endpoints => (ENDPOINT, 'c'),
            Self::Listener => (LISTENER, 'l'),
            Self::Routes => (ROUTE, 'r'),
            Self::Secret => (SECRET, 's'),
        }
    }
}

fn toggle(numbers: &mut BTreeSet<usize>, number: usize) {
    if !numbers.remove(&number) {
        numbers.insert(number);
    }
}
