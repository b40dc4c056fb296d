//! The changes that the listeners of a route configuration make to a request before Envoy chooses its route.

use super::address_ranges::RemoteAddress;
use super::filters::Filters;

/// The properties of a connection manager on which the verdicts for its routes depend.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pipeline {
    pub(super) filters: Filters,
    /// Whether the manager belongs to a gRPC client or server.
    pub(super) is_grpc: bool,
    pub(super) strips_port: bool,
    /// `None` for gRPC, which has only one address, and if the manager is unknown.
    pub(super) remote_address: Option<RemoteAddress>,
}

/// The sum of the pipelines. The default stands for routes that no listener uses.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Intake {
    pub(super) has_grpc: bool,
    has_envoy: bool,
    /// Whether a filter of Envoy can set any path, host or header, and then choose the route again.
    pub(super) may_rewrite: bool,
    keeps_port: bool,
}

impl Intake {
    /// For routes that a listener from elsewhere can use.
    pub(super) const UNKNOWN: Self = Self {
        has_grpc: true,
        has_envoy: true,
        may_rewrite: true,
        keeps_port: true,
    };

    pub(super) fn of<'a>(pipelines: impl IntoIterator<Item = &'a Pipeline>) -> Self {
        let mut intake = Self::default();
        for pipeline in pipelines {
            if pipeline.is_grpc {
                intake.has_grpc = true;
                continue;
            }
            intake.has_envoy = true;
            intake.may_rewrite |= pipeline.filters.may_rewrite();
            intake.keeps_port |= !pipeline.strips_port;
        }
        intake
    }

    pub(super) fn is_only_grpc(self) -> bool {
        self.has_grpc && !self.has_envoy
    }

    /// Whether Envoy compares these routes only with requests that a client can send. gRPC has rules of its own.
    pub(super) fn matches_requests_as_sent(self) -> bool {
        !self.may_rewrite && !self.is_only_grpc()
    }

    /// Whether Envoy uses these routes, and only with `strip_any_host_port`.
    pub(super) fn strips_ports(self) -> bool {
        self.has_envoy && !self.keeps_port
    }
}
