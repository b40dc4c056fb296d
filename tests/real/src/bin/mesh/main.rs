//! Checks the translator of the example `sidecar_mesh` with real Envoys.
//!
//! ```text
//! cargo xtask interop
//! ```

mod failures;
mod security;
mod tcp;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use portolan::prelude::*;
use portolan::steering::SteeringBuilder;
use portolan::tracked::{Tables, Tracked};
use portolan_examples::sidecar_mesh::{CERTIFICATES, Certificate, guard, identity, sidecar};
use portolan_tests::Authority;
use portolan_tests::{Runner, Selection, TestError};

/// Only reached if a step fails.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Checks a service mesh with real Envoys: failed parts and their status, mutual TLS, a revocation, a rotation and the end of a workload.
#[derive(Debug, Parser)]
struct Args {
    /// The Envoy to start.
    #[arg(long, value_name = "PATH")]
    envoy: PathBuf,
    #[command(flatten)]
    selection: Selection,
}

fn main() -> ExitCode {
    let args: &Args = Box::leak(Box::new(Args::parse()));
    let mut runner = Runner::new(&args.selection);
    runner.add("a failed or NACKed part stays local", async || {
        failures::stay_local(&args.envoy).await
    });
    runner.add("the status of a part shows its quarantine", async || {
        failures::quarantine(&args.envoy).await
    });
    runner.add("a revocation reaches an open connection", async || {
        security::revocation(&args.envoy).await
    });
    runner.add("a denied TCP caller gets no byte", async || {
        tcp::silent_callers(&args.envoy).await
    });
    runner.add("a rotation of roots loses no request", async || {
        security::rotation(&args.envoy).await
    });
    runner.add("a deleted workload gets no renewed key", async || {
        security::end_of_a_workload(&args.envoy).await
    });
    runner.add("a caller can lose its only service", async || {
        security::last_service(&args.envoy).await
    });
    runner.finish(1)
}

/// Returns a control plane without a model, and its address.
fn serve(
    steering: Option<SteeringBuilder>,
) -> Result<(ControlPlane<Tables, String>, SocketAddr), TestError> {
    let mut builder = ControlPlane::builder(NodeId::default(), Tracked::new(sidecar))
        .with_publish_loop(|publish_loop| publish_loop.with_mass_deletion_guard(guard()));
    if let Some(steering) = steering {
        builder = builder.with_steering(steering);
    }
    let plane = builder.start();
    let incoming = Incoming::bind("127.0.0.1:0")?;
    let address = incoming.local_addr()?;
    tokio::spawn(plane.serve(incoming).until(std::future::pending::<()>()));
    Ok((plane, address))
}

/// Gives a service a new certificate.
fn issue(model: &mut Tables, authority: &Authority, service: &str) {
    let issued = authority.issue(&[&identity(service)]);
    let certificate = Certificate {
        chain: issued.chain().to_owned(),
        key: issued.key().to_owned(),
    };
    model.insert(CERTIFICATES, service, certificate);
}
