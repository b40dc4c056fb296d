//! The configuration that the proxies have beside a snapshot.

use std::collections::BTreeSet;
use std::fmt;

use portolan_resources::build;
use portolan_types::envoy::config::bootstrap::v3::bootstrap::StaticResources;
use portolan_types::envoy::config::bootstrap::v3::runtime_layer::LayerSpecifier;
use portolan_types::envoy::config::bootstrap::v3::{Bootstrap, ClusterManager};

#[derive(Clone, Default)]
pub(super) struct Proxies {
    pub(super) clusters: BTreeSet<String>,
    /// The parts of their bootstrap that decide about a verdict.
    base: Bootstrap,
}

impl Proxies {
    pub(super) fn take_from(&mut self, bootstrap: &Bootstrap) {
        let own = bootstrap.static_resources.clone().unwrap_or_default();
        self.clusters
            .extend(own.clusters.into_iter().map(|cluster| cluster.name));
        let mut runtime = bootstrap.layered_runtime.clone();
        if let Some(runtime) = &mut runtime {
            let layers = &mut runtime.layers;
            layers.retain(|layer| {
                matches!(layer.layer_specifier, Some(LayerSpecifier::StaticLayer(_)))
            });
        }
        let manager = bootstrap.cluster_manager.as_ref();
        self.base = Bootstrap {
            node: bootstrap.node.clone(),
            layered_runtime: runtime,
            default_regex_engine: bootstrap.default_regex_engine.clone(),
            bootstrap_extensions: bootstrap.bootstrap_extensions.clone(),
            cluster_manager: manager.map(|manager| ClusterManager {
                local_cluster_name: manager.local_cluster_name.clone(),
                ..ClusterManager::default()
            }),
            static_resources: Some(StaticResources {
                secrets: own.secrets,
                ..StaticResources::default()
            }),
            ..Bootstrap::default()
        };
    }

    /// A bootstrap with these resources, and with those of the proxies that have other names.
    pub(super) fn with(&self, mut all: StaticResources) -> Bootstrap {
        let mut bootstrap = self.base.clone();
        let mut clusters = self.clusters.clone();
        for cluster in &all.clusters {
            clusters.remove(&cluster.name);
        }
        let clusters = clusters.into_iter();
        all.clusters
            .extend(clusters.map(|name| build::static_cluster(name, [])));
        let mut secrets = bootstrap
            .static_resources
            .take()
            .unwrap_or_default()
            .secrets;
        secrets.retain(|own| all.secrets.iter().all(|secret| secret.name != own.name));
        all.secrets.extend(secrets);
        bootstrap.static_resources = Some(all);
        let node = bootstrap.node.get_or_insert_default();
        // The command line of a proxy can supply these.
        for field in [&mut node.id, &mut node.cluster] {
            if field.is_empty() {
                "gate".clone_into(field);
            }
        }
        bootstrap
    }
}

/// Leaves out the bootstrap, which can have private keys.
impl fmt::Debug for Proxies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Proxies")
            .field("clusters", &self.clusters)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use portolan_resources::build::all_setters::*;

    use super::*;

    #[test]
    fn the_runtime_and_the_names_of_clusters_are_taken_but_no_files() {
        let tls = build::upstream_tls_from_file("xds.example", "/only/on/proxies");
        let server = build::strict_dns_cluster("xds", "xds.example", 1).with_tls(&tls);
        let mut proxies = Proxies::default();
        proxies.take_from(&build::bootstrap(build::node("", "edge"), server));
        let text = format!("{:?}", proxies.with(StaticResources::default()));
        for part in [
            "re2.max_program_size.error_level",
            r#"name: "xds""#,
            r#"id: "gate""#,
        ] {
            assert!(text.contains(part), "{part}");
        }
        assert!(!text.contains("UpstreamTlsContext"));

        let served = StaticResources {
            clusters: vec![build::eds_cluster("xds")],
            ..StaticResources::default()
        };
        assert_eq!(proxies.with(served.clone()).static_resources, Some(served));
    }
}
