//! The whole server and real protocol clients on a simulated network, with latency, delayed and lost packets, crashes
//! and slow readers, on a virtual clock and with a fixed random seed.
//!
//! After the network has recovered, each client must have the published resources. After the clients have disconnected,
//! the server must have no state of them.

mod client;
mod dice;
mod link;
mod model;
mod server;
mod world;

use std::sync::atomic::{AtomicUsize, Ordering};

use self::world::World;

static PANICS: AtomicUsize = AtomicUsize::new(0);

/// The range of seeds: `NETWORK_SEEDS`, such as `20`, or `7..8` for a single one.
fn seeds() -> std::ops::Range<u64> {
    let default = portolan_cases::count(20).to_string();
    let seeds = std::env::var("NETWORK_SEEDS").unwrap_or(default);
    let (from, to) = seeds.split_once("..").unwrap_or(("0", &seeds));
    let number = |text: &str| text.parse().expect("NETWORK_SEEDS is a number or a range");
    number(from)..number(to)
}

#[test]
fn clients_converge_after_network_faults_and_no_state_remains_of_them() {
    if crate::own_process::has_run(
        "network::clients_converge_after_network_faults_and_no_state_remains_of_them",
    ) {
        return;
    }
    let hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        PANICS.fetch_add(1, Ordering::Relaxed);
        hook(panic);
    }));
    let (mut streams, mut rejections) = (0, 0);
    let mut waited = std::time::Duration::ZERO;
    for seed in seeds() {
        let mut world = World::new(seed);
        let end = world.play();
        let panics = PANICS.load(Ordering::Relaxed);
        if end.is_err() || panics > 0 {
            let log = world.log.join("\n  ");
            panic!("seed {seed}: {end:?}, {panics} panics\n  {log}");
        }
        let (opened, rejected) = world.counts();
        streams += opened;
        rejections += rejected;
        waited += world.waited;
    }
    println!("{streams} streams, {rejections} rejections, streams waited during {waited:?}");
    // A single seed may cause no faults, but ten do.
    let seeds = seeds().count() as u64;
    let eventful = streams > seeds * world::CLIENTS && rejections > 0 && !waited.is_zero();
    assert!(
        eventful || seeds < 10,
        "nothing was lost, rejected or delayed"
    );
}
