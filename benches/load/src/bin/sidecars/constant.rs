//! Endpoint edits at a fixed rate.
//!
//! The schedule does not wait for ACKs, and each delay counts from the scheduled time. A slow server would otherwise lower its own load,
//! and hide its delays.

use std::time::{Duration, Instant};

use portolan_load::mesh::MOVED;
use portolan_load::{Error, Server, Sidecars};
use tokio::time::sleep_until;

/// The services before this one have a role in the other phases.
const FIRST_ORDINARY_SERVICE: usize = MOVED + 1;

/// The revision of each edit with its time.
pub(crate) struct Schedule(Vec<(usize, Instant)>);

/// The times from an edit to its ACK, over all edits and subscribers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delays {
    pub(crate) median: Duration,
    pub(crate) p99: Duration,
}

impl Schedule {
    /// Starts now, with `rate` edits per second.
    pub(crate) fn new(revisions: impl Iterator<Item = usize>, rate: u16) -> Self {
        let began = Instant::now();
        let times = (0..).map(|edit| began + Duration::from_secs(edit) / u32::from(rate));
        Self(revisions.zip(times).collect())
    }

    /// The Go program has no debounce, and answers a command after its publication. So that it builds up no backlog, a server that
    /// is late only gets the newest of the edits that are due.
    ///
    /// With several `services`, the last edit still goes to the usual one, so that its ACKs end the phase.
    pub(crate) async fn send_to(&self, server: &Server, services: usize) -> Result<(), Error> {
        let mut edits = self.0.iter().peekable();
        while let Some(&(revision, time)) = edits.next() {
            sleep_until(time.into()).await;
            let is_overtaken = edits
                .peek()
                .is_some_and(|(_, next)| *next <= Instant::now());
            if is_overtaken {
                continue;
            }
            let is_last = edits.peek().is_none();
            let command = if services == 1 || is_last {
                format!("endpoints {revision}")
            } else {
                let service = FIRST_ORDINARY_SERVICE + revision % services;
                format!("service {service} {revision}")
            };
            server.command(&command).await?;
        }
        Ok(())
    }

    /// `None` without ACKs.
    pub(crate) fn delays(&self, sidecars: &Sidecars) -> Option<Delays> {
        let mut delays = Vec::new();
        for &(revision, time) in &self.0 {
            let acks = sidecars.acks_of_edit(revision);
            delays.extend(acks.into_iter().map(|ack| ack - time));
        }
        delays.sort_unstable();
        Some(Delays {
            median: *delays.get(delays.len() / 2)?,
            p99: *delays.get(delays.len() * 99 / 100)?,
        })
    }
}
