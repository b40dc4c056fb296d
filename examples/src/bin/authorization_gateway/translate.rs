//! Builds a listener that authorizes and logs each request, and a virtual host for each tenant.

use std::time::Duration;

use portolan::files::{FieldsExt, json};
use portolan::prelude::*;

use crate::model::Model;

const SERVICES: &str = "control-plane/services";

/// The namespace of the route metadata that names a route's tenant.
pub(crate) const METADATA: &str = "example.gateway";

pub(crate) fn translate(
    model: &Model,
    _: &String,
    out: &mut SnapshotBuilder,
) -> Result<(), BoxError> {
    if model.replicas.is_empty() {
        return Err("the model lists no replicas, so no request could be authorized".into());
    }
    // The health check takes a stopping replica out, however few replicas remain.
    let health = build::grpc_health_check().with_interval(Duration::from_millis(500));
    let services = build::static_cluster(SERVICES, model.replicas.iter().copied())
        .with_http2()
        .with_health_check(health)
        .with_yaml("common_lb_config: { healthy_panic_threshold: { value: 0 } }")?;
    out.add(&services)?;

    let authz = build::ext_authz(SERVICES, Duration::from_secs(1)).with_fields(json!({
        "route_metadata_context_namespaces": [METADATA],
        // The default is 403, which looks like a wrong key.
        "status_on_error": { "code": "ServiceUnavailable" },
    }))?;
    let manager = build::http_connection_manager("routes")
        .with_filter("authz", &authz)
        .with_access_log(&build::grpc_access_log("ingress", SERVICES));
    let chain = build::http_filter_chain(&manager);
    out.add(&build::listener("ingress", model.ingress, [chain]))?;

    let mut hosts = Vec::new();
    for (id, tenant) in &model.tenants {
        let cluster = format!("tenant/{id}");
        out.add(&build::static_cluster(&cluster, [tenant.backend]))?;
        let route = build::prefix_route("/", &cluster).with_fields(json!({
            "metadata": { "filter_metadata": { METADATA: { "tenant": id } } },
        }))?;
        hosts.push(build::virtual_host(id, [&tenant.domain], [route]));
    }
    out.add(&build::route_configuration("routes", hosts))?;
    Ok(())
}
