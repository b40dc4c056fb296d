//! The API of the tenants: `PUT`, `GET` and `DELETE` on `/tenants/NAME`, and `GET` on `/tenants/NAME/hosts/HOST`. A directory
//! stands for your database.
//!
//! The API does not authenticate tenants, so it only listens on the loopback interface.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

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
use tokio::sync::Mutex;
use tokio::task::block_in_place;

use crate::GROUP;
use crate::model::{ADDRESSES, CERTIFICATES, HEALTH_CHECKS, HOSTS, Tenant, names};
use crate::translate::{BACKEND, CERTIFICATE, ENDPOINTS, HOST};

/// The longest wait for the verdict on a host.
const DEADLINE: Duration = Duration::from_secs(10);

type Reply<T> = Result<T, (StatusCode, String)>;

pub(crate) struct Api {
    publisher: Publisher<Tables, String>,
    snapshots: SnapshotCacheWriter<String>,
    /// The lock gives the files and the model the same order of changes.
    directory: Mutex<PathBuf>,
}

impl Api {
    /// Publishes the stored tenants in one edit, because the first model must be complete.
    pub(crate) fn open(
        plane: &ControlPlane<Tables, String>,
        directory: PathBuf,
    ) -> Result<Self, BoxError> {
        fs::create_dir_all(&directory)?;
        let mut stored = Tables::new();
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            let file = path.file_name().and_then(|name| name.to_str());
            if let Some(name) = file.and_then(|name| name.strip_suffix(".json")) {
                let tenant = serde_json::from_slice::<Tenant>(&fs::read(&path)?);
                let tenant = tenant.map_err(|error| format!("{}: {error}", path.display()))?;
                tenant.write(name, &mut stored);
            }
        }
        let publisher = plane.publisher().clone();
        publisher.queue_edit(Change::config(), |model| *model = stored)?;
        Ok(Self {
            publisher,
            snapshots: plane.snapshots().clone(),
            directory: Mutex::new(directory),
        })
    }

    pub(crate) fn routes(self) -> Router {
        let tenant = get(status).put(put).delete(delete);
        Router::new()
            .route("/tenants/{name}", tenant)
            .route("/tenants/{name}/hosts/{host}", get(verdict))
            .with_state(Arc::new(self))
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

/// Accepts each document that has the right form. Mistakes in its objects appear in their status.
async fn put(
    State(api): State<Arc<Api>>,
    Path(name): Path<String>,
    body: String,
) -> Reply<StatusCode> {
    let tenant: Tenant = serde_json::from_str(&body).map_err(invalid)?;
    let directory = api.directory.lock().await;
    let (file, next) = (directory.join(file_name(&name)?), directory.join("next"));
    block_in_place(|| fs::write(&next, body).and_then(|()| fs::rename(next, file)))
        .map_err(failed)?;
    let edit = |model: &mut Tables| tenant.write(&name, model);
    api.publisher
        .queue_edit(Change::config(), edit)
        .map_err(failed)?;
    Ok(StatusCode::ACCEPTED)
}

async fn delete(State(api): State<Arc<Api>>, Path(name): Path<String>) -> Reply<StatusCode> {
    let directory = api.directory.lock().await;
    let file = directory.join(file_name(&name)?);
    if !file.exists() {
        return Err((StatusCode::NOT_FOUND, "there is no such tenant".to_owned()));
    }
    block_in_place(|| fs::remove_file(file)).map_err(failed)?;
    // If this tenant has most of the clusters, the guard would take the model for incomplete, and deny it for all tenants.
    let change = Change::config().allow_mass_deletion();
    let edit = |model: &mut Tables| Tenant::default().write(&name, model);
    api.publisher.queue_edit(change, edit).map_err(failed)?;
    Ok(StatusCode::ACCEPTED)
}

async fn status(State(api): State<Arc<Api>>, Path(name): Path<String>) -> Reply<String> {
    file_name(&name)?;
    // Without this, the status could describe the document before the last `PUT`.
    api.publisher.flush().await.map_err(failed)?;
    let status = json!({
        "hosts": api.statuses(&name, HOSTS, HOST, None),
        "backends": api.statuses(&name, HEALTH_CHECKS, BACKEND, Some(&CLUSTER)),
        "endpoints": api.statuses(&name, ADDRESSES, ENDPOINTS, Some(&ENDPOINT)),
        "certificates": api.statuses(&name, CERTIFICATES, CERTIFICATE, Some(&SECRET)),
    });
    Ok(format!("{status:#}\n"))
}

/// Waits until the last change of a host is live, has failed or is NACKed. A deleted or unknown host is `unused`.
async fn verdict(
    State(api): State<Arc<Api>>,
    Path((name, host)): Path<(String, String)>,
) -> Reply<String> {
    file_name(&name)?;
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

/// The name of a tenant is also part of keys and domains, so it must be a DNS label.
fn file_name(tenant: &str) -> Reply<String> {
    let is_allowed = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if tenant.len() > 63 || !tenant.bytes().all(is_allowed) {
        return Err(invalid(
            "a name has at most 63 of the characters a-z, 0-9 and -",
        ));
    }
    Ok(format!("{tenant}.json"))
}

fn invalid(error: impl Display) -> (StatusCode, String) {
    (StatusCode::BAD_REQUEST, error.to_string())
}

fn failed(error: impl Display) -> (StatusCode, String) {
    (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}
