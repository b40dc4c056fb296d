//! A gateway with API keys per tenant. ADS, authorization and access logs share one port and one model.
//!
//! ```text
//! cargo run -p portolan-examples --bin authorization_gateway -- examples/api_keys.json
//! ```
//!
//! Start an Envoy with the node cluster `edge`, as in `docs/guide/first-control-plane.md`, and a backend on port 9001:
//!
//! ```text
//! curl -H 'host: shop.example' -H 'x-api-key: change-me' localhost:10000
//! ```
//!
//! For a second replica, start the program again with `--listen`, and add that address to the file's `replicas`.
//!
//! The program prints a line for each request, and applies edits of the file within a second. `docs/guide/services.md`
//! explains the design. To test it with a real Envoy:
//!
//! ```text
//! cargo test -p portolan-examples --bin authorization_gateway -- --include-ignored
//! ```

mod access_log;
mod authorization;
#[cfg(test)]
mod guide_tests;
mod keys;
#[cfg(test)]
mod load_tests;
mod model;
mod server;
#[cfg(test)]
mod tests;
mod translate;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use portolan::prelude::*;
use tokio::time::sleep;

use crate::keys::Keys;
use crate::model::Model;

/// The node cluster of the proxies.
const GROUP: &str = "edge";

const AUTHORIZATION_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Parser)]
struct Args {
    /// A JSON file with the model.
    model: PathBuf,
    /// The address for xDS and the services. The model's `replicas` must include it.
    #[arg(long, default_value = "127.0.0.1:18000")]
    listen: SocketAddr,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let args = Args::parse();
    tracing_subscriber::fmt().init();
    let plane = start(AUTHORIZATION_TIMEOUT);
    let keys = Keys::default();
    tokio::spawn(follow(args.model, plane.clone(), keys.clone()));

    // A replica that cannot load the model never listens, so it gets neither proxies nor authorization calls.
    while plane.snapshots().get(&GROUP.to_owned()).is_none() {
        sleep(Duration::from_millis(100)).await;
    }
    let incoming = Incoming::bind(args.listen)?;
    let signal = shutdown_signal();
    println!("serving on {}", incoming.local_addr()?);
    server::serve(&plane, incoming, keys, access_log::stdout(), signal).await
}

fn start(timeout: Duration) -> ControlPlane<Model, String> {
    let translator = move |model: &Model, _: &String, out: &mut SnapshotBuilder| {
        translate::translate(model, timeout, out)
    };
    let plane = ControlPlane::builder(NodeCluster::default(), translator).start();
    // Without a registered group, `publish` accepts any model until a proxy connects.
    plane.publisher().serve_group(&GROUP.to_owned());
    plane
}

/// Publishes each new version of the file. `Publisher::follow` would bypass the keys.
async fn follow(file: PathBuf, plane: ControlPlane<Model, String>, keys: Keys) {
    let mut previous = None;
    loop {
        let loaded = Model::load(file.clone()).await;
        let loaded = loaded.map_err(|error| error.to_string());
        if previous.as_ref() != Some(&loaded) {
            let result = match loaded.clone() {
                Ok(model) => keys.publish(&plane, model).await,
                Err(error) => Err(error.into()),
            };
            if let Err(error) = result {
                eprintln!("{}: {error}", file.display());
            }
            previous = Some(loaded);
        }
        sleep(Duration::from_secs(1)).await;
    }
}
