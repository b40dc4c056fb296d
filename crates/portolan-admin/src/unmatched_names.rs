//! The names on which a node and its publication disagree. Such a node has ACKed everything, and may still serve nothing.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::internal::GRPC_SERVER_PREFIX;
use portolan_core::internal::text::abbreviate;
use portolan_core::well_known::{CLUSTER, LISTENER};
use portolan_core::{Name, Resource, TypeUrl};
use portolan_server::internal::StreamInspection;
use portolan_server::{Holdings, NodeStatus};

use crate::api::{NameListJson, UnmatchedNamesJson};
use crate::type_names::type_name;

/// The number of names in a list.
const MAX_NAMES: usize = 5;
/// The number of characters of a name.
const MAX_NAME_LEN: usize = 256;

const MISSING: &str = "Publish these resources, or correct the names in the resource or bootstrap that refers to them. If you have just deleted them, a draining listener still requests them, which is harmless.";
const MISSING_LISTENER: &str =
    "The target of a gRPC client must be the exact name of a listener, including any port.";
const MISSING_SERVER_LISTENER: &str = "A gRPC server accepts no calls without its listener. Publish one with exactly this name in the server's group, also before the server is ready. This is harmless for a server that shuts down.";
const OTHER_LISTENER: &str = "The node may need one of these instead.";
const NO_LDS: &str = "Envoy requests listeners only if its bootstrap has lds_config, and only after its clusters have warmed.";
const NO_CDS: &str = "Envoy requests clusters only if its bootstrap has cds_config.";

impl UnmatchedNamesJson {
    /// `missing` has the names that the node requests in vain, and `unrequested` the published ones that it may need and lacks.
    pub(crate) fn of(node: &NodeStatus, streams: &[StreamInspection]) -> Self {
        let mut unmatched = Self::default();
        let mut missing = BTreeMap::<&TypeUrl, BTreeSet<&Name>>::new();
        for held in holdings(streams) {
            for name in &held.unpublished {
                missing.entry(&held.type_url).or_default().insert(name);
            }
        }
        for (type_url, names) in &missing {
            let is_for_servers = names
                .iter()
                .all(|name| name.starts_with(GRPC_SERVER_PREFIX));
            let hint = if **type_url == LISTENER && is_for_servers {
                MISSING_SERVER_LISTENER
            } else if **type_url == LISTENER {
                MISSING_LISTENER
            } else {
                MISSING
            };
            unmatched.missing.extend(list(type_url, names, hint));
        }

        // A gRPC client needs only its own listeners and clusters. The others matter only if it has requested a wrong name.
        let is_grpc = node.node().user_agent_name().starts_with("gRPC");
        let mut add_unrequested = |type_url: TypeUrl, hint: &str| {
            let names = unrequested(streams, &type_url);
            unmatched.unrequested.extend(list(&type_url, &names, hint));
        };
        if missing.contains_key(&LISTENER) {
            add_unrequested(LISTENER, OTHER_LISTENER);
        }
        for (type_url, hint) in [(CLUSTER, NO_CDS), (LISTENER, NO_LDS)] {
            if !is_grpc && !has_requested(node, &type_url) {
                add_unrequested(type_url, hint);
            }
        }
        unmatched
    }
}

fn holdings(streams: &[StreamInspection]) -> impl Iterator<Item = &Holdings> {
    streams.iter().flat_map(|stream| &stream.holdings)
}

/// Without ADS, each type has a stream of its own.
fn has_requested(node: &NodeStatus, type_url: &TypeUrl) -> bool {
    let mut types = node.streams().iter().flat_map(|stream| stream.types());
    types.any(|status| status.type_url() == type_url)
}

/// The published names that no stream has, without the resources on request.
fn unrequested<'a>(streams: &'a [StreamInspection], type_url: &TypeUrl) -> BTreeSet<&'a Name> {
    let mut snapshots = streams
        .iter()
        .filter_map(|stream| stream.published.as_ref());
    let Some(published) = snapshots.find_map(|snapshot| snapshot.set(type_url)) else {
        return BTreeSet::new();
    };
    let always_sent = published.iter().filter(|resource| !resource.on_demand());
    let mut names: BTreeSet<&Name> = always_sent.map(Resource::name).collect();
    for held in holdings(streams).filter(|held| held.type_url == *type_url) {
        for resource in &held.resources {
            names.remove(&resource.name);
        }
    }
    names
}

fn list(type_url: &TypeUrl, names: &BTreeSet<&Name>, hint: &str) -> Option<NameListJson> {
    if names.is_empty() {
        return None;
    }
    let first = names.iter().take(MAX_NAMES);
    Some(NameListJson {
        type_name: type_name(type_url).into_owned(),
        names: first
            .map(|name| abbreviate(name, MAX_NAME_LEN).into_owned())
            .collect(),
        count: names.len(),
        hint: hint.to_owned(),
    })
}
