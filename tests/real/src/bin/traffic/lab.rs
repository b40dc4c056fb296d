//! An Envoy under load, its control plane, and its upstreams.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use portolan_tests::load::{Answer, Load, Mix, Record, request};
use portolan_tests::{Backend, Bootstrap, Envoy, Forwarder, TestError, free_address};
use tokio::time::sleep;

use crate::cluster::{ClusterSpec, Waits};
use crate::mode::DRAIN_SECONDS;
use crate::plane::Plane;
use crate::tally::{Permitted, Tally};
use crate::world::{ListenerSpec, TableSpec, World};

/// The ID of the Envoy's node.
pub(crate) const NODE: &str = "envoy-1";
pub(crate) const GROUP: &str = "traffic";

/// The listener that exists all the time.
pub(crate) const INGRESS: &str = "ingress";

/// Its initial route configuration.
pub(crate) const TABLE: &str = "routes";

/// How long there is load before a scenario starts, and after it has settled.
const STEADY: Duration = Duration::from_millis(400);

/// The time between two checks of a busy Envoy's state. Each check costs it some milliseconds.
const LOOK: Duration = Duration::from_millis(100);

/// The time limit for a scenario. Longer than any timeout of the control plane.
const TIMEOUT: Duration = Duration::from_secs(40);

/// The setup of one run of a scenario. At first each path is served by its own cluster on the upstream `one`.
pub(crate) struct Lab {
    pub(crate) plane: Plane,
    pub(crate) link: Forwarder,
    pub(crate) world: World,
    pub(crate) one: Backend,
    pub(crate) two: Backend,
    envoy: Envoy,
    paths: &'static [&'static str],
    pub(crate) mix: Mix,
    /// Whether the control plane sends a route before its cluster is active.
    pub(crate) is_unsafe: bool,
    loads: Vec<(Load, Counts)>,
    /// The requests of [`outage`](Self::outage).
    probes: Vec<Record>,
    permitted: Permitted,
}

/// Which requests count as failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counts {
    /// Responses with a status of 500 or more, and transport errors.
    All,
    /// Only the status. For listeners that are removed together with their connections; requests without a response are
    /// not counted at all.
    Status,
}

impl Lab {
    pub(crate) async fn start(
        envoy: &Path,
        bootstrap: Bootstrap,
        plane: Plane,
        paths: &'static [&'static str],
        mix: Mix,
    ) -> Result<Self, TestError> {
        let one = Backend::start("one").await?;
        let two = Backend::start("two").await?;
        let link = Forwarder::to(plane.address()).await?;
        let bootstrap = bootstrap.with_workers(4, DRAIN_SECONDS);
        let envoy = Envoy::start(envoy, bootstrap, NODE, GROUP, link.address()).await?;
        let mut lab = Self {
            plane,
            link,
            world: World::default(),
            one,
            two,
            envoy,
            paths,
            mix,
            is_unsafe: false,
            loads: Vec::new(),
            probes: Vec::new(),
            permitted: Permitted::new(),
        };
        let table = TableSpec::new(paths.iter().map(|path| (String::from(*path), first(path))));
        for path in paths {
            let cluster = ClusterSpec::new(lab.one.address());
            lab.world.clusters.insert(first(path), cluster);
        }
        lab.world.tables.insert(TABLE.to_owned(), table);
        let ingress = ListenerSpec {
            address: free_address().await?,
            table: TABLE.to_owned(),
            scoped: false,
            guard: None,
        };
        lab.world.listeners.insert(INGRESS.to_owned(), ingress);
        Ok(lab)
    }

    /// Publishes the initial configuration, and starts the load on the permanent listener.
    pub(crate) async fn begin(&mut self) -> Result<(), TestError> {
        self.publish().await?;
        self.settles().await?;
        let ingress = self.world.listeners.get(INGRESS).ok_or("no listener")?;
        if self.world.has_tenants(ingress) {
            // The tenants share the paced requests.
            let mix = Mix {
                slow: false,
                ..Mix::of(self.mix.rate / u32::try_from(self.paths.len())?)
            };
            for path in self.paths {
                let load = Load::start(&self.world.server(ingress, path), &[path], mix);
                self.loads.push((load, Counts::All));
            }
        } else {
            self.put_load(ingress.address, Counts::All);
        }
        sleep(STEADY).await;
        Ok(())
    }

    /// Publishes the current resources.
    pub(crate) async fn publish(&mut self) -> Result<(), TestError> {
        for listener in self
            .world
            .listeners
            .values()
            .filter(|of| of.guard.is_none())
        {
            let served = self.world.served(listener);
            for path in self.paths {
                if let Some((_, cluster)) =
                    served.iter().find(|(prefix, _)| path.starts_with(prefix))
                {
                    let name = self.name(cluster);
                    self.permitted.entry(path).or_default().insert(name);
                }
            }
        }
        self.plane.publish(&self.world).await
    }

    /// Waits until a request fails, and counts it. A loss then shows on a machine of any speed.
    pub(crate) async fn outage(&mut self) -> Result<(), TestError> {
        let ingress = self.world.listeners.get(INGRESS).ok_or("no listener")?;
        let (server, path) = (ingress.address.into(), self.paths[0]);
        let deadline = Instant::now() + TIMEOUT;
        while !self
            .probes
            .last()
            .is_some_and(|last| matches!(last.answer, Answer::Response(500.., _)))
        {
            if Instant::now() > deadline {
                return Err(format!("no request failed within {TIMEOUT:?}").into());
            }
            self.probes.push(request(&server, path).await);
        }
        Ok(())
    }

    /// Starts the load on a listener.
    pub(crate) fn put_load(&mut self, listener: SocketAddr, counts: Counts) {
        let load = Load::start(&listener.into(), self.paths, self.mix);
        self.loads.push((load, counts));
    }

    /// Replaces the cluster of the first path by another one on the upstream `two`.
    pub(crate) fn replace(&mut self, name: &str, cluster: ClusterSpec) {
        self.world.clusters.insert(name.to_owned(), cluster);
        self.route_to(name);
    }

    /// Removes the cluster of the first path, and routes the path to another one.
    pub(crate) fn route_to(&mut self, name: &str) {
        let table = self.world.tables.get_mut(TABLE);
        if let Some((_, cluster)) = table.and_then(|table| table.routes.first_mut()) {
            let before = std::mem::replace(cluster, name.to_owned());
            if before != name {
                self.world.clusters.remove(&before);
            }
        }
    }

    /// Waits until the Envoy has exactly the published configuration.
    pub(crate) async fn settles(&self) -> Result<(), TestError> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match self.is_settled().await {
                Ok(()) => return Ok(()),
                Err(why) if Instant::now() > deadline => {
                    return Err(format!("not settled within {TIMEOUT:?}: {why}").into());
                }
                Err(_) => sleep(LOOK).await,
            }
        }
    }

    async fn is_settled(&self) -> Result<(), TestError> {
        let active = self.envoy.resources().await?.active;
        let waits = |name: &&String| {
            self.world
                .clusters
                .get(*name)
                .is_some_and(|cluster| cluster.waits == Waits::Forever)
        };
        let active: BTreeSet<_> = active.iter().filter(|name| !waits(name)).collect();
        let expected: BTreeSet<_> = self
            .world
            .clusters
            .keys()
            .filter(|name| !waits(name))
            .collect();
        if active != expected {
            return Err(format!("its clusters are {active:?}, not {expected:?}").into());
        }
        for listener in self.world.listeners.values() {
            for (path, cluster) in self.world.served(listener) {
                let server = self.world.server(listener, path);
                let answer = request(&server, path).await.answer;
                let is_right = match listener.guard {
                    Some(_) => matches!(answer, Answer::Response(403, _)),
                    None => answer == Answer::Response(200, self.name(cluster).to_owned()),
                };
                if !is_right {
                    return Err(format!("{path} is answered {answer:?}").into());
                }
            }
        }
        Ok(())
    }

    fn name(&self, cluster: &ClusterSpec) -> &'static str {
        match cluster.upstream == self.one.address() {
            true => "one",
            false => "two",
        }
    }

    /// The recorded messages, and the warnings of the Envoy.
    pub(crate) fn trace(&self) -> String {
        format!("{}{}", self.plane.trace(), self.envoy.log())
    }

    /// Stops the load, and returns its results.
    pub(crate) async fn finish(mut self) -> Tally {
        sleep(STEADY).await;
        let mut outcomes = Vec::new();
        for (load, counts) in self.loads.drain(..) {
            outcomes.push((load.stop().await, counts));
        }
        if let Some((first, _)) = outcomes.first_mut() {
            first.records.append(&mut self.probes);
        }
        let mut tally = Tally::of(&outcomes);
        tally.count_wrong(&outcomes, &self.permitted);
        tally
    }
}

/// The initial cluster of a path.
pub(crate) fn first(path: &str) -> String {
    format!("a{}", path.replace('/', "-"))
}
