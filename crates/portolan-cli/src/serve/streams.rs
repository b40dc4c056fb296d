//! The flags that limit the streams of `portolan serve`, and that adapt them to their clients.

use std::num::NonZero;

use portolan::ControlPlaneBuilder;
use portolan::core::{Node, NodeHash};
use portolan::server::ClientFeatures;

use super::size;

#[derive(Clone, Copy, Debug, clap::Args)]
pub(super) struct StreamArgs {
    /// Split responses to all clients above this size, in bytes, KiB or MiB. gRPC clients and an Envoy with `google_grpc` accept
    /// at most 4 MiB [default: no limit for Envoy's own gRPC client, and 4MiB for other clients].
    #[arg(long, value_name = "SIZE", value_parser = size::bytes)]
    max_response_size: Option<usize>,
    /// Refuse further streams with `RESOURCE_EXHAUSTED`. A proxy with ADS has one stream, and briefly two when it reconnects
    /// [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    max_streams: Option<NonZero<usize>>,
    /// Refuse a node that would create a further group with `RESOURCE_EXHAUSTED`. Each name counts that nodes use or have used
    /// within the last minute, with or without a folder [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    max_groups: Option<NonZero<usize>>,
    /// Treat the names that a reconnecting delta client lists in `initial_resource_versions` as subscriptions, as Istio does.
    /// Junction needs this.
    #[arg(long)]
    claims_as_subscriptions: bool,
    /// Re-send all resources to each Envoy after a restart or a change of replicas. This costs traffic, but a revert then also
    /// repairs an Envoy whose NACK was lost. With `--rollout`, it is the default except after an orderly stop with `--store`.
    /// Otherwise, a delta Envoy gets almost nothing.
    #[arg(long, conflicts_with = "no_resend_after_restart")]
    resend_after_restart: bool,
    /// Re-send nothing after a restart or a change of replicas. This saves traffic in SotW and with `--rollout`, but an Envoy that NACKed a change before
    /// can keep a part of that change unnoticed.
    #[arg(long)]
    no_resend_after_restart: bool,
}

impl StreamArgs {
    pub(super) fn apply_to<M: Send + Sync + 'static, H: NodeHash>(
        self,
        mut builder: ControlPlaneBuilder<M, H>,
    ) -> ControlPlaneBuilder<M, H> {
        if let Some(bytes) = self.max_response_size {
            builder = builder.with_server(move |server| server.with_max_response_size(bytes));
        }
        if let Some(max) = self.max_streams {
            builder = builder.with_server(move |server| server.with_max_streams(max.get()));
        }
        if let Some(max) = self.max_groups {
            builder = builder.with_cache(|cache| cache.with_max_groups(max.get()));
        }
        if self.resend_after_restart || self.no_resend_after_restart {
            let resends_all = self.resend_after_restart;
            builder =
                builder.with_server(move |server| server.with_resend_after_restart(resends_all));
        }
        if self.claims_as_subscriptions {
            let features =
                |node: &Node| ClientFeatures::of(node).with_claims_as_subscriptions(true);
            builder = builder.with_server(move |server| server.with_client_features(features));
        }
        builder
    }
}
