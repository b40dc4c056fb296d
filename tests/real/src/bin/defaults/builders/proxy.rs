//! An Envoy that gets a configuration through ADS. The checks must pass the configuration, and the evaluator must predict each
//! location, path and host.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use portolan::consistency::Checks;
use portolan::consistency::schema::RegexLimit;
use portolan::core::{Snapshot, well_known};
use portolan::prelude::*;
use portolan::types::envoy::config::cluster::v3::Cluster;
use portolan::types::envoy::config::route::v3::{Route, VirtualHost};
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_explain::{Evaluator, HttpRequest};
use portolan_tests::{
    Backend, Bootstrap, Envoy, TestControlPlane, TestError, ensure, eventually, free_address,
};

use crate::TIMEOUT;
use crate::gateway::{echo, send_to_host};

pub(super) struct Setup {
    pub(super) manager: HttpConnectionManager,
    pub(super) host: VirtualHost,
    /// The clusters beside `echo`.
    pub(super) clusters: Vec<Cluster>,
}

impl Setup {
    /// All other requests go to the cluster `echo`.
    pub(super) fn new(routes: impl IntoIterator<Item = Route>) -> Self {
        let routes = routes.into_iter().chain([to_echo("/")]);
        Self {
            manager: HttpConnectionManager {
                // The client reads until the connection ends, which Envoy otherwise delays by a second after its own responses.
                delayed_close_timeout: Some(build::duration(Duration::ZERO)),
                ..build::http_connection_manager("routes")
            },
            host: build::virtual_host("all", ["*"], routes),
            clusters: Vec::new(),
        }
    }

    /// The future is boxed, because it holds several large messages.
    pub(super) fn start(self, envoy: &Path) -> impl Future<Output = Result<Proxy, TestError>> {
        Box::pin(self.serve(envoy))
    }

    async fn serve(mut self, envoy: &Path) -> Result<Proxy, TestError> {
        let backend = echo().await?;
        self.clusters.push(cluster("echo", &backend));
        let plane = TestControlPlane::start("edge").await?;
        let address = free_address().await?;
        let mut snapshot = Snapshot::builder();
        self.fill(address, &mut snapshot)?;
        let snapshot = snapshot.build();
        self.check(&snapshot)?;

        plane.publish(|out| self.fill(address, out))?;
        let bootstrap = Bootstrap {
            regex_limit: Some(100),
            ..Bootstrap::DELTA
        };
        let envoy = Envoy::start(envoy, bootstrap, "edge-1", "edge", plane.address()).await?;
        eventually("the listener", TIMEOUT, || async {
            plane.recorder().all_accepted()?;
            ensure(
                envoy.stat("listener_manager.workers_started").await? == 1,
                envoy.log(),
            )
        })
        .await?;
        Ok(Proxy {
            envoy,
            address,
            evaluator: Evaluator::new(&snapshot),
            _plane: plane,
            _backend: backend,
        })
    }

    fn fill(&self, address: SocketAddr, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
        let chain = build::http_filter_chain(&self.manager);
        out.add(&build::listener("ingress", address, [chain]))?
            .add(&build::route_configuration("routes", [self.host.clone()]))?;
        for cluster in &self.clusters {
            out.add(cluster)?;
        }
        Ok(())
    }

    /// The snapshot has no finding, and each of its clusters is the target of a known reference.
    fn check(&self, snapshot: &Snapshot) -> Result<(), TestError> {
        let checks = Checks::all(RegexLimit::ENVOY_DEFAULT);
        let report = checks.check(snapshot);
        ensure(report.is_clean(), format!("{:?}", report.findings()))?;
        for Cluster { name, .. } in &self.clusters {
            let mut incomplete = snapshot.edit();
            incomplete.remove(&well_known::CLUSTER, name);
            let report = checks.check(&incomplete.build());
            let is_missed = report
                .findings()
                .iter()
                .any(|finding| finding.value() == name);
            ensure(is_missed, format!("no finding without the cluster {name}"))?;
        }
        Ok(())
    }
}

pub(super) struct Proxy {
    pub(super) envoy: Envoy,
    pub(super) address: SocketAddr,
    evaluator: Evaluator,
    _plane: TestControlPlane,
    _backend: Backend,
}

impl Proxy {
    pub(super) async fn get(&self, path: &str, headers: &[&str]) -> Result<Answer, TestError> {
        self.send("GET", "web.example", path, headers).await
    }

    pub(super) async fn send(
        &self,
        method: &str,
        host: &str,
        path: &str,
        headers: &[&str],
    ) -> Result<Answer, TestError> {
        let request = HttpRequest::new(&format!("http://{host}{path}"))?;
        let mut request = request.with_method(method)?.with_port(self.address.port());
        let mut lines = String::new();
        for header in headers {
            request = request.with_header_line(header)?;
            lines += &format!("{header}\n");
        }
        let target = format!("{method} {path}");
        let (status, response) =
            send_to_host(self.address, Ipv4Addr::LOCALHOST, host, &target, &lines).await?;
        let (head, body) = response.split_once("\r\n\r\n").ok_or("no head")?;
        let answer = Answer {
            request: request.to_string(),
            status,
            head: head.to_owned(),
            body: body.to_owned(),
        };

        let predicted = self.evaluator.explain(&request);
        let wrong = || format!("{predicted:?} does not predict {answer:?}");
        ensure(
            predicted.location() == answer.values("location").pop(),
            wrong(),
        )?;
        let is_readable_echo =
            answer.values("x-backend") == ["echo"] && answer.values("content-encoding").is_empty();
        if is_readable_echo {
            answer.forwarded_as(predicted.path().ok_or_else(wrong)?)?;
            answer.backend_got("host", predicted.authority().ok_or_else(wrong)?)?;
        }
        Ok(answer)
    }
}

#[derive(Debug)]
pub(super) struct Answer {
    request: String,
    status: u16,
    head: String,
    pub(super) body: String,
}

impl Answer {
    pub(super) fn values(&self, header: &str) -> Vec<&str> {
        let lines = self.head.lines();
        lines
            .filter_map(|line| line.strip_prefix(header)?.strip_prefix(": "))
            .collect()
    }

    pub(super) fn has_status(&self, status: u16) -> Result<(), TestError> {
        self.expect(self.status == status, &format!("the status {status}"))
    }

    pub(super) fn has_header(&self, name: &str, values: &[&str]) -> Result<(), TestError> {
        self.expect(self.values(name) == values, &format!("{name}: {values:?}"))
    }

    pub(super) fn forwarded_as(&self, path: &str) -> Result<(), TestError> {
        self.expect(self.body.split(' ').next() == Some(path), path)
    }

    pub(super) fn backend_got(&self, name: &str, value: &str) -> Result<(), TestError> {
        let header = format!(r#""{name}": "{value}""#);
        self.expect(self.body.contains(&header), &header)
    }

    pub(super) fn expect(&self, holds: bool, expected: &str) -> Result<(), TestError> {
        let Self {
            request,
            head,
            body,
            ..
        } = self;
        ensure(
            holds,
            format!("{request}: expected {expected} in\n{head}\n{body}"),
        )
    }
}

pub(super) fn to_echo(prefix: &str) -> Route {
    build::prefix_route(prefix, "echo")
}

pub(super) fn cluster(name: &str, backend: &Backend) -> Cluster {
    build::static_cluster(name, [backend.address()])
}
