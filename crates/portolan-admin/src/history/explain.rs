//! `GET /api/v1/groups/{name}/explain`: what the Envoys of a group do with a request.

use axum::extract::{Path, State};
use http::Uri;
use portolan_core::well_known::ENDPOINT;
use portolan_explain::{Evaluator, Explanation, HttpRequest, InvalidHttpRequest};
use portolan_steering::ConfigId;
use serde::Serialize;

use super::Histories;
use super::nodes::GroupNodes;
use crate::api::ConfigurationNodes;
use crate::query::Query;
use crate::reply::{Json, Problem};

#[derive(Debug, Serialize)]
pub(super) struct ExplainedRequest {
    configuration: ConfigId,
    /// Why some nodes can do something else.
    caveat: Option<String>,
    nodes: ConfigurationNodes,
    #[serde(flatten)]
    explanation: Explanation,
}

pub(super) async fn get(
    State(histories): State<Histories>,
    Path(name): Path<String>,
    uri: Uri,
) -> Result<Json<ExplainedRequest>, Problem> {
    let nodes = GroupNodes::count(&histories, &name).await;
    let blocking = histories.blocking.clone();
    let read = move || {
        let request = request(&uri).map_err(|error| Problem::invalid(error.to_string()))?;
        let history = histories.of(&name)?;
        let chosen = Query::of(&uri).get("configuration");
        let entry = history.find(chosen.as_deref().unwrap_or("served"))?;
        let is_divided = history
            .entries
            .iter()
            .any(|entry| entry.json.on_canaries || entry.json.overtaken);
        let caveat = match chosen {
            None if is_divided => Some("a rollout gives some nodes another configuration"),
            _ if entry.json.omitted > 0 => Some("the stored configuration lacks some resources"),
            _ => None,
        };
        let mut caveats = caveats_of_nodes(&nodes, entry.json.id);
        caveats.extend(caveat.map(str::to_owned));
        // A configuration has the endpoints of its time, while nodes get the current ones.
        let publications = histories
            .store
            .as_ref()
            .and_then(|store| store.publications(&name));
        let current = publications
            .as_ref()
            .and_then(|all| all.last())
            .map(|newest| newest.snapshot());
        let current = current.unwrap_or_else(|| &history.model().snapshot);
        let mut snapshot = entry.snapshot.edit();
        if let Some(endpoints) = current.set(&ENDPOINT) {
            snapshot
                .put_set(&ENDPOINT, endpoints.clone())
                .expect("a set of a snapshot has its type");
        }
        let mut evaluator = Evaluator::new(&snapshot.build());
        for (name, value) in form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes()) {
            if name == "harmless_filter" {
                evaluator = evaluator.with_harmless_filter(value);
            }
        }
        Ok(Json(ExplainedRequest {
            configuration: entry.json.id,
            caveat: Some(caveats.join("; ")).filter(|text| !text.is_empty()),
            nodes: nodes.of(entry.json.id),
            explanation: evaluator.explain(&request),
        }))
    };
    blocking.run(read).await
}

fn caveats_of_nodes(nodes: &GroupNodes, configuration: ConfigId) -> Vec<String> {
    let mut caveats = Vec::new();
    let ConfigurationNodes {
        assigned, nacking, ..
    } = nodes.of(configuration);
    if nacking > 0 {
        let noun = if assigned == 1 { "node" } else { "nodes" };
        caveats.push(format!(
            "this configuration is NACKed by {nacking} of {assigned} {noun}, which may still handle the request as before"
        ));
    }
    for replica in &nodes.uncounted_replicas {
        caveats.push(format!("replica {replica} did not report its nodes"));
    }
    caveats
}

fn request(uri: &Uri) -> Result<HttpRequest, InvalidHttpRequest> {
    let request = HttpRequest::new(&Query::of(uri).get("url").unwrap_or_default())?;
    let mut pairs = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    pairs.try_fold(request, |request, (name, value)| match &*name {
        "method" => request.with_method(&value),
        "header" => request.with_header_line(&value),
        "connect_to" => request.with_connect_to(&value),
        _ => Ok(request),
    })
}
