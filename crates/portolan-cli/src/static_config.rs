//! `portolan bootstrap --from`: the parts of a static configuration that a control plane cannot serve.

use std::collections::BTreeSet;
use std::error::Error;

use portolan::core::well_known::CLUSTER;
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan::types::prost::Message as _;
use portolan_files::to_json;
use serde_json::Value;

use crate::print::complain;
use crate::proxies::{SERVER, read_bootstrap};

#[derive(Clone, Debug)]
pub(crate) struct StaticConfig(Box<Bootstrap>);

impl StaticConfig {
    /// Reads a bootstrap, and leaves out the resources that can be served.
    pub(crate) fn read(path: &str) -> Result<Self, String> {
        let (content, mut bootstrap) = read_bootstrap(path)?;
        let mut own = bootstrap.static_resources.take().unwrap_or_default();
        let references = content
            .local_references()
            .iter()
            .map(|(_, reference)| reference);
        let servers = references.filter(|reference| reference.target == Some(CLUSTER));
        let mut needed: BTreeSet<_> = servers.filter_map(|server| server.name.clone()).collect();
        let sections = Bootstrap {
            node: None,
            dynamic_resources: None,
            ..bootstrap.clone()
        };
        let sections = to_json(&sections).map_err(|error| error.to_string())?;
        let sections = serde_json::from_str(&sections).map_err(|error| error.to_string())?;
        named_clusters(&sections, false, &mut needed);
        own.listeners.clear();
        own.clusters
            .retain(|cluster| needed.contains(&cluster.name));
        bootstrap.static_resources = Some(own);
        Ok(Self(Box::new(bootstrap)))
    }

    /// The group of the file's node.
    pub(crate) fn group(&self) -> &str {
        self.0.node.as_ref().map_or("", |node| &node.cluster)
    }

    /// Adds the settings of `ours`. They replace those of the file, except for its runtime values.
    pub(crate) fn under(&self, mut ours: Bootstrap) -> Result<Bootstrap, Box<dyn Error>> {
        let mut all = (*self.0).clone();
        if all.dynamic_resources.take().is_some() {
            complain(
                "warning: dynamic_resources of the file is replaced, so Envoy no longer gets what its sources serve",
            );
        }
        for cluster in all
            .static_resources
            .iter()
            .flat_map(|resources| &resources.clusters)
        {
            let name = &cluster.name;
            if name == SERVER {
                return Err(format!("the file needs its cluster {name:?}, and the bootstrap has one of that name; rename it").into());
            }
            complain(format_args!(
                "note: the cluster {name:?} stays static, because Envoy needs it at its start; Envoy ignores a served cluster of this name"
            ));
        }
        if let Some(runtime) = all
            .layered_runtime
            .as_mut()
            .filter(|runtime| !runtime.layers.is_empty())
        {
            // The first layer has our values, and later layers override it.
            let first = ours
                .layered_runtime
                .take()
                .and_then(|runtime| runtime.layers.into_iter().next());
            let first =
                first.filter(|first| runtime.layers.iter().all(|layer| layer.name != first.name));
            runtime.layers.splice(..0, first);
        }
        if let Some((admin, _)) = all.admin.as_mut().zip(ours.admin.as_ref()) {
            admin.address = None;
        }
        all.merge(&*ours.encode_to_vec())?;
        Ok(all)
    }
}

/// Collects the strings in fields such as `cluster_name` and `collector_cluster`, also in those of unknown extensions.
fn named_clusters(value: &Value, is_cluster: bool, names: &mut BTreeSet<String>) {
    match value {
        Value::String(name) if is_cluster => drop(names.insert(name.clone())),
        Value::Array(all) => all
            .iter()
            .for_each(|element| named_clusters(element, is_cluster, names)),
        Value::Object(fields) => {
            for (key, value) in fields {
                named_clusters(value, key.contains("cluster"), names);
            }
        }
        _ => {}
    }
}
