//! Runs a program of `tests/real/clients` against a control plane.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use portolan_files::{GrpcBootstrap, GrpcServer};
use portolan_tests::TestError;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::{Instant, timeout, timeout_at};

use crate::TARGET;

/// Longer than any timeout of the control plane, and than a client's pause before it reconnects.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// In grpc-go, calls use a new route some microseconds before the balancer has its cluster (`applyServiceConfigAndBalancer`,
/// `updateClientConnState`). No control plane can prevent this error, and no other fault causes it.
const RACE_IN_GRPC_GO: &str = "unknown cluster selected for RPC";

/// The command that starts a client: a program and its first arguments.
#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) name: &'static str,
    pub(crate) command: Vec<PathBuf>,
}

impl Program {
    /// The control plane at an address, in the form that this client reads.
    pub(crate) fn server(&self, address: SocketAddr) -> GrpcServer {
        match self.name {
            "tonic-xds" => GrpcServer::new(format!("http://{address}")),
            _ => GrpcServer::new(address.to_string()),
        }
    }

    /// The same program with an environment variable, such as `NAME=value`.
    pub(crate) fn with_variable(&self, variable: &str) -> Self {
        let command = [&["env".into(), variable.into()], &self.command[..]].concat();
        Self { command, ..*self }
    }

    /// Starts a process that is killed when dropped.
    pub(crate) fn spawn(
        &self,
        arguments: &[&str],
        bootstrap: &GrpcBootstrap,
    ) -> Result<Child, TestError> {
        let (path, first) = self.command.split_first().ok_or("no program")?;
        Ok(Command::new(path)
            .args(first)
            .args(arguments)
            .env("GRPC_XDS_BOOTSTRAP_CONFIG", bootstrap.to_json()?)
            .env(
                "GRPC_VERBOSITY",
                std::env::var("GRPC_VERBOSITY").as_deref().unwrap_or("NONE"),
            )
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?)
    }
}

/// A call that failed.
#[derive(Debug)]
pub(crate) struct Failure {
    /// When it returned, since the Unix epoch.
    pub(crate) at: Duration,
    pub(crate) error: String,
}

/// A client that calls without pause. Killed when dropped.
#[derive(Debug)]
pub(crate) struct Client {
    process: Child,
    /// The client ends when it is closed.
    input: Option<ChildStdin>,
    output: Lines<BufReader<ChildStdout>>,
    /// Failed calls. Of equal results in a row, each thread of the client reports the first.
    failures: Vec<Failure>,
}

impl Client {
    pub(crate) fn start(program: &Program, bootstrap: &GrpcBootstrap) -> Result<Self, TestError> {
        let mut process = program.spawn(&[&format!("xds:///{TARGET}")], bootstrap)?;
        let input = process.stdin.take();
        let output = process.stdout.take().ok_or("no standard output")?;
        Ok(Self {
            process,
            input,
            output: BufReader::new(output).lines(),
            failures: Vec::new(),
        })
    }

    /// Waits until this backend answers a call.
    pub(crate) async fn is_answered_by(&mut self, name: &str) -> Result<(), TestError> {
        let answer = format!("answer {name}");
        self.wait_for(&answer, |result| result == answer).await
    }

    /// Waits until a call fails with an error that contains this text.
    pub(crate) async fn fails_with(&mut self, text: &str) -> Result<(), TestError> {
        let is_meant = |result: &str| result.starts_with("error ") && result.contains(text);
        self.wait_for(&format!("error {text}"), is_meant).await
    }

    async fn wait_for(
        &mut self,
        what: &str,
        is_meant: impl Fn(&str) -> bool,
    ) -> Result<(), TestError> {
        let read = async {
            loop {
                let line = self.output.next_line().await?;
                if is_meant(self.note(&line.ok_or("the client has ended")?)?) {
                    return Ok(());
                }
            }
        };
        match timeout(TIMEOUT, read).await {
            Ok(result) => result,
            Err(_) => Err(format!("no {what}; failures: {:?}", self.failures).into()),
        }
    }

    /// Collects results for some time, to include errors that are reported later than the change that caused them.
    pub(crate) async fn run_for(&mut self, time: Duration) -> Result<(), TestError> {
        let until = Instant::now() + time;
        while let Ok(line) = timeout_at(until, self.output.next_line()).await {
            self.note(&line?.ok_or("the client has ended")?)?;
        }
        Ok(())
    }

    /// Collects results until `task` ends. The client would otherwise pause once its output is full.
    pub(crate) async fn run_during<T>(
        &mut self,
        task: impl Future<Output = Result<T, TestError>>,
    ) -> Result<T, TestError> {
        tokio::select! {
            result = task => result,
            ended = self.run_for(TIMEOUT) => {
                ended?;
                Err(format!("not within {TIMEOUT:?}").into())
            }
        }
    }

    /// Stops the client. Returns the number of its calls and the failed ones.
    pub(crate) async fn end(mut self) -> Result<(usize, Vec<Failure>), TestError> {
        self.input = None;
        let rest = async {
            while let Some(line) = self.output.next_line().await? {
                let calls = line.strip_prefix("end ");
                match calls.and_then(|line| line.strip_suffix(" calls")) {
                    Some(calls) => return Ok(calls.parse()?),
                    None => {
                        self.note(&line)?;
                    }
                }
            }
            Err::<usize, TestError>("the client has ended without its count".into())
        };
        let calls = timeout(TIMEOUT, rest).await??;
        self.process.wait().await?;
        Ok((calls, self.failures))
    }

    /// Stops the client. It is an error if a call failed.
    pub(crate) async fn end_without_failures(self) -> Result<(), TestError> {
        match self.end().await? {
            (_, failures) if failures.is_empty() => Ok(()),
            (calls, failures) => Err(format!("of {calls} calls some failed: {failures:?}").into()),
        }
    }

    /// Returns the result that a line reports.
    fn note<'a>(&mut self, line: &'a str) -> Result<&'a str, TestError> {
        let (at, result) = line.split_once(' ').ok_or("a line without a result")?;
        if let Some(error) = result.strip_prefix("error ")
            && !error.contains(RACE_IN_GRPC_GO)
        {
            self.failures.push(Failure {
                at: Duration::try_from_secs_f64(at.parse()?)?,
                error: error.to_owned(),
            });
        }
        Ok(result)
    }
}
