//! `GET /config_dump`: the resources of a node, in the form of Envoy's own admin interface.

use std::fmt::Write as _;
use std::time::Duration;

use axum::extract::State;
use axum::response::IntoResponse;
use http::Uri;
use portolan_core::internal::body_len;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, ROUTE, SCOPED_ROUTE, SECRET,
};
use portolan_core::{Resource, TypeUrl};
use portolan_files::Printer;
use portolan_server::internal::Blocking;
use portolan_server::{HeldResource, HoldingState, Holdings, XdsServer};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::query::Query;
use crate::reply::{self, Problem};

/// How long a busy stream can take to report its resources.
const PATIENCE: Duration = Duration::from_secs(10);
/// The encoded size of all resources from which the dump has none of them.
const MAX_BYTES: usize = 64 * 1024 * 1024;

/// Answers `GET /config_dump?node_id=ID`.
pub(crate) async fn get(
    State((xds, blocking)): State<(XdsServer, Blocking)>,
    uri: Uri,
) -> Result<impl IntoResponse, Problem> {
    let id = Query::of(&uri).get("node_id");
    let id = id.ok_or_else(|| Problem::invalid("the parameter node_id is missing"))?;
    let holdings = timeout(PATIENCE, xds.status().holdings(&id)).await;
    let holdings = holdings.map_err(|_| Problem::busy("the streams of the node are busy"))?;
    if holdings.is_empty() {
        return Err(Problem::not_found("this node is not connected"));
    }
    let types: Vec<_> = holdings.into_iter().flat_map(|(_, types)| types).collect();
    let resources = types.iter().flat_map(|ty| &ty.resources);
    let bodies = resources.filter_map(|held| held.resource.as_ref());
    if bodies.map(body_len).sum::<usize>() > MAX_BYTES {
        return Err(Problem::invalid(
            "the configuration of this node is too large",
        ));
    }
    Ok(reply::json(blocking.run(move || dump(&types)).await))
}

/// The list of a type in a dump.
struct Section {
    type_url: TypeUrl,
    message: &'static str,
    list: &'static str,
    entry: fn(&HeldResource, Value) -> Value,
}

/// In the order of Envoy.
const SECTIONS: [Section; 7] = [
    section(
        CLUSTER,
        "Clusters",
        "dynamic_active_clusters",
        |_, body| json!({ "cluster": body }),
    ),
    section(
        ENDPOINT,
        "Endpoints",
        "dynamic_endpoint_configs",
        |_, body| json!({ "endpoint_config": body }),
    ),
    section(
        LISTENER,
        "Listeners",
        "dynamic_listeners",
        |held, body| json!({ "name": held.name.as_str(), "active_state": { "listener": body } }),
    ),
    section(
        SCOPED_ROUTE,
        "ScopedRoutes",
        "dynamic_scoped_route_configs",
        |held, body| json!({ "name": held.name.as_str(), "scoped_route_configs": [body] }),
    ),
    section(
        ROUTE,
        "Routes",
        "dynamic_route_configs",
        |_, body| json!({ "route_config": body }),
    ),
    section(
        SECRET,
        "Secrets",
        "dynamic_active_secrets",
        |held, body| json!({ "name": held.name.as_str(), "secret": body }),
    ),
    section(
        EXTENSION_CONFIG,
        "Ecds",
        "ecds_filters",
        |_, body| json!({ "ecds_filter": body }),
    ),
];

const fn section(
    type_url: TypeUrl,
    message: &'static str,
    list: &'static str,
    entry: fn(&HeldResource, Value) -> Value,
) -> Section {
    Section {
        type_url,
        message,
        list,
        entry,
    }
}

/// Writes the JSON entry by entry, because the tree of a whole dump takes many times the memory of its text.
fn dump(types: &[Holdings]) -> String {
    let mut text = String::from(r#"{"configs":["#);
    for (at, section) in SECTIONS.iter().enumerate() {
        let comma = if at == 0 { "" } else { "," };
        let message = section.message;
        let _ = write!(
            text,
            r#"{comma}{{"@type":"type.googleapis.com/envoy.admin.v3.{message}ConfigDump""#
        );
        let held = types
            .iter()
            .filter(|held| held.type_url == section.type_url);
        let entries = held.flat_map(|held| &held.resources);
        let mut entries = entries.filter_map(|held| section.describe(held));
        if let Some(first) = entries.next() {
            let _ = write!(text, r#","{}":[{first}"#, section.list);
            for entry in entries {
                let _ = write!(text, ",{entry}");
            }
            text.push(']');
        }
        text.push('}');
    }
    text + "]}"
}

impl Section {
    /// The entry of a resource, or `None` if the node has no resource with the name.
    fn describe(&self, held: &HeldResource) -> Option<Value> {
        let resource = held.resource.as_ref()?;
        let status = status(held.state)?;
        let mut entry = (self.entry)(held, print(resource));
        let version = Value::from(resource.version().as_str());
        match entry.get_mut("active_state") {
            Some(active) => active["version_info"] = version,
            None => entry["version_info"] = version,
        }
        entry["client_status"] = status.into();
        Some(entry)
    }
}

fn print(resource: &Resource) -> Value {
    Printer::new().json(resource.type_url().as_str(), &resource.body())
}

/// The status of a resource in the words of Envoy.
fn status(state: HoldingState) -> Option<&'static str> {
    match state {
        HoldingState::Acked => Some("ACKED"),
        HoldingState::Nacked => Some("NACKED"),
        HoldingState::Sent => Some("REQUESTED"),
        _ => None,
    }
}
