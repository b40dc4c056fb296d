//! The clusters that get a request, and their endpoints.

use std::collections::BTreeMap;

use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Name, Resource, Snapshot};
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::core::v3::address::Address;
use portolan_types::envoy::config::core::v3::socket_address::PortSpecifier;
use portolan_types::envoy::config::endpoint::v3::lb_endpoint::HostIdentifier;
use portolan_types::envoy::config::endpoint::v3::{ClusterLoadAssignment, LbEndpoint};
use prost::Message as _;

use super::way::{Detail, Way};
use crate::RequestOutcome;
use crate::model::FieldPlace;

/// The number of endpoints in the text for people.
const MAX_SHOWN: usize = 4;

impl Way<'_> {
    /// `if_missing` is the status for a missing cluster.
    pub(super) fn forward_to(&mut self, clusters: &[(String, u32)], if_missing: Option<u32>) {
        let mut weights = BTreeMap::<&str, f64>::new();
        for (name, weight) in clusters.iter().filter(|(_, weight)| *weight > 0) {
            *weights.entry(name).or_default() += f64::from(*weight);
        }
        let total: f64 = weights.values().sum();
        let percent = |weight: f64| (weight / total * 1e6).round() / 1e4;
        let is_split = weights.len() > 1;
        let (existing, missing): (Vec<_>, Vec<_>) = weights
            .into_iter()
            .partition(|(name, _)| self.evaluator.has_cluster(name));
        if let Some((name, _)) = missing.first() {
            self.doubt(format_args!(
                "Envoy can have the cluster {name} from elsewhere"
            ));
            let share = percent(missing.iter().map(|(_, weight)| weight).sum());
            self.out.missing_share = share;
            let with_shares = missing
                .iter()
                .map(|(name, weight)| (name, percent(*weight).to_bits()));
            self.out
                .settings
                .add("the missing clusters", &Vec::from_iter(with_shares));
            if existing.is_empty() {
                self.end(
                    RequestOutcome::NoRoute,
                    format_args!("the cluster {name} is missing"),
                );
                self.out.status = if_missing;
                return;
            }
            // The other clusters still get their shares.
            self.out.reason = Some(format!(
                "{share} % fail, because the cluster {name} is missing"
            ));
        }
        self.out.outcome = RequestOutcome::Forward;
        for (name, weight) in existing {
            self.out.clusters.push(name.to_owned());
            if is_split {
                self.out.shares.insert(name.to_owned(), percent(weight));
            }
            if self.detail == Detail::Reasons {
                self.describe_cluster(name);
            }
            if self.detail == Detail::Settings {
                let readers = self.evaluator.readers_in_cluster(name);
                self.out.inputs.readers.extend(readers);
            }
        }
    }

    fn describe_cluster(&mut self, name: &str) {
        let snapshot = &self.evaluator.snapshot;
        let cluster = snapshot.lookup(&CLUSTER, &Name::canonical(name)).present();
        let endpoints = cluster.and_then(|cluster| endpoints(cluster, snapshot));
        let text = match endpoints.as_deref() {
            None => "its endpoints are not among these resources".to_owned(),
            Some([]) => "no endpoints".to_owned(),
            Some(all) if all.len() <= MAX_SHOWN => all.join(", "),
            Some(all) => format!(
                "{} and {} more",
                all[..MAX_SHOWN].join(", "),
                all.len() - MAX_SHOWN
            ),
        };
        self.step(
            "cluster",
            format_args!("{name}: {text}"),
            cluster.map(FieldPlace::of).as_ref(),
        );
        self.out
            .endpoints
            .extend(endpoints.map(|all| (name.to_owned(), all)));
    }
}

fn endpoints(resource: &Resource, snapshot: &Snapshot) -> Option<Vec<String>> {
    let cluster = Cluster::decode(resource.body()).ok()?;
    let assignment = match cluster.eds_cluster_config {
        Some(eds) => {
            let name = if eds.service_name.is_empty() {
                &cluster.name
            } else {
                &eds.service_name
            };
            let resource = snapshot
                .lookup(&ENDPOINT, &Name::canonical(name))
                .present()?;
            ClusterLoadAssignment::decode(resource.body()).ok()?
        }
        None => cluster.load_assignment?,
    };
    // A locality with LEDS or `load_balancer_endpoints` has its endpoints elsewhere.
    if !assignment
        .endpoints
        .iter()
        .all(|locality| locality.lb_config.is_none())
    {
        return None;
    }
    let all = assignment
        .endpoints
        .iter()
        .flat_map(|locality| &locality.lb_endpoints);
    Some(all.filter_map(address).collect())
}

fn address(endpoint: &LbEndpoint) -> Option<String> {
    let endpoint = match endpoint.host_identifier.as_ref()? {
        HostIdentifier::Endpoint(endpoint) => endpoint,
        HostIdentifier::EndpointName(name) => return Some(name.clone()),
    };
    Some(match endpoint.address.as_ref()?.address.as_ref()? {
        Address::SocketAddress(socket) => match (&socket.address, socket.port_specifier.as_ref()) {
            (host, Some(PortSpecifier::PortValue(port))) if host.contains(':') => {
                format!("[{host}]:{port}")
            }
            (host, Some(PortSpecifier::PortValue(port))) => format!("{host}:{port}"),
            (host, _) => host.clone(),
        },
        Address::Pipe(pipe) => pipe.path.clone(),
        Address::EnvoyInternalAddress(_) => "an internal listener".to_owned(),
    })
}
