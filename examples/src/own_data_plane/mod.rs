//! The control plane: policies for a data plane of your own, and clusters that are looked up on request.

mod envoy;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use portolan::cache::{OnDemandCache, OnDemandCacheWriter, RequestedName, Resolution, Resolver};
use portolan::core::node_hash::Constant;
use portolan::core::{
    OnInvalid, RejectedResource, ResourceFailure, ResourceType, ResponseSplit, TypeUrl,
};
use portolan::prelude::*;
use portolan::server::ClientFeatures;
use portolan::types::prost::Message;
use portolan::{StreamInfo, TokioClock};
use serde_json::Value;
use tokio::sync::watch;

/// The type of the policies. Its message has the text of a policy in field 1.
pub const POLICY: TypeUrl = TypeUrl::from_static("type.googleapis.com/example.v1.Policy");

type Services = BTreeMap<String, SocketAddr>;
type Policies = BTreeMap<String, String>;

/// The content of your database.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Model {
    /// The address of each service. A client gets the cluster of a service only on request.
    pub services: Services,
    /// The text of each policy. Each client gets all of them.
    pub policies: Policies,
}

pub struct Plane {
    pub control: ControlPlane<Policies, ()>,
    /// The resources that the last NACKing client rejects.
    pub rejected: watch::Receiver<Vec<RejectedResource>>,
    services: watch::Sender<Option<Services>>,
    lookups: OnDemandCacheWriter<()>,
}

impl Plane {
    /// An Envoy listens on `ingress`.
    pub fn start(ingress: SocketAddr) -> Self {
        let cache =
            OnDemandCache::new(SnapshotCache::new(Constant::new(())), [well_known::CLUSTER]);
        // An empty base is safe here, because this cache is only a fallback for the translator's clusters.
        let (lookups, reader, resolutions) = cache.with_base(Snapshot::empty()).split();
        let (services, catalog) = watch::channel(None);
        tokio::spawn(resolutions.run(Catalog(catalog), TokioClock::new()));

        let translate = move |policies: &Policies, (): &(), out: &mut SnapshotBuilder| {
            for (name, text) in policies {
                out.insert(Resource::builder(POLICY, name, text.encode_to_vec()))?;
            }
            envoy::add_listener(out, ingress)
        };
        let (nacks, rejected) = watch::channel(Vec::new());
        let control = ControlPlane::builder(Constant::new(()), translate)
            .with_resource_type(policy_type())
            .with_fallback_source([well_known::CLUSTER], reader)
            .with_server(|server| server.with_client_features(client_features))
            .with_callbacks(Nacks(nacks))
            .start();
        Self {
            control,
            rejected,
            services,
            lookups,
        }
    }

    /// Replaces the model. Clients receive nothing before the first call.
    pub async fn update(&self, model: Model) -> Result<(), BoxError> {
        self.services.send_replace(Some(model.services));
        self.lookups.resolve_again();
        self.control.publish(model.policies).await?;
        Ok(())
    }
}

fn policy_type() -> ResourceType {
    ResourceType::new(POLICY, "PolicyDS")
        // The client subscribes to all policies with a request without names.
        .with_legacy_wildcard(true)
        // It is ready after its first ACK, so the first response must have all policies.
        .with_split(ResponseSplit::Never)
        // It applies the valid policies of a response, and names the others.
        .with_on_invalid(OnInvalid::Skip)
        .with_nack_reader(invalid_policies)
}

/// Reads a message such as `[{"key": "cart", "error": "unknown action"}]`.
fn invalid_policies(message: &str) -> Vec<String> {
    let entries: Vec<Value> = serde_json::from_str(message).unwrap_or_default();
    let keys = entries.iter().filter_map(|entry| entry["key"].as_str());
    keys.map(str::to_owned).collect()
}

/// After a reconnect, our client lists its clusters only in `initial_resource_versions`. Envoy subscribes to them again.
fn client_features(node: &Node) -> ClientFeatures {
    ClientFeatures::of(node).with_claims_as_subscriptions(node.user_agent_name() != "envoy")
}

/// `None` until the first model has loaded.
struct Catalog(watch::Receiver<Option<Services>>);

impl Resolver<()> for Catalog {
    async fn resolve(&self, requested: &RequestedName<()>) -> Resolution {
        let name = requested.name.as_str();
        let catalog = self.0.borrow();
        let Some(services) = &*catalog else {
            // `absent` would make a reconnecting client delete its cluster.
            return Resolution::failed(ResourceFailure::unavailable("the catalog is loading"));
        };
        let Some(address) = services.get(name).copied() else {
            return Resolution::absent();
        };
        match build::static_cluster(name, [address]).to_resource().build() {
            Ok(cluster) => Resolution::found(cluster),
            Err(error) => Resolution::failed(ResourceFailure::unavailable(error.to_string())),
        }
    }
}

#[derive(Debug)]
struct Nacks(watch::Sender<Vec<RejectedResource>>);

impl Callbacks for Nacks {
    fn rejected(&self, _: &StreamInfo, resources: &[RejectedResource]) {
        self.0.send_replace(resources.to_vec());
    }
}
