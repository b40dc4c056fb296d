//! `portolan bootstrap`: prints the configuration with which a client finds the control plane.

use std::error::Error;
use std::net::SocketAddr;
use std::process::ExitCode;

use portolan::resources::build::{self, setters::*};
use portolan_files::{GrpcBootstrap, GrpcServer, to_yaml};
use portolan_replicas::{Replica, bootstrap_cluster, rank};

use crate::print::say;

/// Prints a bootstrap: for Envoy as YAML, with --grpc for a gRPC client as JSON.
///
/// Start Envoy with `envoy -c FILE`. gRPC clients read the file that GRPC_XDS_BOOTSTRAP names.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The host name or address of the control plane.
    #[arg(long, value_name = "HOST", default_value = "127.0.0.1")]
    host: String,
    /// The port of the control plane.
    #[arg(long, default_value_t = 18000)]
    port: u16,
    /// A replica of the control plane; repeat it for each one. The client prefers the replica that owns its --cluster,
    /// and fails over to the others. With --ca, Envoy expects --host in the certificate of each replica.
    #[arg(long, value_name = "HOST:PORT[=WEIGHT]", value_parser = replica, conflicts_with = "port")]
    replica: Vec<Replica>,
    /// The id of the client, unique in the fleet.
    #[arg(long)]
    id: String,
    /// The group of clients that it belongs to. `portolan serve` has a folder for each.
    #[arg(long, default_value = "")]
    cluster: String,
    /// Use TLS, and trust the certificate authorities in this PEM file on the client.
    #[arg(long, value_name = "FILE")]
    ca: Option<String>,
    /// The client's certificate.
    #[arg(long, value_name = "FILE", requires_all = ["ca", "key"])]
    cert: Option<String>,
    /// The private key of the client's certificate.
    #[arg(long, value_name = "FILE", requires = "cert")]
    key: Option<String>,
    /// For a gRPC client instead of Envoy.
    #[arg(long, conflicts_with_all = ["admin", "sotw"])]
    grpc: bool,
    /// Serve Envoy's admin interface on this address. It has no authentication.
    #[arg(long, value_name = "ADDRESS")]
    admin: Option<SocketAddr>,
    /// Use the SotW variant of the protocol instead of delta.
    #[arg(long)]
    sotw: bool,
}

pub(crate) fn run(args: Args) -> ExitCode {
    let bootstrap = match args.grpc {
        true => for_grpc(args),
        false => for_envoy(args),
    };
    match bootstrap {
        Ok(bootstrap) => {
            say(bootstrap.trim_end());
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

fn for_envoy(args: Args) -> Result<String, Box<dyn Error>> {
    let mut server = match args.host.parse() {
        _ if !args.replica.is_empty() => {
            bootstrap_cluster("control_plane", &args.replica, &args.cluster)
        }
        Ok(ip) => build::static_cluster("control_plane", [SocketAddr::new(ip, args.port)]),
        Err(_) => build::strict_dns_cluster("control_plane", &args.host, args.port),
    };
    if let Some(ca) = args.ca {
        let mut tls = build::upstream_tls_from_file(&args.host, ca);
        if let Some((certificate, key)) = args.cert.zip(args.key) {
            tls = tls.with_client_certificate_files(certificate, key);
        }
        server = server.with_tls(&tls);
    }
    let mut bootstrap = build::bootstrap(build::node(args.id, args.cluster), server);
    if args.sotw {
        bootstrap = bootstrap.with_sotw();
    }
    if let Some(address) = args.admin {
        bootstrap = bootstrap.with_admin(address);
    }
    Ok(to_yaml(&bootstrap)?)
}

fn for_grpc(args: Args) -> Result<String, Box<dyn Error>> {
    let server = |replica: &Replica| {
        let mut server = GrpcServer::new(replica.authority());
        if let Some(ca) = &args.ca {
            server = server.with_ca_file(ca);
        }
        match args.cert.as_ref().zip(args.key.as_ref()) {
            Some((certificate, key)) => server.with_client_certificate_files(certificate, key),
            None => server,
        }
    };
    let single = Replica::new(&args.host, args.port);
    let mut ranked = rank(&args.replica, &args.cluster).into_iter();
    let first = server(ranked.next().unwrap_or(&single));
    let bootstrap = GrpcBootstrap::new(build::node(&args.id, &args.cluster), first);
    let bootstrap = ranked
        .map(server)
        .fold(bootstrap, GrpcBootstrap::with_fallback);
    Ok(bootstrap.to_json()?)
}

/// Parses `HOST:PORT` or `HOST:PORT=WEIGHT`.
fn replica(text: &str) -> Result<Replica, &'static str> {
    let (authority, weight) = text.split_once('=').unwrap_or((text, "1"));
    let parts = authority
        .rsplit_once(':')
        .filter(|(host, _)| !host.is_empty());
    let (host, port) = parts.ok_or("expected HOST:PORT")?;
    let port = port.parse().map_err(|_| "the port is not valid")?;
    let weight = weight
        .parse()
        .map_err(|_| "the weight must be 1 to 65535")?;
    Ok(Replica::new(host.trim_matches(['[', ']']), port).with_weight(weight))
}
