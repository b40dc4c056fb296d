//! Constant traffic with a record of every request.

mod client;
mod record;

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval_at, sleep};

use self::client::Client;
pub(crate) use self::client::Server;
pub(crate) use self::record::{Answer, Kind, Record};

/// The delay of a slow request, wherever it is delayed.
const SLOW: Duration = Duration::from_millis(300);

/// The duration of a long response body.
const LONG: Duration = Duration::from_secs(1);

/// How long a client without a pace waits after a failure, to avoid a flood of failures.
const REST: Duration = Duration::from_millis(50);

/// The kinds and rates of requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mix {
    /// Requests per second over kept connections.
    pub(crate) rate: u32,
    /// Requests per second with a new connection each.
    pub(crate) new_rate: u32,
    /// Whether there are slow, delayed and retried requests too.
    pub(crate) slow: bool,
}

impl Mix {
    pub(crate) fn of(rate: u32) -> Self {
        Self {
            rate,
            new_rate: rate.div_ceil(10),
            slow: true,
        }
    }

    /// Only requests with a new connection. Kept connections would stay with a draining listener and its old filters.
    pub(crate) fn new_connections(self) -> Self {
        Self {
            rate: 0,
            slow: false,
            ..self
        }
    }

    /// The number of clients of each kind, and the time between two requests of a client. Without a time, it sends the
    /// next request as soon as it has a response.
    fn clients(self) -> Vec<(Kind, u32, Option<Duration>)> {
        let paced = |kind, count: u32, rate: u32| {
            let period = Duration::from_secs_f64(f64::from(count) / f64::from(rate.max(1)));
            (kind, count, Some(period))
        };
        let mut clients = vec![
            paced(Kind::Kept, 48.min(self.rate), self.rate),
            paced(Kind::New, 4, self.new_rate),
        ];
        if self.slow {
            clients.extend([
                (Kind::LateHead, 4, None),
                (Kind::LateBody, 4, None),
                (Kind::LongBody, 2, None),
                (Kind::Delayed, 4, None),
                // Envoy allows three concurrent retries.
                (Kind::Retried, 3, None),
            ]);
        }
        clients
    }
}

/// The traffic to one listener.
#[derive(Debug)]
pub(crate) struct Load {
    mix: Mix,
    started: Instant,
    stop: watch::Sender<bool>,
    clients: JoinSet<Vec<Record>>,
}

/// The result of a load.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) records: Vec<Record>,
    /// The number of paced requests that were due.
    pub(crate) due: f64,
    /// The period of the load.
    pub(crate) during: Range<Instant>,
}

impl Load {
    /// Starts to request these paths in turn.
    pub(crate) fn start(server: &Server, paths: &[&str], mix: Mix) -> Self {
        let (stop, stopped) = watch::channel(false);
        let mut clients = JoinSet::new();
        let names: Vec<_> = paths.iter().map(|path| Arc::from(*path)).collect();
        for (kind, count, period) in mix.clients() {
            for nth in 0..count {
                let targets = paths.iter().map(|path| kind.target(path)).collect();
                let client = Client::new(server.clone(), kind, targets);
                let first = period.unwrap_or(SLOW) * nth / count;
                clients.spawn(run(
                    client,
                    kind,
                    names.clone(),
                    first,
                    period,
                    stopped.clone(),
                ));
            }
        }
        Self {
            mix,
            started: Instant::now(),
            stop,
            clients,
        }
    }

    /// Starts no new requests, and waits for those in flight.
    pub(crate) async fn stop(mut self) -> Outcome {
        let stopped = Instant::now();
        let seconds = (stopped - self.started).as_secs_f64();
        let rate = f64::from(self.mix.rate) + f64::from(self.mix.new_rate);
        self.stop.send_replace(true);
        let mut records = Vec::new();
        while let Some(client) = self.clients.join_next().await {
            records.extend(client.expect("a client does not panic"));
        }
        Outcome {
            records,
            due: rate * seconds,
            during: self.started..stopped,
        }
    }
}

/// Sends one request with a new connection.
pub(crate) async fn request(server: &Server, path: &str) -> Answer {
    let targets = vec![Kind::New.target(path)];
    Client::new(server.clone(), Kind::New, targets)
        .request()
        .await
}

async fn run(
    mut client: Client,
    kind: Kind,
    paths: Vec<Arc<str>>,
    first: Duration,
    period: Option<Duration>,
    mut stopped: watch::Receiver<bool>,
) -> Vec<Record> {
    let mut records = Vec::new();
    let start = tokio::time::Instant::now() + first;
    let mut ticks = interval_at(start, period.unwrap_or(SLOW));
    // A client that is late skips the requests that it missed. The count shows it.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks.tick().await;
    loop {
        if *stopped.borrow() {
            return records;
        }
        let started = Instant::now();
        let answer = client.request().await;
        let failed = answer.is_failure();
        records.push(Record {
            kind,
            // The client requests its paths in turn.
            path: Arc::clone(&paths[records.len() % paths.len()]),
            started,
            ended: Instant::now(),
            answer,
        });
        let next = async {
            match period {
                Some(_) => drop(ticks.tick().await),
                None if failed => sleep(REST).await,
                None => {}
            }
        };
        tokio::select! {
            () = next => {}
            _ = stopped.changed() => return records,
        }
    }
}
