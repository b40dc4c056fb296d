//! Constant traffic with a record of every request.

mod client;
mod record;

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval_at, sleep};

use self::client::Client;
pub use self::client::Server;
pub use self::record::{Answer, Kind, LOCAL_REPLY, RETRY, Record};

/// The delay of a slow request, wherever it is delayed.
const SLOW: Duration = Duration::from_millis(300);

/// The duration of a long response body.
const LONG: Duration = Duration::from_secs(1);

/// How long a client without a pace waits after a failure, to avoid a flood of failures.
const REST: Duration = Duration::from_millis(50);

/// The kinds and rates of requests.
#[derive(Clone, Copy, Debug)]
pub struct Mix {
    /// Requests per second over kept connections.
    pub rate: u32,
    /// Requests per second with a new connection each.
    pub new_rate: u32,
    /// Whether there are slow, delayed and retried requests too.
    pub slow: bool,
}

impl Mix {
    /// All kinds of requests, and a tenth of the rate with new connections.
    #[must_use]
    pub fn of(rate: u32) -> Self {
        Self {
            rate,
            new_rate: rate.div_ceil(10),
            slow: true,
        }
    }

    /// Only requests with a new connection. Kept connections would stay with a draining listener and its old filters.
    pub fn new_connections(self) -> Self {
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
            paced(Kind::New, 4.min(self.new_rate), self.new_rate),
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
pub struct Load {
    mix: Mix,
    started: Instant,
    stop: watch::Sender<bool>,
    clients: JoinSet<()>,
    records: Arc<Mutex<Vec<Record>>>,
}

/// The result of a load.
#[derive(Debug)]
pub struct Outcome {
    /// All requests, unless the load had an observer.
    pub records: Vec<Record>,
    /// The number of paced requests that were due.
    pub due: f64,
    /// The period of the load.
    pub during: Range<Instant>,
}

impl Load {
    /// Starts to request these paths in turn.
    #[must_use]
    pub fn start(server: &Server, paths: &[&str], mix: Mix) -> Self {
        let records = Arc::<Mutex<Vec<_>>>::default();
        let shared = Arc::clone(&records);
        let keep = move |record| {
            shared
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .push(record)
        };
        Self {
            records,
            ..Self::observed(server, paths, mix, keep)
        }
    }

    /// Like [`start`](Self::start), but passes each finished request to `observe` instead of keeping it.
    pub fn observed(
        server: &Server,
        paths: &[&str],
        mix: Mix,
        observe: impl Fn(Record) + Clone + Send + 'static,
    ) -> Self {
        let (stop, mut clients) = (watch::Sender::new(false), JoinSet::new());
        let mut paths: Vec<_> = paths.iter().map(|path| Arc::from(*path)).collect();
        for (kind, count, period) in mix.clients() {
            for nth in 0..count {
                let client = Client::new(server.clone(), kind);
                let pace = (period.unwrap_or(SLOW) * nth / count, period);
                let (stopped, observe) = (stop.subscribe(), observe.clone());
                clients.spawn(run(client, paths.clone(), pace, stopped, observe));
                // Clients begin with different paths, so that each path has requests all the time.
                paths.rotate_left(1);
            }
        }
        Self {
            mix,
            started: Instant::now(),
            stop,
            clients,
            records: Arc::default(),
        }
    }

    /// Starts no new requests, and waits for those in flight.
    pub async fn stop(self) -> Outcome {
        let stopped = Instant::now();
        let seconds = (stopped - self.started).as_secs_f64();
        let rate = f64::from(self.mix.rate) + f64::from(self.mix.new_rate);
        self.stop.send_replace(true);
        self.clients.join_all().await;
        let mut records = self.records.lock().unwrap_or_else(PoisonError::into_inner);
        Outcome {
            records: std::mem::take(&mut records),
            due: rate * seconds,
            during: self.started..stopped,
        }
    }
}

/// Sends one request with a new connection.
pub async fn request(server: &Server, path: &str) -> Record {
    let mut client = Client::new(server.clone(), Kind::New);
    client.request(&path.into()).await
}

async fn run(
    mut client: Client,
    paths: Vec<Arc<str>>,
    (first, period): (Duration, Option<Duration>),
    mut stopped: watch::Receiver<bool>,
    observe: impl Fn(Record),
) {
    let start = tokio::time::Instant::now() + first;
    let mut ticks = interval_at(start, period.unwrap_or(SLOW));
    // A client that is late skips the requests that it missed. The count shows it.
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks.tick().await;
    for path in paths.iter().cycle() {
        if *stopped.borrow() {
            return;
        }
        let record = client.request(path).await;
        let failed = record.answer.is_failure();
        observe(record);
        let next = async {
            match period {
                Some(_) => drop(ticks.tick().await),
                None if failed => sleep(REST).await,
                None => {}
            }
        };
        tokio::select! {
            () = next => {}
            _ = stopped.changed() => return,
        }
    }
}
