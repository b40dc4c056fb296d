use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};

use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER, ROUTE};
use portolan::prelude::build;
use portolan::types::envoy::config::route::v3::RouteConfiguration;
use portolan::types::envoy::service::discovery::v3::DiscoveryRequest;
use portolan_tests::load::{Answer, Load, Mix};
use portolan_tests::{Envoy, Sotw, TestError, eventually, get};
use prost::Message;
use tokio::task::JoinSet;
use tonic::transport::Endpoint;

use super::TIMEOUT;
use super::replicas::{Replicas, SERVICE};
use crate::PROTOCOLS;
use crate::lab::{INGRESS, TABLE};

const ENVOYS: usize = 20;
/// The first Envoys have the label. Each replica has two of them.
pub(super) const CANARIES: usize = 4;
const STREAMS_PER_CONNECTION: usize = 50;
const MIX: Mix = Mix {
    rate: 10,
    new_rate: 1,
    slow: false,
};

pub(super) struct Nodes {
    envoys: Vec<(Envoy, SocketAddr, Load)>,
    streams: Vec<Arc<Mutex<Received>>>,
    _tasks: JoinSet<()>,
}

#[derive(Default)]
struct Received {
    /// The values of the header with the release, oldest first.
    releases: Vec<String>,
    endpoints: Vec<u8>,
}

impl Nodes {
    pub(super) async fn start(
        program: &Path,
        replicas: &Replicas,
        groups: usize,
    ) -> Result<Self, TestError> {
        let (mut streams, mut tasks) = (Vec::new(), JoinSet::new());
        let numbers: Vec<_> = (ENVOYS..groups).collect();
        for (at, numbers) in numbers.chunks(STREAMS_PER_CONNECTION).enumerate() {
            let address = replicas.addresses[at % 2];
            let channel = Endpoint::from_shared(format!("http://{address}"))?
                .connect()
                .await?;
            for number in numbers {
                let stream = Sotw::open(
                    channel.clone(),
                    &format!("stream-{number}"),
                    &[CLUSTER, LISTENER],
                )
                .await?;
                let received = Arc::default();
                tasks.spawn(ack_everything(stream, Arc::clone(&received)));
                streams.push(received);
            }
        }
        let mut nodes = Self {
            envoys: Vec::new(),
            streams,
            _tasks: tasks,
        };
        nodes.have_release(1).await?;
        for number in 0..ENVOYS {
            let (_, bootstrap) = PROTOCOLS[number % PROTOCOLS.len()];
            let bootstrap = bootstrap
                .with_load_reports()
                .with_label("canary", if number < CANARIES { "true" } else { "false" });
            let (id, server) = (
                format!("envoy-{number}"),
                replicas.addresses[number / 2 % 2],
            );
            let envoy = Envoy::start(program, bootstrap, &id, "mesh", server).await?;
            let listener = eventually("the listener", TIMEOUT, || envoy.listener(INGRESS)).await?;
            eventually("the first response", TIMEOUT, || {
                has_release(listener, "release-1")
            })
            .await?;
            nodes
                .envoys
                .push((envoy, listener, Load::start(&listener.into(), &["/"], MIX)));
        }
        Ok(nodes)
    }

    pub(super) async fn have_release(&self, release: u32) -> Result<(), TestError> {
        let release = format!("release-{release}");
        let streams = || async { self.all_streams(|it| it.releases.last() == Some(&release)) };
        eventually(&release, TIMEOUT, streams).await?;
        for (_, listener, _) in &self.envoys {
            eventually(&release, TIMEOUT, || has_release(*listener, &release)).await?;
        }
        Ok(())
    }

    pub(super) async fn have_endpoint(&self, address: SocketAddr) -> Result<(), TestError> {
        let expected = build::assignment(SERVICE, [address]).encode_to_vec();
        let streams = || async { self.all_streams(|it| it.endpoints == expected) };
        eventually("the endpoints of the streams", TIMEOUT, streams).await?;
        for (envoy, ..) in &self.envoys {
            let has_endpoint = || async {
                let clusters = envoy.json("/clusters?format=json").await?.to_string();
                let is_listed = clusters.contains(&format!("\"port_value\":{}", address.port()));
                is_listed
                    .then_some(())
                    .ok_or_else(|| TestError::from(clusters))
            };
            eventually("the endpoints of an Envoy", TIMEOUT, has_endpoint).await?;
        }
        Ok(())
    }

    /// Until a change passes, the other Envoys only get their first routes.
    pub(super) async fn expect_only_canaries_saw(&self, release: u32) -> Result<(), TestError> {
        self.all_streams(|it| it.releases.iter().all(|it| it == "release-1"))
            .map_err(|error| format!("release {release} reached other nodes: {error}"))?;
        let mut reached = BTreeSet::new();
        for (number, (envoy, ..)) in self.envoys.iter().enumerate() {
            let stat = async |name| envoy.stat(&format!("http.*.rds.{TABLE}.{name}")).await;
            if stat("config_reload").await? + stat("update_rejected").await? > 1 {
                reached.insert(number);
            }
        }
        match reached.iter().copied().eq(0..CANARIES) {
            true => Ok(()),
            false => Err(format!("release {release} reached the Envoys {reached:?}").into()),
        }
    }

    pub(super) async fn expect_no_loss(self) -> Result<(), TestError> {
        let (mut total, mut lost) = (0, 0);
        for (number, (_envoy, _, load)) in self.envoys.into_iter().enumerate() {
            for record in load.stop().await.records {
                total += 1;
                match record.answer {
                    Answer::Response(200, _) => {}
                    _ if number < CANARIES => lost += 1,
                    answer => {
                        return Err(format!("Envoy {number} lost a request: {answer:?}").into());
                    }
                }
            }
        }
        println!("{total} requests, {lost} lost on canaries, none on other nodes");
        Ok(())
    }

    fn all_streams(&self, is_so: impl Fn(&Received) -> bool) -> Result<(), TestError> {
        let streams = self.streams.iter();
        match streams
            .filter(|it| !it.lock().is_ok_and(|it| is_so(&it)))
            .count()
        {
            0 => Ok(()),
            count => Err(format!("{count} streams have other resources").into()),
        }
    }
}

async fn has_release(listener: SocketAddr, release: &str) -> Result<(), TestError> {
    let reply = get(listener, "/").await?;
    match reply.headers.get("x-release") {
        Some(found) if found == release && reply.status == 200 => Ok(()),
        found => Err(format!("status {} with {found:?}", reply.status).into()),
    }
}

async fn ack_everything(mut stream: Sotw, received: Arc<Mutex<Received>>) {
    let request = |type_url: &str| DiscoveryRequest {
        type_url: type_url.to_owned(),
        resource_names: match type_url {
            url if url == ROUTE.as_str() => vec![TABLE.to_owned()],
            url if url == ENDPOINT.as_str() => vec![SERVICE.to_owned()],
            _ => Vec::new(),
        },
        ..DiscoveryRequest::default()
    };
    for url in [ENDPOINT, ROUTE] {
        let _ = stream.requests.send(request(url.as_str()));
    }
    while let Ok(Some(response)) = stream.responses.message().await {
        if let (Some(resource), Ok(mut received)) = (response.resources.first(), received.lock()) {
            if response.type_url == ENDPOINT.as_str() {
                received.endpoints = resource.value.to_vec();
            } else if response.type_url == ROUTE.as_str() {
                let hosts = RouteConfiguration::decode(&*resource.value)
                    .unwrap_or_default()
                    .virtual_hosts;
                let headers = hosts
                    .into_iter()
                    .flat_map(|host| host.response_headers_to_add);
                received
                    .releases
                    .extend(headers.filter_map(|it| Some(it.header?.value)));
            }
        }
        let _ = stream.requests.send(DiscoveryRequest {
            version_info: response.version_info,
            response_nonce: response.nonce,
            ..request(&response.type_url)
        });
    }
}
