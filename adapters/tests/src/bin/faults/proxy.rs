//! An Envoy under load.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use portolan_adapter_tests::{Envoy, TestError, eventually, get};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, timeout};

const PATHS: [&str; 2] = ["/web", "/api"];
const PATIENCE: Duration = Duration::from_secs(120);

pub(crate) struct Proxy {
    pub(crate) name: String,
    pub(crate) tally: watch::Receiver<Tally>,
    envoy: Envoy,
}

#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) requests: usize,
    /// By reason.
    pub(crate) lost: BTreeMap<String, usize>,
    /// The generation of the backend that responded last, for each path.
    pub(crate) generations: [usize; 2],
}

impl Proxy {
    pub(crate) async fn load(name: String, envoy: Envoy, rate: u32) -> Result<Self, TestError> {
        let address = eventually("the first response", PATIENCE, || async {
            let address = envoy.listener("ingress").await?;
            match get(address, "/web").await?.status {
                200 => Ok(address),
                status => Err(TestError::from(format!("status {status}"))),
            }
        });
        let (sender, tally) = watch::channel(Tally::default());
        tokio::spawn(send(address.await?, rate, sender));
        Ok(Self { name, tally, envoy })
    }

    /// Waits until the ADS stream is open to the replica with this port.
    pub(crate) async fn connected_to(&self, port: u16) -> Result<(), TestError> {
        let connected = eventually(&self.name, PATIENCE, || async {
            tokio::time::sleep(Duration::from_millis(200)).await;
            let clusters = self.envoy.json("/clusters?format=json").await?;
            let list = |value: &serde_json::Value| value.as_array().cloned().unwrap_or_default();
            list(&clusters["cluster_statuses"])
                .iter()
                .flat_map(|cluster| list(&cluster["host_statuses"]))
                .filter(|host| host["address"]["socket_address"]["port_value"] == port)
                .flat_map(|host| list(&host["stats"]))
                .find(|stat| stat["name"] == "rq_active" && stat["value"] == "1")
                .ok_or_else(|| TestError::from(format!("no stream to port {port}")))
        });
        Ok(connected.await.map(drop)?)
    }
}

/// Sends one request at a time, without retries.
async fn send(address: SocketAddr, rate: u32, tally: watch::Sender<Tally>) {
    let client = Client::builder(TokioExecutor::new())
        .retry_canceled_requests(false)
        .build_http::<Empty<Bytes>>();
    let mut ticks = interval(Duration::from_secs(1) / rate);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for (index, path) in PATHS.into_iter().enumerate().cycle() {
        ticks.tick().await;
        let result: Result<usize, TestError> = async {
            let request = client.get(format!("http://{address}{path}").parse()?);
            let (head, body) = timeout(Duration::from_secs(10), request)
                .await??
                .into_parts();
            let body = body.collect().await?.to_bytes();
            match head.headers.get("generation") {
                Some(generation) => Ok(generation.to_str()?.parse()?),
                None => Err(format!("{} {body:?}", head.status).into()),
            }
        }
        .await;
        tally.send_modify(|tally| {
            tally.requests += 1;
            match result {
                // The constant endpoint says nothing about the other one.
                Ok(0) => {}
                Ok(generation) => tally.generations[index] = generation,
                Err(error) => *tally.lost.entry(format!("{path}: {error}")).or_default() += 1,
            }
        });
    }
}
