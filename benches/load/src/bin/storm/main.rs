//! Measures a control plane while all of its clients connect at once. Run it with `cargo xtask compare storm`.

mod bystander;
mod row;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, ValueEnum};
use portolan::server::Variant;
use portolan_load::{Error, Fleet, Proxy, Server};

use crate::row::{HEADER, Row};

/// Measures a control plane while all of its clients connect at once.
#[derive(Debug, Parser)]
struct Args {
    /// The number of clients. Each needs a file descriptor (`ulimit -n`).
    #[arg(long, default_value_t = 5_000)]
    clients: usize,
    /// The number of clusters. The default results in 3 MB.
    #[arg(long, default_value_t = 10_600)]
    clusters: usize,
    /// Stop a measurement after this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    patience: u64,
    /// Run only these scenarios.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Scenario>,
    /// The program of `benches/peers/go/load`.
    #[arg(long)]
    peer: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Scenario {
    /// New SotW clients request all clusters.
    Sotw,
    /// Delta clients reconnect with their versions. One cluster has changed.
    Delta,
    /// The same clients call themselves Envoy, so the server remembers their streams.
    Envoys,
    /// Two servers restart, one after the other. The SotW clients request all clusters again.
    RollingSotw,
    /// The same with delta clients, which reconnect with their versions.
    RollingDelta,
    /// Each client has its own group, and all groups change continuously.
    Groups,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let args = &Args::parse();
    let program = std::env::current_exe()?.with_file_name("load-server");
    let portolan = Bench {
        args,
        name: "Portolan",
        arguments: Vec::new(),
        program,
    };
    let caches = [
        ("Go `SnapshotCache`", Vec::new()),
        ("Go `LinearCache`", vec!["--linear".to_owned()]),
    ];
    let peers = caches.map(|(name, arguments)| {
        let program = args.peer.clone()?;
        Some(Bench {
            args,
            name,
            program,
            arguments,
        })
    });
    println!("{HEADER}");
    let scenarios = match &args.only[..] {
        [] => Scenario::value_variants(),
        only => only,
    };
    for &scenario in scenarios {
        if !portolan.run(scenario).await? {
            return Err("Portolan did not serve all clients".into());
        }
        // The peer does not drain its streams, and treats Envoy like any client.
        let is_comparable = matches!(
            scenario,
            Scenario::Sotw | Scenario::Delta | Scenario::Groups
        );
        for peer in peers.iter().flatten().filter(|_| is_comparable) {
            peer.run(scenario).await?;
        }
    }
    Ok(())
}

/// The scenarios for one program. Each returns whether all clients were served.
struct Bench<'a> {
    args: &'a Args,
    name: &'static str,
    program: PathBuf,
    arguments: Vec<String>,
}

impl Bench<'_> {
    async fn run(&self, scenario: Scenario) -> Result<bool, Error> {
        let (clients, clusters) = (self.args.clients, self.args.clusters);
        let sotw = Proxy::new(Variant::Sotw);
        match scenario {
            Scenario::Sotw => self.storm("SotW", &sotw, clusters).await,
            Scenario::Delta => self.storm("delta", &self.reconnecting().await?, 1).await,
            Scenario::Envoys => self.envoys().await,
            Scenario::RollingSotw => self.rolling("SotW", &sotw).await,
            Scenario::RollingDelta => self.rolling("delta", &self.reconnecting().await?).await,
            Scenario::Groups => {
                Ok(self.groups(clients.div_ceil(10), 200).await?
                    && self.groups(clients, 20).await?)
            }
        }
    }

    /// Each client must receive this number of resources.
    async fn storm(&self, variant: &str, proxy: &Proxy, resources: usize) -> Result<bool, Error> {
        let clients = self.args.clients;
        let server = self.start(0, 1).await?;
        let row = self.row(&server).await?;
        let fleet = Fleet::start(proxy, &[server.address()], clients, 1);
        let served = async {
            fleet.until(|now| now.served == clients).await;
            match fleet.progress().resources {
                received if received == clients * resources => Ok(()),
                received => Err(format!("{clients} clients received {received} resources").into()),
            }
        };
        row.finish(&format!("{variant} | {}", self.name), &fleet, served)
            .await
    }

    async fn envoys(&self) -> Result<bool, Error> {
        let proxy = self.reconnecting().await?.with_envoy_agent();
        self.storm("delta, Envoys", &proxy, 1).await
    }

    /// Each row describes the server that takes over the clients.
    async fn rolling(&self, variant: &str, proxy: &Proxy) -> Result<bool, Error> {
        let clients = self.args.clients;
        let mut servers = [self.start(0, 1).await?, self.start(0, 1).await?];
        let addresses = servers.each_ref().map(Server::address);
        let fleet = self.connect(proxy, &servers, clients, 1).await?;
        for (old, which) in ["first", "second"].into_iter().enumerate() {
            fleet.reset();
            let row = self.row(&servers[1 - old]).await?;
            let moved = async {
                servers[old].command("drain").await?;
                fleet
                    .until(|now| now.served == clients && now.responses > 0)
                    .await;
                Ok(())
            };
            let title = format!("{variant}, {which} restart | {}", self.name);
            if !row.finish(&title, &fleet, moved).await? {
                return Ok(false);
            }
            servers[old] = self.start(addresses[old].port(), 1).await?;
        }
        Ok(true)
    }

    async fn groups(&self, groups: usize, changes: usize) -> Result<bool, Error> {
        let server = Server::start_with(&self.program, 0, &self.arguments).await?;
        server.command(&format!("load {groups} 10")).await?;
        let (proxy, servers) = (Proxy::new(Variant::Delta), std::slice::from_ref(&server));
        let fleet = self.connect(&proxy, servers, groups, groups).await?;
        fleet.reset();
        let row = self.row(&server).await?;
        let changed = async {
            for revision in 1..=changes {
                server.command(&format!("cluster {revision}")).await?;
                fleet.until(|now| now.resources == revision * groups).await;
            }
            Ok(())
        };
        let title = format!("{groups} groups, {changes} changes | {}", self.name);
        row.finish(&title, &fleet, changed).await
    }

    /// A client with the clusters of an earlier process.
    async fn reconnecting(&self) -> Result<Proxy, Error> {
        let earlier = self.start(0, 0).await?;
        Ok(Proxy::reconnecting(earlier.address(), "g0", self.args.clusters).await?)
    }

    /// Starts a server with one group. One of its clusters has this revision.
    async fn start(&self, port: u16, revision: usize) -> Result<Server, Error> {
        let server = Server::start_with(&self.program, port, &self.arguments).await?;
        server
            .command(&format!("load 1 {}", self.args.clusters))
            .await?;
        server.command(&format!("cluster {revision}")).await?;
        Ok(server)
    }

    /// Connects the clients before a measurement.
    async fn connect(
        &self,
        proxy: &Proxy,
        servers: &[Server],
        clients: usize,
        groups: usize,
    ) -> Result<Fleet, Error> {
        let addresses: Vec<_> = servers.iter().map(Server::address).collect();
        let fleet = Fleet::start(proxy, &addresses, clients, groups);
        let served =
            tokio::time::timeout(self.patience(), fleet.until(|now| now.served == clients));
        served
            .await
            .map_err(|_| format!("only {} clients are served", fleet.progress().served))?;
        Ok(fleet)
    }

    async fn row<'a>(&self, server: &'a Server) -> Result<Row<'a>, Error> {
        Row::start(server, self.patience()).await
    }

    fn patience(&self) -> Duration {
        Duration::from_secs(self.args.patience)
    }
}
