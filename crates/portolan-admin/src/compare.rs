//! `POST /api/v1/nodes/{id}/compare`: the difference between the resources that a node was sent and its own dump.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Response};
use portolan_core::well_known::ENDPOINT;
use portolan_core::{Resource, TypeUrl};
use portolan_files::internal::check_values;
use portolan_files::{Printer, Reader};
use portolan_server::internal::Blocking;
use portolan_server::{HeldResource, HoldingState, Holdings, XdsServer};
use serde::Serialize;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::reply::{Json, Problem};
use crate::type_names::type_name;

/// The size of a dump.
const MAX_BYTES: usize = 64 * 1024 * 1024;
/// The values in a dump. Envoy needs more than 20 bytes for one, but other text can have one in two bytes.
const MAX_VALUES: usize = 4_000_000;
/// How long a client can take to send a dump, and the streams of the node to report their resources.
const PATIENCE: Duration = Duration::from_secs(30);
/// The number of dumps in memory.
static RUNNING: Semaphore = Semaphore::const_new(2);

/// Answers `POST /api/v1/nodes/{id}/compare`. The body is the response of Envoy's `/config_dump?include_eds`.
pub(crate) async fn post(
    State((xds, blocking)): State<(XdsServer, Blocking)>,
    Path(id): Path<String>,
    body: Body,
) -> Result<Response, Problem> {
    let place = RUNNING.try_acquire();
    let place = place.map_err(|_| Problem::busy("other dumps are being compared"))?;
    let dump = timeout(PATIENCE, to_bytes(body, MAX_BYTES)).await;
    let dump = dump.map_err(|_| Problem::invalid("the dump did not arrive in time"))?;
    let dump = dump.map_err(|_| Problem::invalid("the dump is incomplete or above 64 MiB"))?;
    let holdings = timeout(PATIENCE, xds.status().holdings(&id)).await;
    let holdings = holdings.map_err(|_| Problem::busy("the streams of the node are busy"))?;
    if holdings.is_empty() {
        return Err(Problem::not_found("this node is not connected"));
    }
    let types: Vec<_> = holdings.into_iter().flat_map(|(_, types)| types).collect();
    let answer = move || {
        // The dump stays in memory even if the client has left.
        let _place = place;
        compare(&types, &dump).map(|comparison| Json(comparison).into_response())
    };
    blocking.run(answer).await
}

#[derive(Serialize)]
struct Comparison {
    /// Number of resources that are equal.
    equal: usize,
    /// Types that the dump does not contain, for example endpoints without `include_eds`.
    missing_types: BTreeSet<String>,
    differences: Vec<Difference>,
}

/// A resource of which the server sent another version than the node has.
#[derive(Serialize)]
struct Difference {
    #[serde(rename = "type")]
    type_name: String,
    name: String,
    sent: Option<Value>,
    has: Option<Value>,
}

/// Resources by type and name.
type Resources = BTreeMap<(TypeUrl, String), Resource>;

fn compare(types: &[Holdings], dump: &[u8]) -> Result<Comparison, Problem> {
    let mut sent = Resources::new();
    let mut has = read(dump)?;
    for (url, held) in types.iter().flat_map(with_type) {
        match held.state {
            HoldingState::Acked => sent.extend(held.resource.iter().map(entry)),
            HoldingState::Missing => {}
            // The node can have any version of a resource that it has not ACKed.
            _ => drop(has.remove(&(url.clone(), held.name.to_string()))),
        }
    }
    let dumped_types: BTreeSet<_> = has.keys().map(|(url, _)| url).collect();
    let (known, missing): (Vec<_>, Vec<_>) =
        sent.keys().partition(|(url, _)| dumped_types.contains(url));
    let requested = |url: &TypeUrl| types.iter().any(|held| held.type_url == *url);
    let others = has
        .keys()
        .filter(|key| requested(&key.0) && !sent.contains_key(key));
    let mut comparison = Comparison {
        equal: 0,
        missing_types: missing
            .iter()
            .map(|(url, _)| type_name(url).into_owned())
            .collect(),
        differences: Vec::new(),
    };
    for key in known.into_iter().chain(others) {
        let sides = [sent.get(key), has.get(key)];
        let [sent_body, dumped_body] = sides.map(|side| side.map(Resource::body));
        if sent_body == dumped_body {
            comparison.equal += 1;
            continue;
        }
        // Only one pair at a time is printed, because its JSON takes many times the memory of its bytes.
        let [sent, has] = sides.map(|side| side.map(shown));
        if sent == has {
            comparison.equal += 1;
            continue;
        }
        comparison.differences.push(Difference {
            type_name: type_name(&key.0).into_owned(),
            name: key.1.clone(),
            sent,
            has,
        });
    }
    Ok(comparison)
}

fn with_type(held: &Holdings) -> impl Iterator<Item = (&TypeUrl, &HeldResource)> {
    let resources = held.resources.iter();
    resources.map(|resource| (&held.type_url, resource))
}

fn read(dump: &[u8]) -> Result<Resources, Problem> {
    let invalid = |error: &dyn ToString| {
        Problem::invalid(format!("the dump is invalid: {}", error.to_string()))
    };
    if !dump.trim_ascii_start().starts_with(b"{") {
        return Err(invalid(&"expected a JSON object"));
    }
    check_values(dump, MAX_VALUES).map_err(|error| invalid(&error))?;
    let reader = Reader::new().without_static_resources();
    let content = reader.read("dump.json", dump);
    let content = content.map_err(|error| invalid(&error))?;
    Ok(content
        .resources()
        .iter()
        .map(|(_, resource)| entry(resource))
        .collect())
}

fn entry(resource: &Resource) -> ((TypeUrl, String), Resource) {
    let key = (resource.type_url().clone(), resource.name().to_string());
    (key, resource.clone())
}

fn shown(resource: &Resource) -> Value {
    let url = resource.type_url();
    let json = Printer::new().json(url.as_str(), &resource.body());
    if *url == ENDPOINT {
        addresses(&json)
    } else {
        json
    }
}

/// Envoy's dump has the current state of endpoints, with other fields than those that it was sent. Their addresses are equal.
fn addresses(assignment: &Value) -> Value {
    let list = |value: &Value, key: &str| value[key].as_array().cloned().unwrap_or_default();
    let localities = list(assignment, "endpoints").into_iter();
    let endpoints = localities.flat_map(|locality| list(&locality, "lb_endpoints"));
    let mut addresses: Vec<_> = endpoints
        .map(|endpoint| endpoint["endpoint"]["address"].clone())
        .collect();
    addresses.sort_by_cached_key(Value::to_string);
    addresses.into()
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::CLUSTER;
    use portolan_resources::{TypedResource as _, build};
    use serde_json::json;

    use super::*;

    #[test]
    fn endpoints_are_compared_by_their_addresses() {
        let addresses = [
            "10.0.0.2:80".parse().unwrap(),
            "10.0.0.1:80".parse().unwrap(),
        ];
        let sent = build::assignment("a", addresses)
            .to_resource()
            .build()
            .unwrap();
        let (key, sent) = entry(&sent);
        let endpoint = |address| {
            json!({
                "health_status": "HEALTHY",
                "endpoint": { "address": { "socket_address": { "address": address, "port_value": 80 } } }
            })
        };
        let dump = json!({ "configs": [{
            "@type": "type.googleapis.com/envoy.admin.v3.EndpointsConfigDump",
            "dynamic_endpoint_configs": [{ "endpoint_config": {
                "@type": "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
                "cluster_name": "a",
                "endpoints": [{ "lb_endpoints": [endpoint("10.0.0.1"), endpoint("10.0.0.2")] }],
                "policy": { "overprovisioning_factor": 140 }
            }}]
        }]});
        let has = read(dump.to_string().as_bytes()).unwrap_or_default();
        assert_eq!(has.get(&key).map(shown), Some(shown(&sent)));
    }

    #[test]
    fn the_static_resources_of_a_dump_are_left_out() {
        let cluster = |name| json!({ "@type": CLUSTER.as_str(), "name": name });
        let dump = json!({ "configs": [{
            "@type": "type.googleapis.com/envoy.admin.v3.BootstrapConfigDump",
            "bootstrap": { "static_resources": { "clusters": [{ "name": "static" }] } }
        }, {
            "@type": "type.googleapis.com/envoy.admin.v3.ClustersConfigDump",
            "static_clusters": [{ "cluster": cluster("static") }],
            "dynamic_active_clusters": [{ "cluster": cluster("dynamic") }]
        }]});
        let has = read(dump.to_string().as_bytes()).unwrap();
        assert_eq!(
            Vec::from_iter(has.into_keys()),
            [(CLUSTER, "dynamic".to_owned())]
        );
    }

    #[test]
    fn a_body_that_is_no_object_or_has_too_many_values_is_invalid() {
        let many = format!(r#"{{"configs":[{}]}}"#, "0,".repeat(MAX_VALUES));
        for (body, reason) in [
            ("[]", "expected a JSON object"),
            ("1", "expected a JSON object"),
            ("", "expected a JSON object"),
            (&many, "more than 4000000 values"),
        ] {
            let problem = read(body.as_bytes()).unwrap_err();
            assert!(problem.text().contains(reason), "{problem:?}");
        }
    }
}
