//! The builders for TCP, UDP and the PROXY protocol.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use portolan::build::tcp::ProxyProtocolVersion::{V1, V2};
use portolan::consistency::Checks;
use portolan::consistency::schema::RegexLimit;
use portolan::prelude::*;
use portolan::types::envoy::config::listener::v3::{Filter, FilterChain};
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_tests::{
    Authority, Backend, Bootstrap, Envoy, TestControlPlane, TestError, ensure, eventually,
    free_address,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::time::timeout;

use crate::TIMEOUT;
use crate::gateway::{self, LOCAL};

/// Envoy's own connections come from 127.0.0.1.
const CLIENT: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// Each front listener proxies to a listener of the same Envoy, which responds with the address from the PROXY header.
pub(super) async fn proxy_protocol(envoy: &Path) -> Result<(), TestError> {
    let authority = Authority::default();
    let identity = authority.issue(&["db.example"]);
    let (plain, secure) = (free_address().await?, free_address().await?);
    let raw = TcpListener::bind(LOCAL).await?;
    let raw_address = raw.local_addr()?;
    let proxy = Proxy::start(envoy, &|out| {
        let (chain, key) = (identity.chain().to_owned(), identity.key().to_owned());
        let by_name = http_chain(reporting())
            .with_tls(&build::downstream_tls("own"))
            .with_server_names(["db.example"]);
        out.add(&build::tls_certificate("own", chain, key))?
            .add(&build::trusted_ca("ca", authority.pem()))?
            .add(&build::listener("secure", secure, [by_name]).with_proxy_protocol())?
            .add(
                &build::listener("plain", plain, [http_chain(reporting())]).with_proxy_protocol(),
            )?;

        let tls = build::upstream_tls("db.example", "ca");
        let to = |name: &str, address| build::static_cluster(name, [address]);
        for cluster in [
            to("no-header", plain),
            to("v1", plain).with_proxy_protocol(V1),
            to("v2", plain).with_proxy_protocol(V2),
            to("tls-first", secure)
                .with_tls(&tls)
                .with_proxy_protocol(V1),
            to("tls-last", secure)
                .with_proxy_protocol(V2)
                .with_tls(&tls),
            to("raw-v1", raw_address).with_proxy_protocol(V1),
            to("raw-v2", raw_address).with_proxy_protocol(V2),
        ] {
            out.add(&build::tcp_listener(&cluster.name, LOCAL, &cluster.name))?
                .add(&cluster)?;
        }
        Ok(())
    })
    .await?;

    for name in ["v1", "v2", "tls-first", "tls-last"] {
        let response = proxy.request(name, "", "").await?;
        let names_client = response.contains(&format!("x-client: {CLIENT}\r\n"));
        ensure(names_client, format!("{name}: {response:?}"))?;
    }
    let response = proxy.request("no-header", "", "").await?;
    ensure(response.is_empty(), format!("no header: {response:?}"))?;

    // The client sends nothing, as with a server that speaks first.
    for (name, signature) in [("raw-v1", b"PROXY"), ("raw-v2", b"\r\n\r\n\0")] {
        let _client = proxy.connect(name).await?;
        let (mut upstream, _) = timeout(TIMEOUT, raw.accept()).await??;
        let mut start = [0; 5];
        timeout(TIMEOUT, upstream.read_exact(&mut start)).await??;
        ensure(start == *signature, format!("{name}: {start:?}"))?;
    }
    Ok(())
}

pub(super) async fn rules(envoy: &Path) -> Result<(), TestError> {
    const INSIDE: &str = "192.0.2.7";
    const OUTSIDE: &str = "198.51.100.7";
    const BALANCER: Ipv4Addr = CLIENT;
    let only = |address: Ipv4Addr| {
        let range = build::remote_range(address.into(), 24);
        [("office", build::rbac_policy([range]))]
    };
    let office = || only(Ipv4Addr::new(192, 0, 2, 0));
    let behind = |rules: Filter| {
        let mut chain = http_chain(reporting());
        chain.filters.insert(0, rules);
        chain
    };
    let proxy = Proxy::start(envoy, &|out| {
        let by_header = |policies| behind(build::network_rbac_with_proxy_protocol("l", policies));
        let manager = reporting().with_filter("rbac", &build::rbac(office()));
        let forwarded = build::rbac_policy([build::forwarded_range([192, 0, 2, 0].into(), 24)]);
        let route = build::direct_response("/", 200, "")
            .with_filter_config("rbac", &build::rbac_per_route([("office", forwarded)]));
        let routes = build::route_configuration("r", [build::virtual_host("h", ["*"], [route])]);
        let overridden = reporting()
            .with_filter("rbac", &build::rbac::<&str>([]))
            .with_inline_routes(routes);
        for (name, chain) in [
            ("override", http_chain(overridden)),
            ("tcp", by_header(office())),
            ("balancer", by_header(only(BALANCER))),
            ("network_rbac", behind(build::network_rbac("l", office()))),
            ("no-hops", http_chain(manager.clone())),
            (
                "private",
                http_chain(reporting().with_filter("rbac", &build::rbac(only(BALANCER)))),
            ),
            ("http", http_chain(manager.with_trusted_hops(0))),
        ] {
            out.add(&build::listener(name, LOCAL, [chain]).with_proxy_protocol())?;
        }
        Ok(())
    })
    .await?;

    let forged = format!("x-forwarded-for: {INSIDE}\r\n");
    // `None` as the status is a closed connection.
    for (listener, client, headers, status) in [
        ("tcp", Some(INSIDE), "", Some("200")),
        ("tcp", Some(OUTSIDE), "", None),
        ("tcp", Some(OUTSIDE), forged.as_str(), None),
        ("tcp", None, forged.as_str(), None),
        ("balancer", Some(OUTSIDE), "", None),
        ("network_rbac", Some(INSIDE), "", Some("200")),
        ("network_rbac", Some(OUTSIDE), "", None),
        ("no-hops", Some(INSIDE), "", Some("200")),
        ("no-hops", Some(OUTSIDE), forged.as_str(), Some("403")),
        ("private", Some(OUTSIDE), "", Some("403")),
        ("override", Some(INSIDE), "", Some("200")),
        ("override", Some(OUTSIDE), forged.as_str(), Some("403")),
        ("http", Some(INSIDE), "", Some("200")),
        ("http", Some(OUTSIDE), forged.as_str(), Some("403")),
    ] {
        let header = client.map(|client| format!("PROXY TCP4 {client} 127.0.0.1 40000 80\r\n"));
        let header = header.unwrap_or_default();
        let response = proxy.request(listener, &header, headers).await?;
        ensure(
            response.split(' ').nth(1) == status,
            format!("{listener}, {client:?}, {headers:?}: {response:?}"),
        )?;
    }
    Ok(())
}

pub(super) async fn udp(envoy: &Path) -> Result<(), TestError> {
    let backend = UdpSocket::bind(LOCAL).await?;
    let address = backend.local_addr()?;
    let proxy = Proxy::start(envoy, &|out| {
        out.add(&build::udp_listener("dns", LOCAL, "dns"))?
            .add(&build::eds_cluster("dns").with_max_connections(1))?
            .add(&build::assignment("dns", [address]))?;
        Ok(())
    })
    .await?;
    let listener = proxy.envoy.listener("dns").await?;

    let (client, mut buffer) = (UdpSocket::bind(LOCAL).await?, [0; 16]);
    client.send_to(b"query", listener).await?;
    let (length, session) = timeout(TIMEOUT, backend.recv_from(&mut buffer)).await??;
    ensure(buffer[..length] == *b"query", format!("{buffer:?}"))?;
    backend.send_to(b"reply", session).await?;
    let length = timeout(TIMEOUT, client.recv(&mut buffer)).await??;
    ensure(buffer[..length] == *b"reply", format!("{buffer:?}"))?;

    let further = UdpSocket::bind(LOCAL).await?;
    further.send_to(b"query", listener).await?;
    proxy.counts("cluster.dns.upstream_cx_overflow", 1).await
}

pub(super) async fn full_cluster(envoy: &Path) -> Result<(), TestError> {
    let backend = Backend::start("db").await?;
    let proxy = Proxy::start(envoy, &|out| {
        out.add(&build::tcp_listener("db", LOCAL, "db"))?
            .add(&build::static_cluster("db", [backend.address()]).with_max_connections(1))?;
        Ok(())
    })
    .await?;
    let _first = proxy.connect("db").await?;
    proxy.counts("cluster.db.upstream_cx_active", 1).await?;
    let response = proxy.request("db", "", "").await?;
    ensure(response.is_empty(), response)
}

pub(super) async fn removed_endpoints(envoy: &Path) -> Result<(), TestError> {
    let backend = Backend::start("db").await?;
    let fill = |out: &mut SnapshotBuilder, endpoint: Option<SocketAddr>| {
        for name in ["default", "keeping"] {
            let mut cluster = build::eds_cluster(name).with_health_check(build::tcp_health_check());
            if name == "keeping" {
                cluster.ignore_health_on_host_removal = false;
            }
            out.add(&build::tcp_listener(name, LOCAL, name))?
                .add(&cluster)?
                .add(&build::assignment(name, endpoint))?;
        }
        Ok::<_, ResourceError>(())
    };
    let proxy = Proxy::start(envoy, &|out| fill(out, Some(backend.address()))).await?;
    proxy.plane.publish(|out| fill(out, None))?;
    proxy.counts("cluster.keeping.update_success", 2).await?;
    proxy.counts("cluster.default.membership_total", 0).await?;
    let response = proxy.request("keeping", "", "").await?;
    ensure(response.ends_with("db"), format!("{response:?}"))
}

/// Responds with the address of the client in the header `x-client`.
fn reporting() -> HttpConnectionManager {
    let route = build::direct_response("/", 200, "")
        .with_response_header("x-client", "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%");
    gateway::manager([route])
}

fn http_chain(mut manager: HttpConnectionManager) -> FilterChain {
    // The client reads until the connection ends, which Envoy otherwise delays by a second.
    manager.delayed_close_timeout = Some(build::duration(Duration::ZERO));
    build::http_filter_chain(&manager)
}

/// An Envoy with a configuration in which the checks find nothing.
struct Proxy {
    envoy: Envoy,
    plane: TestControlPlane,
}

impl Proxy {
    async fn start(
        envoy: &Path,
        fill: &dyn Fn(&mut SnapshotBuilder) -> Result<(), ResourceError>,
    ) -> Result<Self, TestError> {
        let mut snapshot = Snapshot::builder();
        fill(&mut snapshot)?;
        let report = Checks::all(RegexLimit::ENVOY_DEFAULT).check(&snapshot.build());
        let has_no_finding = report.is_clean() && report.advisories().is_empty();
        ensure(has_no_finding, format!("{report:?}"))?;

        let plane = TestControlPlane::start("edge").await?;
        plane.publish(fill)?;
        let envoy = Envoy::start(envoy, Bootstrap::DELTA, "edge-1", "edge", plane.address());
        let envoy = Box::pin(envoy).await?;
        let proxy = Self { envoy, plane };
        proxy.counts("listener_manager.workers_started", 1).await?;
        let recorder = proxy.plane.recorder();
        eventually("all ACKs", TIMEOUT, || async { recorder.all_accepted() }).await?;
        Ok(proxy)
    }

    /// Waits until a statistic has this value.
    async fn counts(&self, name: &str, expected: u64) -> Result<(), TestError> {
        eventually(name, TIMEOUT, || async {
            let value = self.envoy.stat(name).await?;
            ensure(value == expected, format!("{value}\n{}", self.envoy.log()))
        })
        .await?;
        Ok(())
    }

    async fn connect(&self, listener: &str) -> Result<TcpStream, TestError> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((CLIENT, 0).into())?;
        Ok(socket.connect(self.envoy.listener(listener).await?).await?)
    }

    /// Sends an HTTP request behind `prefix`. The response is empty if Envoy closes or resets the connection instead.
    async fn request(
        &self,
        listener: &str,
        prefix: &str,
        headers: &str,
    ) -> Result<String, TestError> {
        let mut stream = self.connect(listener).await?;
        let request =
            format!("{prefix}GET / HTTP/1.1\r\nhost: web\r\nconnection: close\r\n{headers}\r\n");
        let mut response = Vec::new();
        let exchange = async {
            stream.write_all(request.as_bytes()).await?;
            stream.read_to_end(&mut response).await
        };
        if let Err(error) = timeout(TIMEOUT, exchange).await?
            && ![ErrorKind::ConnectionReset, ErrorKind::BrokenPipe].contains(&error.kind())
        {
            return Err(error.into());
        }
        Ok(String::from_utf8(response)?)
    }
}
