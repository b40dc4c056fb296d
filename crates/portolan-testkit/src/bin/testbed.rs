//! A control plane that conformance harnesses control over gRPC, or by commands on standard input.
//!
//! ```text
//! cargo run -p portolan-testkit --features testbed --bin testbed -- --help
//! ```

use std::io::{self, BufRead, Write};
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use portolan_engine::SessionConfig;
use portolan_server::transport::shutdown_signal;
use portolan_testkit::testbed::{HELP, Testbed};
use tokio::sync::mpsc;

/// Serves xDS to conformance tests. The resources are set over gRPC (`adapter.Adapter`), or by commands on standard
/// input.
#[derive(Debug, Parser)]
#[command(name = "testbed", version, after_help = HELP)]
struct Args {
    /// The address to serve xDS at; port 0 takes a free one.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:18000")]
    xds_listen: SocketAddr,
    /// The address to serve the adapter at; port 0 takes a free one.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:17000")]
    adapter_listen: SocketAddr,
    /// After how many seconds to re-send a resource that the client NACKed, although it did not change. The time
    /// doubles after each attempt. Default: never.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    nack_retry: Option<u32>,
}

/// The longest time between two attempts to re-send a NACKed resource.
const LONGEST_RETRY: Duration = Duration::from_mins(10);

#[tokio::main]
async fn main() -> ExitCode {
    match run(&Args::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

async fn run(args: &Args) -> io::Result<()> {
    let stopped = shutdown_signal();
    let mut session = SessionConfig::default();
    if let Some(seconds) = args.nack_retry {
        session = session.with_nack_retry(Duration::from_secs(seconds.into())..=LONGEST_RETRY);
    }
    let testbed = Testbed::start_with(args.xds_listen, args.adapter_listen, session)?;
    print(format_args!("listening xds {}", testbed.xds_address()));
    print(format_args!(
        "listening adapter {}",
        testbed.adapter_address()
    ));
    tokio::select! {
        () = execute_commands(&testbed) => {}
        () = stopped => {}
    }
    testbed.stop().await
}

/// Executes commands until one of them is `quit`. The testbed runs on after the end of standard input: the adapter and
/// signals can still end it.
async fn execute_commands(testbed: &Testbed) {
    let mut lines = lines();
    while let Some(line) = lines.recv().await {
        let answer = testbed.answer(&line);
        print(&answer);
        if answer.is_last() {
            return;
        }
    }
    std::future::pending().await
}

/// Lines of standard input. The process does not wait for the thread that reads them.
fn lines() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut stdin = io::stdin().lock();
        let mut line = Vec::new();
        while stdin
            .read_until(b'\n', &mut line)
            .is_ok_and(|read| read > 0)
        {
            let text = String::from_utf8_lossy(&line).into_owned();
            if sender.blocking_send(text).is_err() {
                break;
            }
            line.clear();
        }
    });
    receiver
}

/// Ignores errors: the testbed serves xDS whether or not its output is read.
fn print(line: impl std::fmt::Display) {
    let _ = writeln!(io::stdout(), "{line}");
}
