//! Configures gRPC clients and servers without a proxy: a service in two zones, with a canary, mutual TLS and permissions.
//!
//! ```text
//! cargo run -p portolan-examples --bin proxyless_grpc
//! ```
//!
//! The program prints the commands that start three servers and two clients, of which only one may call. Then enter:
//!
//! - a number, to send this percentage of the calls to the canary
//! - `drain PORT` before you stop a server, and `ready PORT` after you have started it again. No call fails while another stable
//!   server is ready.
//! - an empty line, to list the connected nodes

use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use portolan::core::node_hash::from_fn;
use portolan::files::{GrpcBootstrap, GrpcServer};
use portolan::prelude::*;
use portolan_examples::Authority;
use portolan_examples::proxyless_grpc::{
    Identities, PROVIDER, Release, Server, Service, translate,
};
use rcgen::SanType;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

const GREETER: &str = "spiffe://example.org/greeter";
const CART: &str = "spiffe://example.org/cart";
const LIFETIME: Duration = Duration::from_hours(24);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let server = |port, zone, release| Server {
        address: SocketAddr::from(([127, 0, 0, 1], port)),
        zone,
        release,
        is_ready: true,
    };
    let service = Service {
        name: "greeter",
        servers: vec![
            server(9001, "west", Release::Stable),
            server(9002, "east", Release::Stable),
            server(9003, "east", Release::Canary),
        ],
        canary_percent: 0,
        identities: Some(Identities {
            server: GREETER,
            callers: vec![CART],
        }),
    };
    let by_zone = from_fn(|node, _peer| Ok(node.locality().zone().to_owned()));
    let translator =
        |service: &Service, zone: &String, out: &mut SnapshotBuilder| translate(service, zone, out);
    let plane = ControlPlane::builder(by_zone, translator).start();
    plane.publish(service.clone()).await?;

    let incoming = Incoming::bind("127.0.0.1:0")?;
    let bootstraps = tempfile::tempdir()?;
    print_commands(&service, incoming.local_addr()?, bootstraps.path())?;
    let admin = TcpListener::bind("127.0.0.1:0").await?;
    println!("the fleet page is at http://{}", admin.local_addr()?);
    tokio::spawn(plane.admin().serve(admin));

    let serving = plane.serve(incoming).until(shutdown_signal());
    tokio::select! {
        result = serving => Ok(result?),
        Err(error) = follow_input(&plane, service) => Err(error),
    }
}

/// Writes a certificate and a bootstrap for each process, and prints its command.
fn print_commands(
    service: &Service,
    xds: SocketAddr,
    directory: &Path,
) -> Result<(), Box<dyn Error>> {
    let write = |name: String, content: &[u8]| {
        let path = directory.join(name);
        std::fs::write(&path, content).map(|()| path.display().to_string())
    };
    let authority = Authority::new()?;
    let ca = write("ca.crt".to_owned(), authority.certificate().as_ref())?;
    let print = |id: &str, zone: &str, identity: &str, arguments: &str| {
        let issued = authority.issue(SanType::URI(identity.try_into()?), LIFETIME)?;
        let chain = write(format!("{id}.crt"), issued.certificate.as_bytes())?;
        let key = write(format!("{id}.key"), issued.private_key.as_bytes())?;
        let mut node = build::node(id, service.name);
        node.locality.get_or_insert_default().zone = zone.to_owned();
        let bootstrap = GrpcBootstrap::new(node, GrpcServer::new(xds.to_string()))
            .with_certificate_provider(PROVIDER, chain, key, &ca);
        let path = write(format!("{id}.json"), bootstrap.to_json()?.as_bytes())?;
        println!(
            "  XDS_CREDENTIALS=1 GRPC_XDS_BOOTSTRAP={path} python3 tests/real/clients/python/client.py {arguments}"
        );
        Ok::<_, Box<dyn Error>>(())
    };

    println!("after `pip install grpcio`, run each command in a terminal of its own:");
    for Server { address, zone, .. } in &service.servers {
        let id = format!("server-{}", address.port());
        print(&id, zone, GREETER, &format!("--serve {address}"))?;
    }
    let target = format!("xds:///{}", service.name);
    print("cart", "west", CART, &target)?;
    println!("the servers deny the calls of this client:");
    print("other", "west", "spiffe://example.org/other", &target)
}

async fn follow_input(
    plane: &ControlPlane<Service, String>,
    mut service: Service,
) -> Result<(), Box<dyn Error>> {
    // A blocking task would delay the shutdown until the next line.
    let (sender, mut lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        std::io::stdin()
            .lines()
            .try_for_each(|line| sender.blocking_send(line))
    });
    println!(
        "enter the canary's percentage, `drain PORT`, `ready PORT`, or an empty line for the status"
    );
    while let Some(line) = lines.recv().await.transpose()? {
        if line.trim().is_empty() {
            print_status(plane);
            continue;
        }
        match edit(&mut service, line.trim()) {
            Ok(result) => match plane.publish(service.clone()).await {
                Ok(_) => println!("{result}"),
                Err(error) => eprintln!("{error}"),
            },
            Err(mistake) => eprintln!("{mistake}"),
        }
    }
    Ok(())
}

/// Applies a line of input to the model, and describes the result.
fn edit(service: &mut Service, line: &str) -> Result<String, String> {
    if let Some((command @ ("ready" | "drain"), port)) = line.split_once(' ') {
        let mut servers = service.servers.iter_mut();
        let Some(server) = servers.find(|server| port.parse() == Ok(server.address.port())) else {
            return Err(format!("no server has the port {port:?}"));
        };
        server.is_ready = command == "ready";
        let calls = if server.is_ready {
            "calls"
        } else {
            "no new calls"
        };
        return Ok(format!("{} receives {calls}", server.address));
    }
    let Ok(percent @ 0..=100) = line.parse::<u32>() else {
        return Err(format!("{line:?} is not a number from 0 to 100"));
    };
    service.canary_percent = percent;
    Ok(format!("the canary receives {percent} % of the calls"))
}

fn print_status(plane: &ControlPlane<Service, String>) {
    println!("open streams: {}", plane.xds().streams());
    for status in plane.xds().status().nodes() {
        let state = match (status.is_rejecting(), status.is_settled()) {
            (true, _) => "NACKed a resource",
            (false, true) => "up to date",
            (false, false) => "updating",
        };
        println!(
            "  {} in {}: {state}",
            status.id(),
            status.node().locality().zone()
        );
    }
}
