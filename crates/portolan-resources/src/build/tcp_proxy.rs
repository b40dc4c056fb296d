use portolan_types::envoy::config::listener::v3::Filter;
use portolan_types::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use portolan_types::envoy::extensions::filters::network::tcp_proxy::v3::tcp_proxy::weighted_cluster::ClusterWeight;
use portolan_types::envoy::extensions::filters::network::tcp_proxy::v3::tcp_proxy::{
    ClusterSpecifier, WeightedCluster,
};

use super::network_filter;

/// A network filter that proxies each connection to `cluster`. It must be the last one of its [`filter_chain`](super::filter_chain).
/// `name` is the prefix of its statistics.
#[must_use]
pub fn tcp_proxy(name: impl Into<String>, cluster: impl Into<String>) -> Filter {
    filter(name.into(), ClusterSpecifier::Cluster(cluster.into()))
}

/// Like [`tcp_proxy`], but splits the connections between clusters, in proportion to their weights.
///
/// Envoy NACKs an empty list. Unlike in a [`weighted_route`](super::weighted_route), it also NACKs a weight of 0. A change of the
/// weights replaces the filter chain, so Envoy closes its connections after the drain time.
#[must_use]
pub fn weighted_tcp_proxy<S: Into<String>>(
    name: impl Into<String>,
    clusters: impl IntoIterator<Item = (S, u32)>,
) -> Filter {
    let weighted = |(cluster, weight): (S, u32)| ClusterWeight {
        name: cluster.into(),
        weight,
        ..ClusterWeight::default()
    };
    let clusters = WeightedCluster {
        clusters: clusters.into_iter().map(weighted).collect(),
    };
    filter(name.into(), ClusterSpecifier::WeightedClusters(clusters))
}

fn filter(stat_prefix: String, clusters: ClusterSpecifier) -> Filter {
    let proxy = TcpProxy {
        stat_prefix,
        cluster_specifier: Some(clusters),
        ..TcpProxy::default()
    };
    network_filter("envoy.filters.network.tcp_proxy", &proxy)
}

#[cfg(test)]
mod tests {
    use portolan_types::envoy::config::listener::v3::filter::ConfigType;

    use super::*;

    #[test]
    fn a_weighted_proxy_has_each_cluster_with_its_weight() {
        let filter = weighted_tcp_proxy("db", [("v1", 9), ("v2", 1)]);
        let Some(ConfigType::TypedConfig(config)) = filter.config_type else {
            panic!("{filter:?}");
        };
        let proxy: TcpProxy = config.unpack().unwrap();
        let Some(ClusterSpecifier::WeightedClusters(split)) = proxy.cluster_specifier else {
            panic!("{proxy:?}");
        };
        let weights = split
            .clusters
            .iter()
            .map(|cluster| (&*cluster.name, cluster.weight));
        assert_eq!(Vec::from_iter(weights), [("v1", 9), ("v2", 1)]);
    }
}
