//! The clusters for which Envoy sends no load reports.

use std::sync::atomic::Ordering;

use portolan_core::internal::field_numbers::{cluster, custom_cluster_type};
use portolan_core::internal::protobuf::{self, Wire};
use portolan_core::{Name, Resource, ResourceSet};

use super::StatusRegistry;

const ORIGINAL_DST: u64 = 4;
const ORIGINAL_DST_EXTENSION: &[u8] = b"envoy.cluster.original_dst";

#[doc(hidden)]
impl StatusRegistry {
    /// The names of the `ORIGINAL_DST` clusters in a set.
    #[must_use]
    pub fn unreported_clusters(clusters: &ResourceSet) -> Vec<Name> {
        let unreported = clusters.iter().filter(|cluster| is_original_dst(cluster));
        unreported.map(|cluster| cluster.name().clone()).collect()
    }

    /// Notes that the health check of rollouts reads the load reports of this server.
    pub fn note_error_rate_check(&self) {
        self.has_error_rate_check.store(true, Ordering::Relaxed);
    }

    /// Whether [such a check](Self::note_error_rate_check) exists.
    #[must_use]
    pub fn has_error_rate_check(&self) -> bool {
        self.has_error_rate_check.load(Ordering::Relaxed)
    }
}

fn is_original_dst(cluster: &Resource) -> bool {
    let body = cluster.body();
    if let Ok(Some(kind)) = protobuf::last(&body, cluster::TYPE, Wire::Varint) {
        return kind.varint() == Some(ORIGINAL_DST);
    }
    let extension = protobuf::repeated(&body, cluster::CLUSTER_TYPE).last();
    let name = extension
        .and_then(|extension| protobuf::repeated(extension, custom_cluster_type::NAME).last());
    name == Some(ORIGINAL_DST_EXTENSION)
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::CLUSTER;
    use portolan_types::envoy::config::cluster::v3::Cluster;
    use portolan_types::envoy::config::cluster::v3::cluster::{
        ClusterDiscoveryType, CustomClusterType, DiscoveryType,
    };
    use prost::Message as _;

    use super::*;

    #[test]
    fn both_spellings_of_an_original_dst_cluster_are_unreported() {
        let built_in = |kind: DiscoveryType| Some(ClusterDiscoveryType::Type(kind.into()));
        let extension = |name: &str| {
            Some(ClusterDiscoveryType::ClusterType(CustomClusterType {
                name: name.to_owned(),
                typed_config: None,
            }))
        };
        let kinds = [
            ("a", built_in(DiscoveryType::OriginalDst)),
            ("b", extension("envoy.cluster.original_dst")),
            ("c", built_in(DiscoveryType::Eds)),
            ("d", extension("envoy.clusters.aggregate")),
            ("e", None),
        ];
        let clusters = kinds.map(|(name, cluster_discovery_type)| {
            let cluster = Cluster {
                cluster_discovery_type,
                ..Cluster::default()
            };
            let resource = Resource::builder(CLUSTER, name, cluster.encode_to_vec());
            resource.build().unwrap()
        });
        let unreported = StatusRegistry::unreported_clusters(&ResourceSet::new(clusters).unwrap());
        assert_eq!(unreported, [Name::from("a"), Name::from("b")]);
    }
}
