//! The tenants and clusters of a gateway, and their edits.

/// The resources that hold the routes of the tenants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Layout {
    /// One filter chain, and one route configuration with a virtual host for each tenant.
    OneChain,
    /// The same route configuration, and a chain with a secret for each tenant. The next three layouts have these chains too.
    SharedRoutes,
    RoutesPerChain,
    InlineRoutes,
    TcpChains,
    /// A listener and a route configuration for each tenant. All listeners have the same port.
    Listeners,
}

impl Layout {
    pub(super) const ALL: [Self; 6] = [
        Self::OneChain,
        Self::SharedRoutes,
        Self::RoutesPerChain,
        Self::InlineRoutes,
        Self::TcpChains,
        Self::Listeners,
    ];
}

/// The cluster of an edit. All except `Neighbour` are new.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Backend {
    Ready,
    /// It has no assignment until the next repair.
    Late,
    /// Its assignment is empty until the next repair.
    Empty,
    /// Envoy NACKs it until the next repair.
    Invalid,
    /// Its first health check takes 4 s.
    HealthChecked,
    /// Its members are a new cluster and the `Neighbour`.
    Aggregate,
    /// The cluster of the first tenant.
    Neighbour,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    /// Edits the tenant at this position, modulo the number of tenants.
    One(usize, TenantEdit),
    EveryOther(TenantEdit),
    Add(Backend),
    /// All secrets and discovered filters get the other of two `ConfigSource`s.
    ConfigSource,
    /// All listeners move to another port.
    Port,
    Repair,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum TenantEdit {
    /// All requests move to this cluster, and the canary ends.
    Move(Backend),
    /// A canary gets this percentage.
    Canary(Backend, usize),
    Mirror(Option<Backend>),
    /// A route for `/api`, before the catch-all route.
    Path(Option<Backend>),
    /// An authorization filter that Envoy discovers with ECDS.
    Filter(Option<Backend>),
    /// Adds or removes a route that takes its cluster from a header.
    ClusterHeader,
    Timeout,
    /// The chain uses the secret with this number, which another tenant can use too.
    Secret(usize),
    /// The listener takes the address with this number, and its owner gets the former one. The address 0 is the wildcard.
    Address(usize),
    /// One of the tenant's clusters keeps none of its endpoints.
    ReplacePods(usize),
    /// One of the tenant's clusters gets a further endpoint.
    Scale(usize),
    /// One of the tenant's clusters gets another timeout.
    TuneCluster(usize),
    Delete,
}

/// Tenants and aggregates name a cluster by its position in `clusters`, so no cluster leaves that list. Only the used ones are published.
pub(super) struct Gateway {
    pub(super) layout: Layout,
    pub(super) tenants: Vec<Tenant>,
    pub(super) clusters: Vec<Cluster>,
    pub(super) config_source: usize,
    pub(super) port: usize,
    next_tenant: usize,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Tenant {
    pub(super) id: usize,
    pub(super) cluster: usize,
    /// A cluster and its percentage.
    pub(super) canary: Option<(usize, usize)>,
    pub(super) mirror: Option<usize>,
    pub(super) path: Option<usize>,
    pub(super) filter: Option<usize>,
    pub(super) has_cluster_header: bool,
    pub(super) timeout: usize,
    pub(super) secret: usize,
    pub(super) address: usize,
}

pub(super) struct Cluster {
    pub(super) kind: Backend,
    pub(super) members: Vec<usize>,
    pub(super) pods: std::ops::Range<usize>,
    pub(super) timeout: usize,
}

impl Gateway {
    pub(super) fn new(layout: Layout, tenants: usize) -> Self {
        let mut gateway = Self {
            layout,
            tenants: Vec::new(),
            clusters: Vec::new(),
            config_source: 0,
            port: 443,
            next_tenant: 1,
        };
        for _ in 0..tenants {
            gateway.apply(Edit::Add(Backend::Ready));
        }
        gateway
    }

    pub(super) fn apply(&mut self, edit: Edit) {
        match edit {
            Edit::One(position, edit) => {
                if let Some(position) = position.checked_rem(self.tenants.len()) {
                    self.edit_tenant(position, edit);
                }
            }
            Edit::EveryOther(edit) => {
                // From the end, because a deletion moves the later tenants.
                for position in (0..self.tenants.len()).step_by(2).rev() {
                    self.edit_tenant(position, edit);
                }
            }
            Edit::Add(backend) => {
                let id = self.next_tenant;
                self.next_tenant += 1;
                let cluster = self.cluster(backend);
                let addresses = self.tenants.iter().map(|tenant| tenant.address);
                let address = addresses.max().unwrap_or_default() + 1;
                self.tenants.push(Tenant {
                    id,
                    cluster,
                    secret: id,
                    address,
                    ..Tenant::default()
                });
            }
            Edit::ConfigSource => self.config_source ^= 1,
            Edit::Port => self.port += 1,
            Edit::Repair => {
                for cluster in &mut self.clusters {
                    if matches!(
                        cluster.kind,
                        Backend::Late | Backend::Empty | Backend::Invalid
                    ) {
                        cluster.kind = Backend::Ready;
                    }
                }
            }
        }
    }

    /// The clusters of the routes that these tenants had, and that have been deleted instead of moved. Filters and mirrors do not count.
    pub(super) fn clusters_of_deleted_routes(&self, former: &[Tenant]) -> Vec<usize> {
        let mut clusters = Vec::new();
        for old in former {
            let new = self.tenants.iter().find(|new| new.id == old.id);
            if new.is_none_or(|new| new.path.is_none()) {
                clusters.extend(old.path);
            }
            if new.is_none() {
                clusters.push(old.cluster);
                clusters.extend(old.canary.map(|(canary, _)| canary));
            }
        }
        clusters
    }

    fn edit_tenant(&mut self, position: usize, edit: TenantEdit) {
        let mut tenant = self.tenants[position];
        match edit {
            TenantEdit::Move(to) => {
                tenant.cluster = self.cluster(to);
                tenant.canary = None;
            }
            TenantEdit::Canary(to, percent) => tenant.canary = Some((self.cluster(to), percent)),
            TenantEdit::Mirror(to) => tenant.mirror = to.map(|to| self.cluster(to)),
            TenantEdit::Path(to) => tenant.path = to.map(|to| self.cluster(to)),
            TenantEdit::Filter(to) => tenant.filter = to.map(|to| self.cluster(to)),
            TenantEdit::ClusterHeader => tenant.has_cluster_header ^= true,
            TenantEdit::Timeout => tenant.timeout += 1,
            TenantEdit::Secret(secret) => tenant.secret = secret,
            TenantEdit::Address(address) => {
                if let Some(owner) = self
                    .tenants
                    .iter_mut()
                    .find(|other| other.address == address)
                {
                    owner.address = tenant.address;
                }
                tenant.address = address;
            }
            TenantEdit::ReplacePods(choice) => {
                let pods = &mut self.cluster_of(&tenant, choice).pods;
                *pods = pods.end..pods.end + 1;
            }
            TenantEdit::Scale(choice) => self.cluster_of(&tenant, choice).pods.end += 1,
            TenantEdit::TuneCluster(choice) => self.cluster_of(&tenant, choice).timeout += 1,
            TenantEdit::Delete => {
                self.tenants.remove(position);
                return;
            }
        }
        self.tenants[position] = tenant;
    }

    fn cluster(&mut self, kind: Backend) -> usize {
        let mut members = Vec::new();
        match kind {
            Backend::Neighbour => return self.tenants.first().map_or(0, |tenant| tenant.cluster),
            Backend::Aggregate => {
                members = vec![
                    self.cluster(Backend::Ready),
                    self.cluster(Backend::Neighbour),
                ]
            }
            _ => {}
        }
        self.clusters.push(Cluster {
            kind,
            members,
            pods: 0..1,
            timeout: 1,
        });
        self.clusters.len() - 1
    }

    fn cluster_of(&mut self, tenant: &Tenant, choice: usize) -> &mut Cluster {
        let mut used = vec![tenant.cluster];
        used.extend(tenant.canary.map(|(canary, _)| canary));
        used.extend(
            [tenant.mirror, tenant.path, tenant.filter]
                .into_iter()
                .flatten(),
        );
        used.extend(&self.clusters[tenant.cluster].members);
        &mut self.clusters[used[choice % used.len()]]
    }
}
