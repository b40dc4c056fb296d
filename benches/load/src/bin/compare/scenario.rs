use portolan::server::Variant;

/// All clients connect at once. Then one resource of each group changes, several times.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    pub(crate) variant: Variant,
    pub(crate) clients: usize,
    pub(crate) clusters: usize,
    pub(crate) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The clients share a group, and a cluster changes.
    Shared,
    /// The same with mutual TLS.
    Tls,
    /// Each client subscribes to ten endpoints and nothing else, and endpoints change.
    Sparse,
    /// The clients also subscribe to all endpoints by name, and endpoints change.
    Endpoints,
    /// Each client has a group of its own.
    GroupPerNode,
    /// Many changes on an idle server.
    Latency,
    /// The same from `publish`, with the translation and the checks of a small model.
    Publish,
}

pub(crate) const SCENARIOS: [Scenario; 11] = [
    Scenario::new("full", Variant::Sotw, 500, 1_000, Kind::Shared),
    Scenario::new("full-tls", Variant::Sotw, 500, 1_000, Kind::Tls),
    Scenario::new("delta", Variant::Delta, 500, 1_000, Kind::Shared),
    Scenario::new("eds", Variant::Sotw, 100, 2_000, Kind::Endpoints),
    Scenario::new("eds-delta", Variant::Delta, 100, 2_000, Kind::Endpoints),
    Scenario::new("sparse", Variant::Delta, 2_000, 2_000, Kind::Sparse),
    Scenario::new("groups", Variant::Sotw, 1_000, 100, Kind::GroupPerNode),
    Scenario::new(
        "groups-delta",
        Variant::Delta,
        1_000,
        100,
        Kind::GroupPerNode,
    ),
    Scenario::new("latency", Variant::Sotw, 1, 1_000, Kind::Latency),
    Scenario::new("latency-delta", Variant::Delta, 1, 1_000, Kind::Latency),
    Scenario::new("publish", Variant::Sotw, 1, 10, Kind::Publish),
];

impl Scenario {
    const fn new(
        name: &'static str,
        variant: Variant,
        clients: usize,
        clusters: usize,
        kind: Kind,
    ) -> Self {
        Self {
            name,
            variant,
            clients,
            clusters,
            kind,
        }
    }

    /// The servers without xDS only repeat SotW responses without TLS, and raw TCP reads no requests.
    pub(crate) fn includes(&self, contender: Contender) -> bool {
        match (contender, self.kind) {
            (Contender::Portolan, _) => true,
            (_, Kind::Publish) | (Contender::Tcp, Kind::Endpoints) => false,
            (Contender::GoSnapshot | Contender::GoLinear, _) => true,
            _ => self.variant == Variant::Sotw && self.kind != Kind::Tls,
        }
    }

    pub(crate) fn groups(&self) -> usize {
        match self.kind {
            Kind::GroupPerNode => self.clients,
            _ => 1,
        }
    }

    pub(crate) fn changes(&self, contender: Contender) -> usize {
        match (self.kind, contender) {
            (Kind::Latency | Kind::Publish, _) => 300,
            // Each change takes seconds.
            (Kind::Shared | Kind::Tls | Kind::Endpoints | Kind::Sparse, Contender::GoSnapshot) => 2,
            // The number of subscribers varies.
            (Kind::Sparse, _) => 100,
            // More than the history of the cache stores.
            _ => 10,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Contender {
    Portolan,
    GoSnapshot,
    GoLinear,
    Tonic,
    Tcp,
}

impl Contender {
    /// In the order of the columns.
    pub(crate) const ALL: [Self; 5] = [
        Self::Portolan,
        Self::GoSnapshot,
        Self::GoLinear,
        Self::Tonic,
        Self::Tcp,
    ];
}
