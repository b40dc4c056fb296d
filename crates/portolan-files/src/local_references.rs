//! References that Envoy resolves on its own machine, so that a served resource of that name has no effect.

use std::collections::BTreeMap;

use portolan_core::TypeUrl;
use prost_reflect::{FieldDescriptor, Kind};

use crate::config_sources::Discovery;
use crate::place::Position;
use crate::tree::Node;

/// The maximum number of different references of one file.
const MAX_REFERENCES: usize = 1_000;

/// A secret without `sds_config`, a `ConfigSource` with a path, or the cluster of a `ConfigSource` with a server of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct LocalReference {
    /// The type of the resource, if the field has a known one.
    pub target: Option<TypeUrl>,
    /// Its name, if it stands beside the `ConfigSource`.
    pub name: Option<String>,
    /// The file that Envoy reads. `None`: the static resources of its bootstrap.
    pub path: Option<String>,
}

/// The first position of each reference.
#[derive(Default)]
pub(crate) struct LocalReferences(pub(crate) BTreeMap<LocalReference, Position>);

impl LocalReferences {
    /// Looks at a field of the object `parent`.
    pub(crate) fn notice(&mut self, field: &FieldDescriptor, parent: &Node<'_>, node: &Node<'_>) {
        let Kind::Message(message) = field.kind() else {
            return;
        };
        let text = |node: &Node<'_>, key| Some(node.field(key)?.node.text()?.to_owned());
        match message.full_name() {
            "envoy.extensions.transport_sockets.tls.v3.SdsSecretConfig" => {
                node.for_each_element(&mut |secret| {
                    if let (name @ Some(_), None) =
                        (text(secret, "name"), secret.field("sds_config"))
                    {
                        let target = Some(portolan_core::well_known::SECRET);
                        self.add(secret.at, target, name, None);
                    }
                });
            }
            Discovery::CONFIG_SOURCE => {
                let source = node.field("path_config_source");
                let path = text(source.map_or(node, |source| &source.node), "path");
                if path.is_some() {
                    let discovery = Discovery::of(field);
                    let name = discovery.and_then(|discovery| text(parent, discovery.name_field?));
                    let target = discovery.map(|discovery| discovery.target.clone());
                    self.add(node.at, target, name, path);
                }
                let server = node.field("api_config_source").map(|entry| &entry.node);
                let mut cluster = |node: &Node<'_>| {
                    let target = Some(portolan_core::well_known::CLUSTER);
                    self.add(node.at, target, node.text().map(str::to_owned), None);
                };
                if let Some(names) = server.and_then(|server| server.field("cluster_names")) {
                    names.node.for_each_element(&mut cluster);
                }
                if let Some(services) = server.and_then(|server| server.field("grpc_services")) {
                    services.node.for_each_element(&mut |service| {
                        let target = service.field("envoy_grpc");
                        let name = target.and_then(|target| target.node.field("cluster_name"));
                        name.into_iter().for_each(|name| cluster(&name.node));
                    });
                }
            }
            _ => {}
        }
    }

    fn add(
        &mut self,
        at: Position,
        target: Option<TypeUrl>,
        name: Option<String>,
        path: Option<String>,
    ) {
        if self.0.len() < MAX_REFERENCES {
            let reference = LocalReference { target, name, path };
            self.0.entry(reference).or_insert(at);
        }
    }
}
