//! The configuration of a site with mutual TLS, flags and subsets, and the way in which Envoy handles its requests.

/// An input and its user, which a history changes so that the old user does not work with the new input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Topic {
    /// The site refuses the partner by name, and its bundle trusts the partner's authority.
    Bundle(Restriction),
    /// The blog gets its own filter chain and certificate, and the shared certificate loses the blog's name.
    Certificate,
    /// The shop's route loses its flag, and so does the runtime layer.
    Flag,
    /// The wiki's route sets the `Host` header itself, and the endpoints lose their host names.
    HostName,
    /// The API's route moves from the subset `v1` to `v2`, and the pods of `v1` get this status.
    Subset(Health),
}

/// The place of the rule that refuses the partner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restriction {
    Socket,
    Filter,
    Route,
    /// An entry of the route's `weighted_clusters`.
    WeightedCluster,
    /// A new filter other than RBAC.
    JwtFilter,
    /// A filter that was `disabled`, and keeps its configuration.
    EnabledFilter,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Unhealthy = 2,
    Draining = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    /// The app moves to a cluster whose first health check takes 10 s.
    Move,
    /// A new path leads to such a cluster.
    AddService,
    /// The first half of the topic.
    User,
    /// The second half.
    Input,
    /// Renews the shared certificate.
    Renew,
    /// Flips the flag of a route that no edit changes.
    FlipFlag,
    /// Replaces one of the two pods of each service and subset.
    RollPods,
    /// Adds an authority whose clients are welcome, or removes it.
    ToggleVendor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Routes {
    Rds,
    Inline,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Secrets {
    OnAds,
    OnOwnStream,
}

#[derive(Clone, Debug)]
pub(super) struct Site {
    pub(super) routes: Routes,
    pub(super) secrets: Secrets,
    pub(super) topic: Topic,
    has_new_user: bool,
    has_new_input: bool,
    pub(super) is_moved: bool,
    pub(super) has_reports: bool,
    pub(super) renewals: usize,
    pub(super) is_beta_on: bool,
    pub(super) first_pod: usize,
    pub(super) trusts_vendor: bool,
}

impl Site {
    pub(super) fn new(topic: Topic, routes: Routes, secrets: Secrets) -> Self {
        Self {
            routes,
            secrets,
            topic,
            has_new_user: false,
            has_new_input: false,
            is_moved: false,
            has_reports: false,
            renewals: 0,
            is_beta_on: false,
            first_pod: 1,
            trusts_vendor: false,
        }
    }

    pub(super) fn apply(&mut self, edit: Edit) {
        match edit {
            Edit::Move => self.is_moved = true,
            Edit::AddService => self.has_reports = true,
            Edit::User => self.has_new_user = true,
            Edit::Input => self.has_new_input = true,
            Edit::Renew => self.renewals += 1,
            Edit::FlipFlag => self.is_beta_on ^= true,
            Edit::RollPods => self.first_pod += 1,
            Edit::ToggleVendor => self.trusts_vendor ^= true,
        }
    }

    pub(super) fn has_new_user(&self, topic: Topic) -> bool {
        self.has_new_user && self.topic == topic
    }

    pub(super) fn has_new_input(&self, topic: Topic) -> bool {
        self.has_new_input && self.topic == topic
    }

    pub(super) fn restricts(&self, place: Restriction) -> bool {
        self.has_new_user(Topic::Bundle(place))
    }

    pub(super) fn trusts_partner(&self) -> bool {
        self.has_new_input && matches!(self.topic, Topic::Bundle(_))
    }

    pub(super) fn app_cluster(&self) -> &'static str {
        if self.is_moved { "next" } else { "app" }
    }

    pub(super) fn api_subset(&self) -> &'static str {
        match self.topic {
            Topic::Subset(_) if self.has_new_user => "v2",
            _ => "v1",
        }
    }

    /// The status of the pods of `v1`, unless they are healthy.
    pub(super) fn health_of_v1(&self) -> Option<Health> {
        match self.topic {
            Topic::Subset(health) if self.has_new_input => Some(health),
            _ => None,
        }
    }
}

/// A request. All but `Partner` and `Vendor` come from the staff, whom each configuration admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    App,
    Partner,
    Vendor,
    Blog,
    Shop,
    Beta,
    Wiki,
    Api,
    Reports,
}

pub(super) const PROBES: [Probe; 9] = [
    Probe::App,
    Probe::Partner,
    Probe::Vendor,
    Probe::Blog,
    Probe::Shop,
    Probe::Beta,
    Probe::Wiki,
    Probe::Api,
    Probe::Reports,
];

/// The result of each of the [`PROBES`].
pub(super) type Outcomes = [&'static str; PROBES.len()];

/// The publication from which an Envoy has each of its resources.
pub(super) struct Applied<'a> {
    pub(super) listener: &'a Site,
    pub(super) routes: &'a Site,
    pub(super) shared_certificate: &'a Site,
    pub(super) bundle: &'a Site,
    pub(super) layer: &'a Site,
    pub(super) wiki_endpoints: &'a Site,
    pub(super) api_endpoints: &'a Site,
    pub(super) is_active: &'a dyn Fn(&str) -> bool,
}

impl<'a> Applied<'a> {
    /// An Envoy that has finished applying one publication.
    pub(super) fn all_of(site: &'a Site) -> Self {
        Self {
            listener: site,
            routes: site,
            shared_certificate: site,
            bundle: site,
            layer: site,
            wiki_endpoints: site,
            api_endpoints: site,
            is_active: &|_| true,
        }
    }

    pub(super) fn outcomes(&self) -> Outcomes {
        PROBES.map(|probe| self.outcome(probe))
    }

    fn outcome(&self, probe: Probe) -> &'static str {
        let routes = self.routes;
        match probe {
            Probe::App => self.forward(routes.app_cluster()),
            Probe::Partner if self.admits_partner() => "admitted",
            Probe::Vendor if self.bundle.trusts_vendor => "admitted",
            Probe::Partner | Probe::Vendor => "refused",
            Probe::Blog if works(Topic::Certificate, self.listener, self.shared_certificate) => {
                "handshake"
            }
            Probe::Blog => "wrong certificate",
            Probe::Shop if works(Topic::Flag, routes, self.layer) => "open",
            Probe::Shop => "closed",
            Probe::Beta if self.layer.is_beta_on => "open",
            Probe::Beta => "closed",
            Probe::Wiki if works(Topic::HostName, routes, self.wiki_endpoints) => {
                self.forward("wiki")
            }
            Probe::Wiki => "wrong host",
            Probe::Api if routes.api_subset() == "v2" => "v2",
            Probe::Api if self.api_endpoints.health_of_v1().is_none() => "v1",
            Probe::Api => "unavailable",
            Probe::Reports if routes.has_reports => self.forward("reports"),
            Probe::Reports => "not found",
        }
    }

    fn admits_partner(&self) -> bool {
        self.bundle.trusts_partner()
            && !self.listener.restricts(Restriction::Socket)
            && !self.listener.restricts(Restriction::Filter)
            && !self.listener.restricts(Restriction::JwtFilter)
            && !self.listener.restricts(Restriction::EnabledFilter)
            && !self.routes.restricts(Restriction::Route)
            && !self.routes.restricts(Restriction::WeightedCluster)
    }

    fn forward(&self, cluster: &'static str) -> &'static str {
        if (self.is_active)(cluster) {
            cluster
        } else {
            "unavailable"
        }
    }
}

/// The old user of a topic needs the old input, and the new user works with both.
fn works(topic: Topic, user: &Site, input: &Site) -> bool {
    user.has_new_user(topic) || !input.has_new_input(topic)
}
