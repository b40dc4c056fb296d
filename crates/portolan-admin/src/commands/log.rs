//! The record of commands.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::{Instant, SystemTime};

use portolan_core::Peer;
use portolan_core::internal::{LogLimit, lock};

use super::request::{Command, Signature};
use crate::api::{CommandRecord, CommandReport};
use crate::reply::Problem;

const MAX_RECORDS: usize = 100;

/// The last commands of this process. The log of the process has all of them.
pub(super) struct Log {
    records: Mutex<VecDeque<CommandRecord>>,
    start: Instant,
    denials: Mutex<LogLimit>,
}

impl Log {
    pub(super) fn add(
        &self,
        command: Command,
        target: String,
        Signature { author, reason }: Signature,
        peer: &Peer,
        result: &Result<CommandReport, Problem>,
    ) {
        let command = command.name();
        let client = client(peer);
        let succeeded = result.is_ok();
        let result = LogLimit::cut(match result {
            Ok(report) => &report.summary,
            Err(problem) => problem.text(),
        });
        // Fields of the type `str` are printed with escapes, so a reason cannot forge a line.
        tracing::warn!(
            command,
            of = target.as_str(),
            author = author.as_str(),
            reason = reason.as_str(),
            client = client.as_deref(),
            succeeded,
            result = result.as_str(),
            "command of an operator"
        );
        let mut records = lock(&self.records);
        records.truncate(MAX_RECORDS - 1);
        records.push_front(CommandRecord {
            at: SystemTime::now(),
            command: command.to_owned(),
            target,
            author,
            reason,
            client,
            succeeded,
            result,
        });
    }

    /// Any client can cause a denial, so denials are rate-limited and do not push commands out of the records.
    pub(super) fn denied(&self, command: &str, peer: &Peer, problem: &Problem) {
        let mut limit = lock(&self.denials);
        let line = limit.next_line(self.start.elapsed());
        drop(limit);
        if let Some(suppressed) = line {
            let command = LogLimit::cut(command);
            let client = client(peer);
            let command = command.as_str();
            let client = client.as_deref();
            let reason = problem.text();
            tracing::warn!(command, client, reason, suppressed, "command denied");
        }
    }

    /// Newest first.
    pub(super) fn records(&self) -> Vec<CommandRecord> {
        let records = lock(&self.records);
        records.iter().cloned().collect()
    }
}

impl Default for Log {
    fn default() -> Self {
        Self {
            records: Mutex::default(),
            start: Instant::now(),
            denials: Mutex::default(),
        }
    }
}

fn client(peer: &Peer) -> Option<String> {
    let address = || peer.address().map(|address| address.to_string());
    peer.identity().map(LogLimit::cut).or_else(address)
}
