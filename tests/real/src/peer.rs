//! Another control plane, which is controlled by the commands in `docs/internals/testbed.md`.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use portolan::core::Snapshot;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::timeout;

use crate::TestError;

/// The timeout of each command.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A program that serves one node. Killed when dropped.
#[derive(Debug)]
pub struct Peer {
    program: PathBuf,
    node: String,
    address: SocketAddr,
    process: Process,
    /// Continues after a restart of the program, which detects changes only by their version.
    version: u32,
}

#[derive(Debug)]
struct Process {
    child: Child,
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Peer {
    /// Starts on a free port.
    ///
    /// # Errors
    /// The program failed, or did not answer in time.
    pub async fn start(program: &Path, node: &str) -> Result<Self, TestError> {
        let (process, address) = Process::start(program, "127.0.0.1:0").await?;
        Ok(Self {
            program: program.to_owned(),
            node: node.to_owned(),
            address,
            process,
            version: 0,
        })
    }

    /// The address of its xDS services.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Publishes a snapshot.
    ///
    /// # Errors
    /// The program failed, or did not answer in time.
    pub async fn publish(&mut self, snapshot: &Snapshot) -> Result<(), TestError> {
        self.version += 1;
        let mut line = format!("give {} {}", self.node, self.version);
        for (type_url, resources) in snapshot.sets() {
            for resource in resources.iter() {
                write!(line, " {type_url}={}=", resource.name())?;
                for byte in resource.body() {
                    write!(line, "{byte:02x}")?;
                }
            }
        }
        self.process.command(&line).await.map(drop)
    }

    /// Number of open streams.
    ///
    /// # Errors
    /// The program failed, or did not answer in time.
    pub async fn streams(&mut self) -> Result<usize, TestError> {
        let line = format!("status {}", self.node);
        let status: Value = serde_json::from_str(&self.process.command(&line).await?)?;
        let streams = status["streams"].as_array();
        Ok(streams.ok_or("a status without streams")?.len())
    }

    /// Kills the program.
    ///
    /// # Errors
    /// The program failed, or did not answer in time.
    pub async fn stop(&mut self) -> Result<(), TestError> {
        Ok(self.process.child.kill().await?)
    }

    /// Starts it again at the same address, with a snapshot.
    ///
    /// # Errors
    /// The program failed, or did not answer in time.
    pub async fn resume(&mut self, snapshot: &Snapshot) -> Result<(), TestError> {
        let address = self.address.to_string();
        (self.process, self.address) = Process::start(&self.program, &address).await?;
        self.publish(snapshot).await
    }
}

impl Process {
    /// Starts the program, and returns its address.
    async fn start(program: &Path, address: &str) -> Result<(Self, SocketAddr), TestError> {
        let mut child = Command::new(program)
            .args(["--xds-listen", address])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()?;
        let input = child.stdin.take().ok_or("no standard input")?;
        let output = child.stdout.take().ok_or("no standard output")?;
        let mut process = Self {
            child,
            input,
            output: BufReader::new(output).lines(),
        };
        let line = process.line().await?;
        let address = line.strip_prefix("listening xds ");
        let address = address.ok_or_else(|| format!("it begins with {line:?}"))?;
        Ok((process, address.parse()?))
    }

    /// Sends a command, and returns the text after the `ok` of its answer.
    async fn command(&mut self, line: &str) -> Result<String, TestError> {
        self.input.write_all(format!("{line}\n").as_bytes()).await?;
        let answer = self.line().await?;
        match answer.strip_prefix("ok") {
            Some(text) => Ok(text.trim_start().to_owned()),
            None => Err(format!("the peer answers {answer:?}").into()),
        }
    }

    async fn line(&mut self) -> Result<String, TestError> {
        let line = timeout(TIMEOUT, self.output.next_line()).await??;
        Ok(line.ok_or("the peer has ended")?)
    }
}
