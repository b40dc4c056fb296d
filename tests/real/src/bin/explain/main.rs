//! Checks `portolan-explain` with a real Envoy, on random listeners with one planted change each.
//!
//! ```text
//! cargo xtask interop                 # a short run
//! cargo xtask long-runs explain                 # 100,000 requests
//! ```
//!
//! One Envoy has many listeners, each on its own loopback address. The evaluator sees each one at the same address, so that
//! the two listeners of a pair differ only in the planted change.

mod generate;
mod judge;
mod observe;
mod requests;

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use portolan_files::{Reader, merge};
use portolan_harness::{Envoy, Runner, Selection, TestError};
use portolan_harness::{Identity, ensure, eventually, free_address, note};
use serde_json::{Value, json};

use self::generate::{CLUSTERS, Dice, typed};
use self::judge::{Score, Twin};

const PAIRS_PER_ENVOY: u64 = 100;
const REQUESTS_PER_LISTENER: usize = 50;
const MAX_SHOWN: usize = 30;

/// Compares explanations, changes and shadowed routes with a real Envoy.
#[derive(Debug, Parser)]
struct Args {
    /// The Envoy to start.
    #[arg(long, value_name = "PATH")]
    envoy: PathBuf,
    /// The seed of the first pair. Each further pair has the next seed.
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// The number of pairs. Each gets 100 requests.
    #[arg(long, default_value_t = 100)]
    pairs: u64,
    /// Print the listeners.
    #[arg(long)]
    show: bool,
    #[command(flatten)]
    selection: Selection,
}

fn main() -> ExitCode {
    let args: &Args = Box::leak(Box::new(Args::parse()));
    let mut runner = Runner::new(&args.selection);
    runner.add("explanations and witnesses agree with Envoy", async || {
        run(args).await
    });
    runner.finish(1)
}

async fn run(args: &'static Args) -> Result<(), TestError> {
    let mut clusters = Vec::new();
    for name in CLUSTERS {
        let endpoint = json!({"endpoint": {"address": address(observe::start_echo(name)?)}});
        let assignment = json!({"cluster_name": name, "endpoints": [{"lb_endpoints": [endpoint]}]});
        clusters
            .push(json!({"name": name, "connect_timeout": "60s", "load_assignment": assignment}));
    }
    let (mut score, end) = (Score::default(), args.seed + args.pairs);
    for first in (args.seed..end).step_by(PAIRS_PER_ENVOY as usize) {
        score = run_batch(
            args,
            first..end.min(first + PAIRS_PER_ENVOY),
            clusters.clone(),
            score,
        )
        .await?;
    }
    let Score {
        requests,
        unknown,
        witnesses,
        shadowed,
        effective,
        missed,
        mut faults,
    } = score;
    faults.dedup_by(|one, other| one.split(':').next() == other.split(':').next());
    let found = effective - missed.len();
    let summary = format!(
        "{requests} requests, {unknown} unknown; {witnesses} witnesses; {shadowed} shadowed routes; \
         {found} of {effective} changes with an effect found; {} faults",
        faults.len()
    );
    let details = missed
        .iter()
        .map(|it| format!("\nmissed: {it}"))
        .take(MAX_SHOWN);
    let details = details.chain(faults.iter().map(|it| format!("\n{it}")).take(MAX_SHOWN));
    let report = summary + &details.collect::<String>();
    // An evaluator that knows nothing is never wrong.
    ensure(
        faults.is_empty() && unknown * 10 <= requests && found * 100 >= effective * 97,
        report.as_str(),
    )?;
    note(report);
    Ok(())
}

async fn run_batch(
    args: &'static Args,
    seeds: Range<u64>,
    clusters: Vec<Value>,
    mut score: Score,
) -> Result<Score, TestError> {
    let (port, identity) = (free_address().await?.port(), Identity::localhost());
    let pair = json!({"certificate_chain": {"inline_string": identity.chain()}, "private_key": {"inline_string": identity.key()}});
    let context = json!({"common_tls_context": {"tls_certificates": [pair]}});
    let tls = json!({"name": "tls", "typed_config": typed("extensions.transport_sockets.tls.v3.DownstreamTlsContext", context)});
    let socket = move |at: usize, side: u8| SocketAddr::from(([127, 1, side, at as u8 + 1], port));
    let bound = |listener: &Value, socket: SocketAddr| {
        let mut listener = listener.clone();
        (listener["name"], listener["address"]) = (socket.to_string().into(), address(socket));
        listener
    };
    let (mut cases, mut listeners) = (Vec::new(), Vec::new());
    for (at, seed) in seeds.enumerate() {
        let mut dice = Dice::new(seed, port, tls.clone());
        let old = dice.listener();
        let mut new = old.clone();
        dice.change(&mut new);
        if args.show {
            println!("{old}\n{new}");
        }
        let requests: Vec<_> = (0..REQUESTS_PER_LISTENER)
            .map(|_| dice.request(&old))
            .collect();
        listeners.extend([bound(&old, socket(at, 0)), bound(&new, socket(at, 1))]);
        cases.push((
            seed,
            [old, new].map(|it| bound(&it, socket(0, 0))),
            requests,
        ));
    }
    let admin = json!({"address": address((Ipv4Addr::LOCALHOST, 0).into())});
    let bootstrap =
        json!({"admin": admin, "static_resources": {"listeners": listeners, "clusters": clusters}});
    let envoy = Envoy::start_yaml(&args.envoy, &bootstrap.to_string()).await?;
    let has_started = || async {
        ensure(
            envoy.stat("listener_manager.workers_started").await? == 1,
            "no workers",
        )
    };
    eventually("Envoy's listeners", Duration::from_mins(2), has_started).await?;
    let judge = move || {
        for (at, (seed, listeners, requests)) in cases.into_iter().enumerate() {
            let twin = |side: u8| {
                let text =
                    json!({"listeners": [listeners[usize::from(side)]], "clusters": clusters})
                        .to_string();
                Twin::new(
                    merge(&[Reader::new().read("case.json", text.as_bytes())?]).snapshot(),
                    socket(at, side),
                )
            };
            score
                .judge(seed, &mut [twin(0)?, twin(1)?], &requests)
                .map_err(|error| format!("seed {seed}: {error}"))?;
        }
        Ok(score)
    };
    tokio::task::spawn_blocking(judge).await?
}

fn address(socket: SocketAddr) -> Value {
    json!({"socket_address": {"address": socket.ip().to_string(), "port_value": socket.port()}})
}
