//! The opaque parts of a request's way that are not among its filters, such as an upstream filter or a local reply.

use std::collections::BTreeSet;

use portolan_core::internal::field_numbers::{aggregate_cluster, cluster};
use portolan_core::internal::protobuf;
use portolan_core::well_known::CLUSTER;
use portolan_core::{Name, Resource, Snapshot};
use portolan_resources::reflect::convert_typed_structs;
use portolan_types::Any;
use portolan_types::envoy::config::cluster::v3::cluster::CustomClusterType;
use prost::Message as _;
use prost::bytes::Bytes;

use super::extension_type;
use super::opaque::{AGGREGATE_CLUSTER, opaque_field, opaque_filters};
use super::sight::Sight;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct OpaqueReader {
    /// Such as `local_reply_config of the connection manager`.
    pub(crate) title: String,
    pub(crate) stage: Stage,
    pub(crate) sight: Sight,
    /// The names of the upstream filters, if the part consists only of these.
    pub(crate) filters: Option<Vec<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Stage {
    /// It sees the request as the HTTP filters do.
    BeforeRouter,
    /// It can also see the route's rewrites, and the headers that the route adds and removes.
    AfterRouter,
}

impl OpaqueReader {
    pub(crate) fn new(title: String, stage: Stage) -> Self {
        Self {
            title,
            stage,
            sight: Sight::Names,
            filters: None,
        }
    }

    /// `owner` is the name of the message for the user.
    pub(crate) fn find(type_url: &str, body: &[u8], owner: &str, stage: Stage) -> Option<Self> {
        let field = opaque_field(type_url, body)?;
        // The usual action of a route is in its field `route`.
        let part = if field == "route" {
            "the action"
        } else {
            field
        };
        let title = format!("{part} of {owner}");
        Some(Self {
            filters: opaque_filters(type_url, body),
            ..Self::new(title, stage)
        })
    }

    pub(crate) fn in_extension(config: &Any, owner: &str) -> Option<Self> {
        Self::find(&config.type_url, &config.value, owner, Stage::AfterRouter)
    }

    /// Those of a cluster, and of the members of an aggregate one.
    pub(crate) fn in_cluster(name: &str, snapshot: &Snapshot) -> Vec<Self> {
        let mut readers = Vec::new();
        let mut seen = BTreeSet::new();
        let mut left = vec![name.to_owned()];
        while let Some(name) = left.pop() {
            if !seen.insert(name.clone()) {
                continue;
            }
            let Some(cluster) = snapshot.lookup(&CLUSTER, &Name::canonical(&name)).present() else {
                // Few clusters have filters, and `plan` names a changed header or rewrite anyway.
                let title = format!("a filter of the external cluster {name}");
                readers.push(Self::new(title, Stage::BeforeRouter));
                continue;
            };
            let body = converted(cluster);
            let owner = format!("cluster {name}");
            readers.extend(Self::find(
                CLUSTER.as_str(),
                &body,
                &owner,
                Stage::AfterRouter,
            ));
            left.extend(members(&body));
        }
        readers
    }
}

pub(crate) fn has_opaque_part(cluster: &Resource) -> bool {
    opaque_field(CLUSTER.as_str(), &converted(cluster)).is_some()
}

fn converted(cluster: &Resource) -> Bytes {
    let body = cluster.body();
    match convert_typed_structs(CLUSTER.as_str(), &body) {
        Some(converted) => converted.body.into(),
        None => body,
    }
}

/// Empty unless the cluster is an aggregate one.
fn members(cluster: &[u8]) -> Vec<String> {
    let encoded = protobuf::repeated(cluster, cluster::CLUSTER_TYPE).last();
    let custom = CustomClusterType::decode(encoded.unwrap_or_default()).unwrap_or_default();
    let config = custom.typed_config.unwrap_or_default();
    let mut names = Vec::new();
    if extension_type(&config) == AGGREGATE_CLUSTER {
        for name in protobuf::repeated(&config.value, aggregate_cluster::CLUSTERS) {
            names.push(String::from_utf8_lossy(name).into_owned());
        }
    }
    names
}
