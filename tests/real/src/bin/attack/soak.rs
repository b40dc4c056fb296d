//! A long run with a fleet, publications, reconnects and all attacks.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use portolan::core::well_known::LISTENER;
use portolan::types::Any;
use portolan::types::envoy::config::listener::v3::Listener;
use portolan_tests::{Delta, Sotw, TestError, connect, ensure};
use prost::Message;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::transport::Channel;

use crate::attacks::{self, Target};
use crate::bystander::{Bystanders, summary};
use crate::server::{Server, Source};

const ARENAS: &str = "MALLOC_ARENA_MAX";
const STREAMS: usize = 5_000;
const PER_CONNECTION: usize = 50;
const GROUPS: usize = 100;
const PUBLICATIONS_PER_MINUTE: u32 = 6;
const MINUTE: Duration = Duration::from_mins(1);

/// The memory in the last quarter of the run may exceed that in the second quarter by this percentage. In the first
/// quarter, the allocator's pools grow.
const MAX_GROWTH: u64 = 10;

/// The revision that each client has.
type Revisions = Arc<[AtomicU64]>;

/// Fails if a stream of the fleet ends or misses a publication, if the log has an error, or if the memory grows.
pub(crate) async fn run(minutes: u32) -> Result<(), TestError> {
    // By default, glibc keeps the peak of each of its arenas resident, which would hide a leak.
    let arenas = std::env::var(ARENAS).unwrap_or_else(|_| "1".to_owned());
    println!("{ARENAS}={arenas}");
    let mut server = Server::start(&[(ARENAS, &arenas)]).await?;
    let address = server.address(Source::Translator);
    let revisions: Revisions = (0..STREAMS).map(|_| AtomicU64::new(0)).collect();
    let mut fleet = JoinSet::new();
    for connection in 0..STREAMS / PER_CONNECTION {
        fleet.spawn(reconnect(address, connection, Arc::clone(&revisions)));
        sleep(Duration::from_millis(50)).await;
    }
    let others = Bystanders::start(&server, Source::Translator, Duration::from_millis(500)).await?;
    let mut memory = Vec::new();
    println!("minute   memory     peak       log");
    for minute in 0..minutes {
        tokio::select! {
            result = one_minute(&mut server, minute, &revisions) => result?,
            Some(ended) = fleet.join_next() => ended??,
        }
        let ((now, peak), log) = (server.memory()?, server.logged()?);
        println!("{:>6} {now:>4} MiB {peak:>4} MiB {log:>5} KiB", minute + 1);
        memory.push(now);
    }
    let others = others.finish().await?;
    println!(
        "median and slowest response to a new node:    {}",
        summary(&others.new_nodes)
    );
    println!(
        "median and slowest response on an open stream: {}",
        summary(&others.open_stream)
    );
    let quarter = memory.len() / 4;
    let mean = |from: usize| memory[from..][..quarter].iter().sum::<u64>() / quarter as u64;
    let (early, late) = (mean(quarter), mean(memory.len() - quarter));
    println!("memory in the second and the last quarter: {early} MiB, {late} MiB");
    ensure(late * 100 <= early * (100 + MAX_GROWTH), "the memory grows")
}

/// Starts all attacks at once, in their short form. Each publication must reach all streams.
async fn one_minute(
    server: &mut Server,
    minute: u32,
    revisions: &Revisions,
) -> Result<(), TestError> {
    let start = Instant::now();
    // The attackers share an address and its limits, so some of them fail.
    let mut attackers = JoinSet::new();
    for attack in attacks::ALL {
        attackers.spawn((attack.run)(Target {
            address: server.address(attack.source),
            percent: 10,
            until: start + Duration::from_secs(3),
        }));
    }
    for number in 1..=PUBLICATIONS_PER_MINUTE {
        let revision = u64::from(minute * PUBLICATIONS_PER_MINUTE + number);
        server.publish(revision).await?;
        let delivered = timeout(MINUTE, async {
            while revisions
                .iter()
                .any(|client| client.load(Ordering::Relaxed) != revision)
            {
                sleep(Duration::from_millis(100)).await;
            }
        });
        delivered
            .await
            .map_err(|_| format!("a stream missed revision {revision}"))?;
        sleep_until(start + MINUTE * number / PUBLICATIONS_PER_MINUTE).await;
    }
    Ok(())
}

/// Replaces a connection and its streams every one to three minutes. Returns only after an error.
async fn reconnect(
    address: SocketAddr,
    connection: usize,
    revisions: Revisions,
) -> Result<(), TestError> {
    let lifetime = MINUTE + Duration::from_secs(connection as u64);
    loop {
        let channel = connect(address).await?;
        let clients = (connection * PER_CONNECTION..).take(PER_CONNECTION);
        let streams = clients.map(|client| follow(channel.clone(), client, Arc::clone(&revisions)));
        let mut streams: JoinSet<_> = streams.collect();
        if let Ok(Some(ended)) = timeout(lifetime, streams.join_next()).await {
            return ended?;
        }
    }
}

/// Clients with an even number use SotW, the others delta.
async fn follow(channel: Channel, client: usize, revisions: Revisions) -> Result<(), TestError> {
    let node = format!("small-fleet-{}", client % GROUPS);
    let apply = |listener: Option<&Any>| {
        let listener = Listener::decode(&listener.ok_or("no listener")?.value[..])?;
        revisions[client].store(listener.stat_prefix.parse()?, Ordering::Relaxed);
        Ok::<_, TestError>(())
    };
    if client.is_multiple_of(2) {
        let mut stream = Sotw::open(channel, &node, &[LISTENER]).await?;
        loop {
            let response = stream.next().await?;
            apply(response.resources.first())?;
            stream.ack(&response);
        }
    }
    let mut stream = Delta::open(channel, &node, &[LISTENER]).await?;
    loop {
        let response = stream.next().await?;
        apply(
            response
                .resources
                .first()
                .and_then(|first| first.resource.as_ref()),
        )?;
        stream.ack(&response);
    }
}
