//! Attacks a server on the loopback address as hostile and broken clients would, and measures what other clients and the
//! server's machine notice.
//!
//! ```text
//! cargo xtask attack                        # the short form, as in CI
//! cargo xtask attack --full                 # with the full numbers of streams and names, optimized
//! cargo xtask attack --full --only names    # attacks with this text in their name
//! cargo xtask attack --soak 20              # all at once beside 5,000 streams, for 20 minutes
//! ```

mod attacks;
mod bystander;
mod server;
mod soak;

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use portolan_tests::{Runner, Selection, TestError, note};
use tokio::time::{Instant, sleep};

use crate::attacks::{Attack, Target};
use crate::bystander::{Bystanders, summary};
use crate::server::Server;

/// Attacks a server, and checks that it continues to serve others.
#[derive(Debug, Parser)]
struct Args {
    /// Use the full numbers of streams and names, for a longer time.
    #[arg(long)]
    full: bool,
    /// Run all attacks once per minute beside 5,000 streams, and check that the memory does not grow.
    #[arg(long, value_name = "MINUTES", value_parser = clap::value_parser!(u32).range(4..))]
    soak: Option<u32>,
    /// Be the attacked server.
    #[arg(long, hide = true)]
    serve: bool,
    #[command(flatten)]
    selection: Selection,
}

/// The most memory that a server may need besides the attack, in MiB.
const BASE_MEMORY: u64 = 100;

/// The most that a server may log during an attack, in KiB.
const MAX_LOG: u64 = 512;

fn main() -> Result<ExitCode, TestError> {
    let args = Args::parse();
    if args.serve {
        return server::serve().map(|()| ExitCode::SUCCESS);
    }
    let mut runner = Runner::new(&args.selection);
    if let Some(minutes) = args.soak {
        runner.add_blocking("soak", move || soak(minutes));
        return Ok(runner.finish(1));
    }
    note("                       new node        open stream             memory");
    note("                median  slowest    median  slowest      peak    after      log");
    for attack in attacks::ALL {
        runner.add_blocking(attack.name, move || run(attack, args.full));
    }
    Ok(runner.finish(1))
}

#[tokio::main(flavor = "current_thread")]
async fn soak(minutes: u32) -> Result<(), TestError> {
    soak::run(minutes).await
}

/// Attacks a new server, and notes a line of the table. The attackers have one thread, so that they leave processors to
/// the server.
#[tokio::main(flavor = "current_thread")]
async fn run(attack: &Attack, full: bool) -> Result<(), TestError> {
    let (percent, time) = match full {
        true => (100, Duration::from_secs(8)),
        false => (10, Duration::from_millis(1_500)),
    };
    let server = Server::start(&[]).await?;
    let others = Bystanders::start(&server, attack.source, Duration::from_millis(50)).await?;
    let target = Target {
        address: server.address(attack.source),
        percent,
        until: Instant::now() + time,
    };
    let outcome = (attack.run)(target).await;
    // The end of the streams is work for the server too.
    sleep(time / 4).await;
    let others = others.finish().await?;
    let ((left, peak), log) = (server.memory()?, server.logged()?);
    note(format!(
        "  {:<12} {}   {} {peak:>5} MiB {left:>4} MiB {log:>4} KiB  {}",
        attack.name,
        summary(&others.new_nodes),
        summary(&others.open_stream),
        attack.about,
    ));
    outcome?;
    let memory = BASE_MEMORY + attack.memory * percent as u64 / 100;
    if peak > memory || log > MAX_LOG {
        return Err(format!("the limits are {memory} MiB and {MAX_LOG} KiB").into());
    }
    Ok(())
}
