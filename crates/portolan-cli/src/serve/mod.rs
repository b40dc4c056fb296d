//! `portolan serve`: a control plane for the resources in a directory.

mod directory;

use std::error::Error;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;

use portolan::core::{Node, NodeHash, Peer, StreamError};
use portolan::prelude::*;
use portolan::server::transport::TlsFiles;
use portolan::translator::SourceState;
use tokio::net::TcpListener;

use self::directory::{DirectoryArgs, Resources};
use crate::print::say;

/// Serves the resources in a directory to Envoy proxies and gRPC clients, and follows changes of its files.
///
/// All nodes receive the resources in the JSON and YAML files of the directory. A folder has further resources for one
/// group of nodes: the nodes whose `cluster` has the name of the folder, see --group-by.
///
/// The files are checked as by `portolan check`. After an invalid change, clients keep the previous resources.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The address to serve xDS on. Port 0 chooses a free port.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:18000")]
    listen: SocketAddr,
    /// Serve a page with the state of each client on this port of the loopback interface. Port 0 chooses a free port.
    #[arg(long, value_name = "PORT")]
    admin: Option<u16>,
    /// Which field of a node names its folder.
    #[arg(long, value_name = "FIELD", value_enum, default_value_t = GroupBy::Cluster)]
    group_by: GroupBy,
    /// Serve TLS with the certificate chain in this PEM file. A renewed file applies without a restart.
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// The private key of the certificate.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Require client certificates of the authorities in this file.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    client_ca: Option<PathBuf>,
    /// Also serve the REST variant of the protocol, and accept HTTP/1.1.
    #[arg(long)]
    rest: bool,
    #[command(flatten)]
    directory: DirectoryArgs,
}

/// The field of a node that names its group.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum GroupBy {
    Cluster,
    Id,
}

impl NodeHash for GroupBy {
    type Key = String;

    fn key(&self, node: &Node, _: &Peer) -> Result<String, StreamError> {
        Ok(match self {
            Self::Cluster => node.cluster(),
            Self::Id => node.id(),
        }
        .to_owned())
    }
}

pub(crate) fn run(args: Args) -> ExitCode {
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .init();
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("error: cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(serve(args)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn serve(args: Args) -> Result<(), Box<dyn Error>> {
    let tls = args.tls_cert.zip(args.tls_key).map(|(cert, key)| {
        let files = TlsFiles::new(cert, key);
        match args.client_ca {
            Some(authorities) => files.with_client_ca(authorities),
            None => files,
        }
        .load()
    });
    let tls = tls.transpose()?;
    let plane = ControlPlane::builder(args.group_by, Resources::translate).start();
    let path = args.directory.path().to_owned();
    let following = directory::follow(args.directory, plane.publisher()).await?;
    let follower = following.follower();
    let first = follower.wait_for(|status| *status.state() != SourceState::Loading);
    if !first.await.has_model() {
        return Err(format!("cannot serve {}", path.display()).into());
    }

    let incoming = Incoming::bind(args.listen)?;
    let address = incoming.local_addr()?;
    say(format_args!("serving xDS on {address}"));

    if let Some(port) = args.admin {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
        let listener = listener.map_err(|error| format!("--admin {port}: {error}"))?;
        say(format_args!(
            "the fleet is at http://{}",
            listener.local_addr()?
        ));
        tokio::spawn(plane.admin().serve(listener));
    }
    let xds = plane.xds();
    let mut routes = xds.routes().add_service(xds.health()).into_axum_router();
    if args.rest {
        routes = routes.merge(portolan_rest::routes(xds));
    }
    let mut serve = plane.serve(incoming).with_routes(routes.into());
    if args.rest {
        serve = serve.with_transport(xds.transport().accept_http1(true));
    }
    if let Some(tls) = tls {
        serve = serve.with_tls(tls);
    }
    Ok(serve.until(shutdown_signal()).await?)
}
