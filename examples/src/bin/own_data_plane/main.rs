//! A control plane for a data plane of your own: a type of its own, clusters on request, NACKs in JSON, and reconnects as in Istio.
//!
//! ```text
//! cargo run -p portolan-examples --bin own_data_plane                # with a built-in client
//! cargo run -p portolan-examples --bin own_data_plane -- model.txt   # for your client, or for Envoy
//! ```
//!
//! The program follows the file. Each line is `service NAME ADDRESS` or `policy NAME TEXT`. An Envoy sends each request to the service
//! in the header `x-service`. `examples/src/own_data_plane/` has the control plane.

mod demo;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Parser;
use portolan::prelude::*;
use portolan_examples::own_data_plane::{Model, Plane};

#[derive(Parser)]
struct Args {
    /// The file with the model. Without it, a built-in client shows each step.
    file: Option<PathBuf>,
    /// The address to serve xDS on.
    #[arg(long, default_value = "127.0.0.1:18000")]
    xds: String,
    /// The address on which an Envoy listens.
    #[arg(long, default_value = "127.0.0.1:10000")]
    ingress: SocketAddr,
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let args = Args::parse();
    let plane = Plane::start(args.ingress);
    let Some(file) = args.file else {
        return demo::run(plane).await;
    };
    tracing_subscriber::fmt().init();
    let model = read(&file)?;
    plane.update(model.clone()).await?;
    let incoming = Incoming::bind(args.xds.as_str())?;
    println!("serving on {}", incoming.local_addr()?);
    tokio::select! {
        served = plane.control.serve(incoming).until(shutdown_signal()) => Ok(served?),
        followed = follow(&plane, &file, model) => followed,
    }
}

/// Applies each change of the file, and prints the NACKed resources.
async fn follow(plane: &Plane, file: &Path, mut current: Model) -> Result<(), BoxError> {
    let mut rejected = plane.rejected.clone();
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        match read(file) {
            Ok(model) if model == current => {}
            Ok(model) => {
                current.clone_from(&model);
                // A mistake in the file must not stop the server.
                if let Err(error) = plane.update(model).await {
                    eprintln!("{error}; clients keep their policies");
                }
            }
            Err(error) => eprintln!("{error}; clients keep their resources"),
        }
        if rejected.has_changed()? {
            let resources = rejected.borrow_and_update();
            let names: Vec<_> = resources.iter().map(|resource| &resource.name).collect();
            println!("NACKed: {names:?}");
        }
    }
}

fn read(file: &Path) -> Result<Model, String> {
    let path = file.display();
    let text = std::fs::read_to_string(file).map_err(|error| format!("{path}: {error}"))?;
    let mut model = Model::default();
    for (line, number) in text.lines().zip(1..) {
        match line.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["service", name, address] => {
                let address = address
                    .parse()
                    .map_err(|error| format!("{path}:{number}: {error}"))?;
                model.services.insert(name.to_owned(), address);
            }
            ["policy", name, text] => {
                model.policies.insert(name.to_owned(), text.to_owned());
            }
            [""] => {}
            _ => {
                return Err(format!(
                    "{path}:{number}: expected `service NAME ADDRESS` or `policy NAME TEXT`"
                ));
            }
        }
    }
    Ok(model)
}
