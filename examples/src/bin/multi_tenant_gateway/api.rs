//! The API of the tenants: `PUT`, `GET` and `DELETE` on `/tenants/NAME` and on `/tenants/NAME/hosts/HOST`.
//!
//! The API does not authenticate tenants, so it only listens on the loopback interface.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use portolan::cache::SnapshotCacheWriter;
use portolan::core::well_known::{CLUSTER, ENDPOINT, SECRET};
use portolan::core::{Lookup, TypeUrl};
use portolan::prelude::*;
use portolan::tracked::{Part, PartStatus, Table, Tables};
use serde_json::{Value, json};

use crate::GROUP;
use crate::database::{Database, LockedTenant};
use crate::host_edit::HostEdit;
use crate::model::{ADDRESSES, CERTIFICATES, HEALTH_CHECKS, HOSTS, Host, Tenant, names};
use crate::replicas::{DEADLINE, Replicas};
use crate::translate::{BACKEND, CERTIFICATE, ENDPOINTS, HOST};

type Reply<T> = Result<T, (StatusCode, String)>;

pub(crate) struct Api {
    publisher: Publisher<Tables, String>,
    snapshots: SnapshotCacheWriter<String>,
    database: Database,
    replicas: Replicas,
}

impl Api {
    pub(crate) fn new(
        plane: &ControlPlane<Tables, String>,
        database: Database,
        replicas: Replicas,
    ) -> Self {
        Self {
            publisher: plane.publisher().clone(),
            snapshots: plane.snapshots().clone(),
            database,
            replicas,
        }
    }

    pub(crate) fn routes(self) -> Router {
        let tenant = get(status).put(put).delete(delete);
        let host = get(host_status).put(put_host).delete(delete_host);
        Router::new()
            .route("/tenants/{name}", tenant)
            .route("/tenants/{name}/hosts/{host}", host)
            .with_state(Arc::new(self))
    }

    async fn lock_existing(&self, name: &str) -> Reply<LockedTenant> {
        check_name(name)?;
        let tenant = self.database.lock(name).await.map_err(failed)?;
        if !tenant.exists().map_err(failed)? {
            return Err((StatusCode::NOT_FOUND, "there is no such tenant".to_owned()));
        }
        Ok(tenant)
    }

    /// Publishes a write before the next poll, without waiting for it.
    fn read_soon(&self) {
        let publisher = self.publisher.clone();
        tokio::spawn(async move { publisher.read_sources().await });
    }

    /// The status of each object that a tenant has in this table. Its part adds a resource of the type `adds` that is named like its key.
    fn statuses<V, T>(
        &self,
        tenant: &str,
        table: Table<V>,
        part: Part<T>,
        adds: Option<&TypeUrl>,
    ) -> BTreeMap<String, Value>
    where
        V: PartialEq + Send + Sync + 'static,
        T: PartialEq + Send + Sync + 'static,
    {
        let model = self.publisher.tables().unwrap_or_default();
        let snapshot = self.snapshots.get(&GROUP.to_owned());
        let snapshot = snapshot.unwrap_or_else(Snapshot::empty);
        let status = |name: String| {
            let key = format!("{tenant}/{name}");
            let status = self.publisher.part_status(part, &key);
            // A part that no host includes does not run, so the library cannot know that a held host still uses its resource.
            let is_published = |url| !matches!(snapshot.lookup(url, &key), Lookup::Absent);
            let is_kept = status.groups == 0 && adds.is_some_and(is_published);
            (name, describe(&status, is_kept))
        };
        names(&model, table, tenant)
            .into_iter()
            .map(status)
            .collect()
    }
}

/// Accepts each document that has the right form, and lists no endpoint of another tenant. Mistakes in its objects appear in their status.
async fn put(
    State(api): State<Arc<Api>>,
    Path(name): Path<String>,
    body: String,
) -> Reply<StatusCode> {
    let tenant: Tenant = serde_json::from_str(&body).map_err(invalid)?;
    check_name(&name)?;
    // A connection to 0.0.0.0 or `::` reaches the loopback address, so it would be a second name for a neighbour's endpoint.
    let mut endpoints = tenant.endpoints().into_iter();
    if let Some(endpoint) = endpoints.find(|endpoint| endpoint.ip().is_unspecified()) {
        return Err(invalid(format!("the endpoint {endpoint} names no host")));
    }
    let taken = api.database.replace_unless_taken(&name, &tenant).await;
    if let Some(endpoint) = taken.map_err(failed)? {
        let reason = format!("the endpoint {endpoint} belongs to another tenant");
        return Err((StatusCode::CONFLICT, reason));
    }
    api.read_soon();
    Ok(StatusCode::ACCEPTED)
}

async fn delete(State(api): State<Arc<Api>>, Path(name): Path<String>) -> Reply<StatusCode> {
    let locked = api.lock_existing(&name).await?;
    locked.replace(None).map_err(failed)?;
    api.read_soon();
    Ok(StatusCode::ACCEPTED)
}

/// Answers with the verdict of all proxies. The backends and the certificate of the host must be in the tenant's document.
async fn put_host(
    State(api): State<Arc<Api>>,
    Path((tenant, name)): Path<(String, String)>,
    body: String,
) -> Reply<(StatusCode, String)> {
    let host = serde_json::from_str(&body).map_err(invalid)?;
    edit_host(api, tenant, name, Some(host)).await
}

async fn delete_host(
    State(api): State<Arc<Api>>,
    Path((tenant, name)): Path<(String, String)>,
) -> Reply<(StatusCode, String)> {
    edit_host(api, tenant, name, None).await
}

async fn edit_host(
    api: Arc<Api>,
    tenant: String,
    name: String,
    host: Option<Host>,
) -> Reply<(StatusCode, String)> {
    let locked = api.lock_existing(&tenant).await?;
    // The task completes an undo even if the client disconnects.
    let task = tokio::spawn(async move {
        let edit = HostEdit {
            tenant: locked,
            name: &name,
            key: format!("{tenant}/{name}"),
            replicas: &api.replicas,
        };
        edit.run(host).await
    });
    task.await.map_err(failed)?.map_err(failed)
}

async fn status(State(api): State<Arc<Api>>, Path(name): Path<String>) -> Reply<String> {
    check_name(&name)?;
    // Without this, the status could describe the document before the last `PUT`.
    api.publisher.read_sources().await.map_err(failed)?;
    let status = json!({
        "hosts": api.statuses(&name, HOSTS, HOST, None),
        "backends": api.statuses(&name, HEALTH_CHECKS, BACKEND, Some(&CLUSTER)),
        "endpoints": api.statuses(&name, ADDRESSES, ENDPOINTS, Some(&ENDPOINT)),
        "certificates": api.statuses(&name, CERTIFICATES, CERTIFICATE, Some(&SECRET)),
    });
    Ok(format!("{status:#}\n"))
}

/// Waits until the last change of a host is live, has failed or is NACKed by a proxy of this replica. A deleted or unknown host is
/// `unused`.
async fn host_status(
    State(api): State<Arc<Api>>,
    Path((name, host)): Path<(String, String)>,
) -> Reply<String> {
    check_name(&name)?;
    api.publisher.read_sources().await.map_err(failed)?;
    let key = format!("{name}/{host}");
    let status = api.publisher.wait_for_part(HOST, &key, DEADLINE).await;
    let status = status.map_err(failed)?;
    let mut verdict = describe(&status, false);
    verdict["state"] = json!(status.state().to_string());
    Ok(format!("{verdict:#}\n"))
}

fn describe(status: &PartStatus, is_kept: bool) -> Value {
    let text = match is_kept {
        true => "withheld: a host that cannot be updated still uses the last published version"
            .to_owned(),
        false => status.to_string(),
    };
    json!({
        "text": text,
        "nodes": status.nodes,
        "acked": status.acked,
        "nacked": status.nacked,
        "failed": status.error.is_some(),
        "withheld": is_kept || status.withheld.is_some(),
    })
}

/// The name of a tenant is also part of keys, domains and file names, so it must be a DNS label.
fn check_name(tenant: &str) -> Reply<()> {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if !(1..=63).contains(&tenant.len()) || !tenant.bytes().all(is_allowed) {
        return Err(invalid(
            "a name has at most 63 of the characters a-z, 0-9 and -",
        ));
    }
    Ok(())
}

fn invalid(error: impl Display) -> (StatusCode, String) {
    (StatusCode::BAD_REQUEST, error.to_string())
}

fn failed(error: impl Display) -> (StatusCode, String) {
    (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}
