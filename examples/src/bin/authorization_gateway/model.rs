//! The model, from which both the routes and the keys come.

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::path::PathBuf;

use portolan::prelude::*;
use serde::Deserialize;

/// It does not implement `Debug`, so that no log can contain the keys.
#[derive(Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Model {
    /// The address on which Envoy accepts requests.
    pub(crate) ingress: SocketAddr,
    /// All replicas of this program.
    pub(crate) replicas: Vec<SocketAddr>,
    /// By ID. Never give a former tenant's ID to another tenant.
    pub(crate) tenants: BTreeMap<String, Tenant>,
}

#[derive(Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Tenant {
    pub(crate) domain: String,
    pub(crate) backend: SocketAddr,
    pub(crate) keys: HashSet<String>,
}

impl Model {
    /// Stands for the query of a database.
    pub(crate) async fn load(file: PathBuf) -> Result<Self, BoxError> {
        let json = tokio::task::spawn_blocking(|| std::fs::read(file)).await??;
        serde_json::from_slice(&json).map_err(|error| {
            // The error's own message can quote a key.
            let cause = if error.is_data() {
                "a missing or unknown field, or an invalid value"
            } else {
                "invalid JSON"
            };
            let (line, column) = (error.line(), error.column());
            format!("invalid model at line {line}, column {column}: {cause}").into()
        })
    }
}
