//! An Envoy under load.

use std::collections::BTreeMap;
use std::time::Duration;

use portolan_harness::load::{Answer, Load, Mix, Record};
use portolan_harness::{Envoy, TestError, eventually, get};
use tokio::sync::watch;

const PATHS: [&str; 2] = ["/web", "/api"];
const PATIENCE: Duration = Duration::from_secs(120);

/// A request that takes longer counts as lost.
const TOO_LATE: Duration = Duration::from_secs(10);

pub(crate) struct Proxy {
    pub(crate) name: String,
    pub(crate) tally: watch::Receiver<Tally>,
    envoy: Envoy,
    _load: Load,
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
        let mix = Mix {
            rate,
            new_rate: 0,
            slow: false,
        };
        let count = move |record| sender.send_modify(|tally| tally.count(&record));
        Ok(Self {
            _load: Load::observed(&address.await?.into(), &PATHS, mix, count),
            name,
            tally,
            envoy,
        })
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

impl Tally {
    fn count(&mut self, record: &Record) {
        let Record { path, answer, .. } = record;
        let is_late = record.ended - record.started > TOO_LATE;
        let generation = match answer {
            Answer::Response(200, name) if !is_late => name.parse().ok(),
            _ => None,
        };
        self.requests += 1;
        match generation {
            // The constant endpoint says nothing about the other one.
            Some(0) => {}
            Some(generation) => self.generations[usize::from(&**path != PATHS[0])] = generation,
            None => {
                let reason = format!("{path}: {answer:?}{}", if is_late { ", late" } else { "" });
                *self.lost.entry(reason).or_default() += 1;
            }
        }
    }
}
