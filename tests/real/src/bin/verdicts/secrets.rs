//! Envoy quotes API keys in its errors. None may reach the log, the store or the verdict of the gate.
//!
//! The control plane has no check that denies a snapshot, so that Envoy receives and NACKs these listeners.

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use portolan::consistency::Checks;
use portolan::envoy_gate::{EnvoyGate, Verdict};
use portolan::prelude::*;
use portolan::resources::EnvoyReferences;
use portolan::steering::{DiskStore, Steering};
use portolan::types::envoy::config::listener::v3::Listener;
use portolan::types::envoy::extensions::filters::http::api_key_auth::v3::ApiKeyAuth;
use portolan::types::xds::r#type::v3::TypedStruct;
use portolan_files::from_json;
use portolan_tests::{Bootstrap, Envoy, TestError, ensure, eventually};
use prost::Name as _;
use serde_json::{Value, json};

/// Only reached if a step fails.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Each key starts and ends with one of these, so a part of a key shows too.
const MARKS: [&str; 2] = ["madeUp", "keyEnd"];

/// The start of the NACK.
const LIST: &str = "listener(s) in: ";

pub(crate) async fn run(envoy: &Path, gate: &EnvoyGate) -> Result<(), TestError> {
    let directory = tempfile::tempdir()?;
    let log = Arc::new(File::create(directory.path().join("log"))?);
    tracing_subscriber::fmt().with_writer(log).try_init()?;

    let odd = "madeUp <\"é😀\\\n\u{1}, in: 0123keyEnd".to_owned();
    let long = format!("madeUp{}keyEnd", " keyEnd".repeat(1000));
    let many: Vec<_> = (0..300)
        .map(|number| format!("madeUp{number}keyEnd"))
        .collect();
    let cases = [
        (typed(&[odd.clone(), odd.clone()])?, "Duplicated credential"),
        (typed(&[long.clone(), long])?, "Duplicated credential"),
        (with_a_mistake(&[odd])?, "Unable to parse JSON"),
        (with_a_mistake(&many)?, "Unable to parse JSON"),
    ];
    for (number, (listener, reason)) in cases.into_iter().enumerate() {
        let mut snapshot = Snapshot::builder();
        snapshot.add(&listener)?;
        let Verdict::Rejected(rejection) = gate.validate(&snapshot.build())? else {
            return Err(format!("the gate accepts case {number}").into());
        };
        is_redacted("the verdict", rejection.message(), reason)?;

        let store = directory.path().join(format!("store-{number}"));
        for bootstrap in [Bootstrap::SOTW, Bootstrap::DELTA] {
            let stored = stored_nack(envoy, bootstrap, &store, listener.clone()).await?;
            is_redacted("the store", &stored, LIST)?;
            fs::remove_dir_all(&store)?;
        }
    }
    let log = fs::read_to_string(directory.path().join("log"))?;
    is_redacted("the log", &log, "client NACKed response")
}

/// Serves a valid listener and then this one. Returns the files of the store once the quarantine has written the NACK.
async fn stored_nack(
    envoy: &Path,
    bootstrap: Bootstrap,
    store: &Path,
    listener: Listener,
) -> Result<String, TestError> {
    fs::create_dir(store)?;
    let steering = Steering::builder().with_disk(DiskStore::open(store.join("db"))?);
    let translate =
        |listener: &Listener, _: &String, out: &mut SnapshotBuilder| out.add(listener).map(drop);
    let only_warn = Checks::new(EnvoyReferences::default());
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_checks(only_warn)
        .with_steering(steering.with_quarantine().with_quorum(1))
        .start();
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    let server = tokio::spawn(plane.serve(incoming).until(std::future::pending::<()>()));
    plane.publish(typed(&["another key".to_owned()])?).await?;
    let proxy = Envoy::start(envoy, bootstrap, "proxy", "edge", address).await?;
    eventually("the valid listener", TIMEOUT, || proxy.listener("in")).await?;

    plane.publish(listener).await?;
    let stored = eventually("the NACK in the store", TIMEOUT, || async {
        let files = [store.join("db"), store.join("db-wal")].map(fs::read);
        let bytes = files.into_iter().collect::<Result<Vec<_>, _>>()?.concat();
        let text = String::from_utf8_lossy(&bytes).into_owned();
        ensure(text.contains(LIST), "none")?;
        Ok::<_, TestError>(text)
    })
    .await?;
    server.abort();
    Ok(stored)
}

fn is_redacted(place: &str, text: &str, reason: &str) -> Result<(), TestError> {
    let has_key = MARKS.iter().any(|mark| text.contains(mark));
    ensure(
        text.contains(reason) && text.contains("[redacted]") && !has_key,
        format!("{place} has {:?}", text.replace('\0', "")),
    )
}

fn filter(keys: &[String]) -> Value {
    let credential = |key| json!({ "key": key, "client": "c" });
    let credentials: Vec<_> = keys.iter().map(credential).collect();
    json!({ "credentials": credentials, "key_sources": [{ "header": "x-key" }] })
}

fn typed(keys: &[String]) -> Result<Listener, TestError> {
    let config: ApiKeyAuth = from_json(filter(keys).to_string().as_bytes())?;
    Ok(listener(&config))
}

fn with_a_mistake(keys: &[String]) -> Result<Listener, TestError> {
    let mut value = filter(keys);
    value["forwarding"] = "yes".into();
    let json = json!({ "type_url": ApiKeyAuth::type_url(), "value": value });
    let config: TypedStruct = from_json(json.to_string().as_bytes())?;
    Ok(listener(&config))
}

fn listener<M: prost::Message + prost::Name>(config: &M) -> Listener {
    let manager = build::http_connection_manager("in")
        .with_inline_routes(build::route_configuration("in", []))
        .with_filter("keys", config);
    let chain = build::http_filter_chain(&manager);
    build::listener("in", ([127, 0, 0, 1], 0).into(), [chain])
}
