//! The warning about a missing extension appears only for configurations that Envoy rejects.

use std::collections::BTreeSet;
use std::path::Path;

use portolan::core::Snapshot;
use portolan::envoy_gate::{EnvoyGate, Verdict};
use portolan_files::internal::missing_extensions;
use portolan_tests::{Envoy, TestError, ensure};
use serde_json::Value;

use crate::configuration::Configuration;

const NEW: &str = "{ type_url: \"type.googleapis.com/example.New\" }";
const BOOTSTRAP: &str =
    "admin: { address: { socket_address: { address: 127.0.0.1, port_value: 0 } } }";

pub(crate) async fn run(
    path: &Path,
    gate: &EnvoyGate,
    configurations: &[(String, Snapshot)],
) -> Result<(), TestError> {
    let envoy = Envoy::start_yaml(path, BOOTSTRAP).await?;
    let dump = envoy.json("/config_dump").await?;
    let extensions = dump["configs"][0]["bootstrap"]["node"]["extensions"].as_array();
    let extensions = extensions.ok_or("the node lists no extensions")?.iter();
    let types = extensions.filter_map(|it| it["type_urls"].as_array());
    let types: BTreeSet<_> = types.flatten().filter_map(Value::as_str).collect();
    let missing = |snapshot: &Snapshot| {
        let resources = snapshot.sets().flat_map(|(_, set)| set.iter());
        let missing = resources.flat_map(|it| missing_extensions(it, &|name| types.contains(name)));
        missing.collect::<Vec<_>>()
    };
    let is_rejected = |snapshot: &Snapshot| {
        let verdict = gate.validate(snapshot);
        verdict.map(|it| matches!(it, Verdict::Rejected(_)))
    };
    for (name, snapshot) in configurations {
        let missing = missing(snapshot);
        let is_right = missing.is_empty() || is_rejected(snapshot)?;
        ensure(is_right, format!("{name}: Envoy accepts {missing:?}"))?;
    }
    let base = Configuration::default().changed_by(include_str!("cases/base.txt"));
    let cases = include_str!("cases/extensions.txt").replace("@NEW", NEW);
    for case in cases.split("\n== ").skip(1) {
        let (name, changes) = case.split_once('\n').ok_or(case)?;
        let snapshot = base.clone().changed_by(changes).snapshot();
        let found = [!missing(&snapshot).is_empty(), is_rejected(&snapshot)?];
        let is_right = found == [name.starts_with("lacks"); 2];
        ensure(
            is_right,
            format!("{name}: reported and rejected: {found:?}"),
        )?;
    }
    Ok(())
}
