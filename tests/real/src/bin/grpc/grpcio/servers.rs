//! xDS-enabled servers with the resources of the example `proxyless_grpc`: mutual TLS, RBAC, and a deployment.

use std::net::SocketAddr;

use portolan::consistency::Checks;
use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan_examples::proxyless_grpc::{
    Identities, PROVIDER, Release, Server, Service, translate,
};
use portolan_files::GrpcBootstrap;
use portolan_tests::{Authority, Runner, TestError, ensure, eventually, free_address};
use tokio::net::TcpStream;
use tokio::process::Child;
use tonic::client::Grpc;
use tonic::transport::Endpoint;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

use crate::client::{Client, Program, TIMEOUT};
use crate::{GROUP, TARGET};

/// The name that the clients of the harness expect.
const SERVER: &str = "localhost";
const CALLER: &str = "spiffe://example.org/cart";
const ZONE: &str = "west";

/// The guard applies its percentage from ten resources on.
const OLD_SERVERS: usize = 12;

pub(super) fn add(runner: &mut Runner, program: &Program) {
    let name = |title| format!("{}, servers: {title}", program.name);
    let own = program.clone();
    runner.add(name("mutual TLS and RBAC"), async move || {
        Box::pin(access(&own)).await
    });
    let own = program.clone();
    runner.add(name("a deployment replaces all"), async move || {
        Box::pin(deployment(&own)).await
    });
}

async fn access(program: &Program) -> Result<(), TestError> {
    let mesh = Mesh::start(program)?;
    let server = ready_server().await?;
    let address = server.address;
    let mut service = service(vec![server]);
    mesh.publish(&service).await?;
    let _process = mesh.serve(&service.servers).await?;

    let mut caller = mesh.client()?;
    caller.is_answered_by(&address.to_string()).await?;

    let permitted = mesh.authority.issue(&[CALLER]);
    let other = mesh.authority.issue(&["spiffe://example.org/other"]);
    let foreign = Authority::default().issue(&[CALLER]);
    let with = |identity| mesh.authority.endpoint(address, identity);
    let plain = Endpoint::from_shared(format!("http://{address}"))?;
    for (case, endpoint, expected) in [
        ("permitted", with(Some(&permitted)), Outcome::Answered),
        ("another name", with(Some(&other)), Outcome::Denied),
        ("another authority", with(Some(&foreign)), Outcome::Closed),
        ("no certificate", with(None), Outcome::Closed),
        ("plain text", plain, Outcome::Closed),
    ] {
        let outcome = call(endpoint).await?;
        ensure(outcome == expected, format!("{case}: {outcome:?}"))?;
    }

    service.identities = Some(Identities {
        server: SERVER,
        callers: Vec::new(),
    });
    mesh.publish(&service).await?;
    caller.fails_with("PERMISSION_DENIED").await
}

#[derive(Debug, PartialEq)]
enum Outcome {
    Answered,
    /// By RBAC.
    Denied,
    /// In the handshake, or right after it.
    Closed,
}

async fn call(endpoint: Endpoint) -> Result<Outcome, TestError> {
    let mut client = Grpc::new(endpoint.timeout(TIMEOUT).connect_lazy());
    client.ready().await?;
    let method = "/portolan.test.Backend/Name".parse()?;
    let codec = ProstCodec::<(), String>::default();
    Ok(match client.unary(Request::new(()), method, codec).await {
        Ok(_) => Outcome::Answered,
        Err(status) if status.code() == Code::PermissionDenied => Outcome::Denied,
        Err(_) => Outcome::Closed,
    })
}

async fn deployment(program: &Program) -> Result<(), TestError> {
    let mesh = Mesh::start(program)?;
    let mut old = Vec::new();
    for _ in 0..OLD_SERVERS {
        old.push(ready_server().await?);
    }
    let mut service = service(old);
    mesh.publish(&service).await?;
    let mut old_process = mesh.serve(&service.servers).await?;
    let mut client = mesh.client()?;
    let first = service.servers[0].address.to_string();
    client.is_answered_by(&first).await?;

    let (first_new, second_new) = (OLD_SERVERS, OLD_SERVERS + 1);
    let start_new = async {
        for _ in [first_new, second_new] {
            let mut server = ready_server().await?;
            server.is_ready = false;
            service.servers.push(server);
        }
        mesh.publish(&service).await?;
        let process = mesh.serve(&service.servers[first_new..]).await?;
        service.servers[first_new].is_ready = true;
        mesh.publish(&service).await?;
        Ok::<_, TestError>(process)
    };
    let _new_process = client.run_during(start_new).await?;
    let answer = service.servers[first_new].address.to_string();
    client.is_answered_by(&answer).await?;

    // A client ACKs a change before it applies it. The answers of a server that the same change adds show that it has.
    for (position, server) in service.servers.iter_mut().enumerate() {
        server.is_ready = position >= first_new;
    }
    client.run_during(mesh.publish(&service)).await?;
    let answer = service.servers[second_new].address.to_string();
    for _ in 0..20 {
        client.is_answered_by(&answer).await?;
    }

    let stop_old = async {
        // This closes the standard input, on which the servers finish their calls and end.
        old_process.wait().await?;
        service.servers.drain(..first_new);
        mesh.publish(&service).await
    };
    client.run_during(stop_old).await?;
    client.end_without_failures().await
}

fn service(servers: Vec<Server>) -> Service {
    Service {
        name: TARGET,
        servers,
        canary_percent: 0,
        identities: Some(Identities {
            server: SERVER,
            callers: vec![CALLER],
        }),
    }
}

async fn ready_server() -> Result<Server, TestError> {
    Ok(Server {
        address: free_address().await?,
        zone: ZONE,
        release: Release::Stable,
        is_ready: true,
    })
}

/// A control plane with the guard and all checks, and the authority of its clients and servers.
struct Mesh {
    plane: ControlPlane<Service, String>,
    address: SocketAddr,
    authority: Authority,
    /// With xDS credentials.
    program: Program,
}

impl Mesh {
    fn start(program: &Program) -> Result<Self, TestError> {
        let translator = |service: &Service, _: &String, out: &mut SnapshotBuilder| {
            translate(service, ZONE, out)
        };
        let plane = ControlPlane::builder(NodeCluster::default(), translator)
            .with_all_checks(RegexLimit::ENVOY_DEFAULT)
            .start();
        let incoming = Incoming::bind("127.0.0.1:0")?;
        let address = incoming.local_addr()?;
        tokio::spawn(plane.serve(incoming).until(std::future::pending::<()>()));
        Ok(Self {
            plane,
            address,
            authority: Authority::default(),
            program: program.with_variable("XDS_CREDENTIALS=1"),
        })
    }

    /// It is an error if the checks have a finding, or if the guard denies the change.
    async fn publish(&self, service: &Service) -> Result<(), TestError> {
        let mut snapshot = Snapshot::builder();
        translate(service, ZONE, &mut snapshot)?;
        let report = Checks::all(RegexLimit::ENVOY_DEFAULT).check(&snapshot.build());
        let has_no_finding = report.is_clean() && report.advisories().is_empty();
        ensure(has_no_finding, format!("{report:?}"))?;
        self.plane.publish(service.clone()).await?;
        Ok(())
    }

    /// Starts one process for these servers, and waits until each listens.
    async fn serve(&self, servers: &[Server]) -> Result<Child, TestError> {
        let addresses = servers.iter().map(|server| server.address.to_string());
        let addresses: Vec<_> = addresses.collect();
        let mut arguments = vec!["--serve"];
        arguments.extend(addresses.iter().map(String::as_str));
        let bootstrap = self.bootstrap(&addresses[0], SERVER);
        let process = self.program.spawn(&arguments, &bootstrap)?;
        for server in servers {
            eventually("an open port", TIMEOUT, || {
                TcpStream::connect(server.address)
            })
            .await?;
        }
        Ok(process)
    }

    fn client(&self) -> Result<Client, TestError> {
        Client::start(&self.program, &self.bootstrap("client", CALLER))
    }

    fn bootstrap(&self, node: &str, identity: &str) -> GrpcBootstrap {
        let [certificate, key] = self.authority.issue_files(identity);
        GrpcBootstrap::new(build::node(node, GROUP), self.program.server(self.address))
            .with_certificate_provider(PROVIDER, certificate, key, self.authority.file())
    }
}
