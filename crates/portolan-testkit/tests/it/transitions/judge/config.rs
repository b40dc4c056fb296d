//! A configuration, and the edits from which random histories are made.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE, SCOPED_ROUTE,
};

use super::probe::{Bodies, PATHS, PORTS};

pub(super) const LISTENERS: usize = 3;
/// The route configurations that any listener on ADS can use.
pub(super) const ROUTES: usize = 3;
/// The route configuration of the internal listener.
pub(super) const INNER: usize = ROUTES;
/// The route configuration on a stream of its own.
pub(super) const OWN: usize = ROUTES + 1;
/// In place of the number of a cluster: the one that leads to the internal listener.
const HOP: usize = usize::MAX;

/// The state of a new cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quality {
    Eds,
    Static,
    /// Its endpoints are published by the next [`Edit::Repair`].
    Late,
    Invalid,
}

/// A cluster that an edit refers to.
#[derive(Clone, Copy, Debug)]
pub(super) enum Pick {
    New(Quality),
    /// One of the clusters so far, counted from the newest.
    Old(usize),
}

/// The action of a listener or filter chain for a request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Front<C> {
    Routes(usize),
    Tcp(C),
    Scopes,
    Chain,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    /// A path of a route configuration leads to a cluster, or is denied.
    Route(usize, usize, Option<Pick>),
    /// A path of a route configuration leads to the internal listener.
    Hop(usize, usize),
    /// The internal listener gets an authorization filter with this cluster, or loses it.
    InnerFilter(Option<Pick>),
    /// A listener gets an authorization filter with this cluster, or loses it.
    Filter(usize, Option<Pick>),
    /// A listener is added or changed, with or without the extension configuration.
    Listener(usize, Front<Pick>, bool),
    RemoveListener(usize),
    /// The first listener moves to a free port, and the second one takes its port.
    HandOver(usize, usize),
    Extension(Option<Pick>),
    /// The filter chain gets a route configuration or a cluster, and a filter.
    Chain(Result<usize, Pick>, Option<Pick>),
    Scope(usize),
    /// A cluster that nothing uses.
    Spare(Quality),
    /// The name of a cluster is reused for another backend.
    Reuse(usize),
    /// A cluster gets an additional endpoint or another setting.
    Scale(usize),
    /// A cluster is scaled to zero, or gets its endpoints again.
    Empty(usize),
    /// A cluster is removed although it is still used, or is published again.
    Drop(usize),
    BreakCluster(usize),
    BreakListener(usize),
    BreakRoutes(usize),
    /// All resources become valid, and all endpoints are published.
    Repair,
}

#[derive(Clone, Debug)]
struct Cluster {
    is_static: bool,
    backend: usize,
    revision: usize,
    is_late: bool,
    is_bad: bool,
    is_spare: bool,
    is_dropped: bool,
    is_empty: bool,
}

#[derive(Clone, Debug)]
struct Listener {
    port: usize,
    front: Front<usize>,
    filter: Option<usize>,
    has_extension: bool,
    is_bad: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Config {
    clusters: Vec<Cluster>,
    listeners: BTreeMap<usize, Listener>,
    routes: [[Option<usize>; PATHS]; OWN + 1],
    inner_filter: Option<usize>,
    bad_routes: BTreeSet<usize>,
    extension: Option<usize>,
    chain: (Front<usize>, Option<usize>),
    scope: usize,
    backends: usize,
}

impl Config {
    /// One listener whose first path leads to a cluster, and whose second path is denied.
    pub(super) fn new() -> Self {
        let mut config = Self {
            clusters: Vec::new(),
            listeners: BTreeMap::new(),
            routes: [[Some(0), None]; OWN + 1],
            inner_filter: None,
            bad_routes: BTreeSet::new(),
            extension: None,
            chain: (Front::Tcp(0), None),
            scope: 0,
            backends: 0,
        };
        config.pick(Pick::New(Quality::Eds));
        config.apply(Edit::Listener(0, Front::Routes(0), false));
        config
    }

    fn pick(&mut self, pick: Pick) -> usize {
        let quality = match pick {
            Pick::Old(age) => return self.clusters.len() - 1 - age % self.clusters.len(),
            Pick::New(quality) => quality,
        };
        self.backends += 1;
        self.clusters.push(Cluster {
            is_static: quality == Quality::Static,
            backend: self.backends,
            revision: 0,
            is_late: quality == Quality::Late,
            is_bad: quality == Quality::Invalid,
            is_spare: false,
            is_dropped: false,
            is_empty: false,
        });
        self.clusters.len() - 1
    }

    fn cluster(&mut self, pick: Pick) -> &mut Cluster {
        let at = self.pick(pick);
        &mut self.clusters[at]
    }

    fn free_port(&self) -> usize {
        let is_free = |port: &usize| self.listeners.values().all(|of| of.port != *port);
        (0..PORTS).find(is_free).expect("more ports than listeners")
    }

    fn edit_listener(&mut self, at: usize, edit: impl FnOnce(&mut Listener)) {
        self.listeners.entry(at).and_modify(edit);
    }

    fn put_listener(&mut self, at: usize, front: Front<Pick>, has_extension: bool) {
        let front = match front {
            Front::Routes(routes) => Front::Routes(routes),
            Front::Tcp(pick) => Front::Tcp(self.pick(pick)),
            Front::Scopes => Front::Scopes,
            Front::Chain => Front::Chain,
        };
        let former = self.listeners.get(&at);
        let listener = Listener {
            port: former.map_or_else(|| self.free_port(), |of| of.port),
            filter: former.and_then(|of| of.filter),
            front,
            has_extension,
            is_bad: false,
        };
        self.listeners.insert(at, listener);
    }

    pub(super) fn apply(&mut self, edit: Edit) {
        match edit {
            Edit::Route(at, path, to) => self.routes[at][path] = to.map(|to| self.pick(to)),
            Edit::Hop(at, path) => self.routes[at][path] = Some(HOP),
            Edit::InnerFilter(to) => self.inner_filter = to.map(|to| self.pick(to)),
            Edit::Filter(at, to) => {
                let filter = to.map(|to| self.pick(to));
                self.edit_listener(at, |listener| listener.filter = filter);
            }
            Edit::Listener(at, front, extension) => self.put_listener(at, front, extension),
            Edit::RemoveListener(at) => drop(self.listeners.remove(&at)),
            Edit::HandOver(from, to) => {
                let free = self.free_port();
                if let Some(port) = self.listeners.get(&from).map(|of| of.port) {
                    self.edit_listener(to, |listener| listener.port = port);
                    self.edit_listener(from, |listener| listener.port = free);
                }
            }
            Edit::Extension(to) => self.extension = to.map(|to| self.pick(to)),
            Edit::Chain(front, filter) => {
                let front = front.map_or_else(|to| Front::Tcp(self.pick(to)), Front::Routes);
                self.chain = (front, filter.map(|to| self.pick(to)));
            }
            Edit::Scope(routes) => self.scope = routes,
            Edit::Spare(quality) => self.cluster(Pick::New(quality)).is_spare = true,
            Edit::Reuse(age) => {
                self.backends += 1;
                self.cluster(Pick::Old(age)).backend = self.backends;
            }
            Edit::Scale(age) => self.cluster(Pick::Old(age)).revision += 1,
            Edit::Empty(age) => self.cluster(Pick::Old(age)).is_empty ^= true,
            Edit::Drop(age) => self.cluster(Pick::Old(age)).is_dropped ^= true,
            Edit::BreakCluster(age) => self.cluster(Pick::Old(age)).is_bad = true,
            Edit::BreakListener(at) => self.edit_listener(at, |listener| listener.is_bad = true),
            Edit::BreakRoutes(at) => drop(self.bad_routes.insert(at)),
            Edit::Repair => {
                self.bad_routes.clear();
                let (clusters, listeners) = (self.clusters.iter_mut(), self.listeners.values_mut());
                clusters.for_each(|of| (of.is_late, of.is_bad) = (false, false));
                listeners.for_each(|of| of.is_bad = false);
            }
        }
    }

    /// The resources that the listeners use, and the spare clusters.
    pub(super) fn bodies(&self) -> Bodies {
        let mut all = Bodies::default();
        for (at, listener) in &self.listeners {
            let mut body = format!("port={}", listener.port);
            if listener.has_extension {
                body += " ecds=x";
                let extension = self.extension.map(|to| self.add_cluster(&mut all, to));
                all.put(
                    EXTENSION_CONFIG,
                    "x",
                    format!("filter{}", extension.unwrap_or_default()),
                );
            }
            body += &self.add_front(&mut all, listener.front, listener.filter);
            all.put(LISTENER, &format!("l{at}"), marked(body, listener.is_bad));
        }
        for at in (0..self.clusters.len()).filter(|at| self.clusters[*at].is_spare) {
            self.add_cluster(&mut all, at);
        }
        all
    }

    /// Like the next function, adds resources and returns the words that refer to them.
    fn add_front(&self, all: &mut Bodies, front: Front<usize>, filter: Option<usize>) -> String {
        let filter = filter.map(|to| self.add_cluster(all, to));
        let front = match front {
            Front::Tcp(to) => self.add_cluster(all, to),
            Front::Routes(at) => {
                let paths = self.routes[at].map(|to| match to {
                    Some(to) => self.add_cluster(all, to),
                    None => " deny=1".to_owned(),
                });
                let body = format!("routes{}", paths.concat());
                all.put(
                    ROUTE,
                    &format!("r{at}"),
                    marked(body, self.bad_routes.contains(&at)),
                );
                format!(" {}=r{at}", if at == OWN { "own" } else { "rds" })
            }
            Front::Scopes => {
                let routes = self.add_front(all, Front::Routes(self.scope), None);
                all.put(SCOPED_ROUTE, "s", format!("scope{routes}"));
                " scopes=*".to_owned()
            }
            Front::Chain => {
                let chain = self.add_front(all, self.chain.0, self.chain.1);
                all.put(FILTER_CHAIN, "f", format!("chain{chain}"));
                " fcds=f".to_owned()
            }
        };
        filter.unwrap_or_default() + &front
    }

    fn add_cluster(&self, all: &mut Bodies, at: usize) -> String {
        if at == HOP {
            let front = self.add_front(all, Front::Routes(INNER), self.inner_filter);
            all.put(LISTENER, "inner", format!("inner{front}"));
            all.put(CLUSTER, "hop", "internal=inner".to_owned());
            return " to=hop".to_owned();
        }
        let (name, cluster) = (format!("c{at}"), &self.clusters[at]);
        let (backend, revision) = (cluster.backend, cluster.revision);
        if !cluster.is_dropped {
            let body = match cluster.is_static {
                true if cluster.is_empty => "empty".to_owned(),
                true => format!("host={backend} rev={revision}"),
                false => format!("eds={name}"),
            };
            all.put(CLUSTER, &name, marked(body, cluster.is_bad));
            if !cluster.is_static && !cluster.is_late {
                let hosts = match cluster.is_empty {
                    true => "empty".to_owned(),
                    false => format!("host={backend} host={backend}.{revision}"),
                };
                all.put(ENDPOINT, &name, hosts);
            }
        }
        format!(" to={name}")
    }
}

fn marked(body: String, is_bad: bool) -> String {
    if is_bad { body + " bad" } else { body }
}
