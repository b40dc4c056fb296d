use std::time::{Duration, Instant};

use portolan_load::{Error, Fleet, Server};
use tokio::time::sleep;

use crate::bystander::Bystander;

pub(crate) const HEADER: &str = "\
| scenario | server | served | time | longest wait | denied | CPU | peak memory | to clients | from clients | bystander: median, slowest |
|---|---|--:|--:|--:|--:|--:|--:|--:|--:|--:|";

/// A measurement stops if the server needs more memory, in MiB.
const MAX_MEMORY: u64 = 6 << 10;

/// One measurement of a server.
pub(crate) struct Row<'a> {
    server: &'a Server,
    bystander: Bystander,
    cpu: Duration,
    start: Instant,
    patience: Duration,
}

impl<'a> Row<'a> {
    pub(crate) async fn start(server: &'a Server, patience: Duration) -> Result<Self, Error> {
        Ok(Self {
            server,
            bystander: Bystander::connect(server).await?,
            cpu: server.cpu()?,
            start: Instant::now(),
            patience,
        })
    }

    /// Runs `work`, and prints the row. Returns whether `work` ended within the limits of time and memory.
    pub(crate) async fn finish(
        self,
        title: &str,
        fleet: &Fleet,
        work: impl Future<Output = Result<(), Error>>,
    ) -> Result<bool, Error> {
        let is_complete = tokio::select! {
            result = work => result.map(|()| true)?,
            result = self.limit_reached() => result.map(|()| false)?,
        };
        let (time, progress) = (self.start.elapsed(), fleet.progress());
        let cpu = self.server.cpu()? - self.cpu;
        let times = self.bystander.finish()?;
        let seconds = |time: Duration| format!("{:.1} s", time.as_secs_f64());
        let millis = |at: usize| format!("{:.1} ms", times[at].as_secs_f64() * 1e3);
        let cells = [
            progress.served.to_string(),
            seconds(time) + if is_complete { "" } else { ", stopped" },
            seconds(progress.longest_wait),
            progress.denied.to_string(),
            seconds(cpu),
            format!("{} MiB", self.server.peak_memory()?),
            format!("{:.1} MB", progress.received as f64 / 1e6),
            format!("{:.1} MB", progress.sent as f64 / 1e6),
            format!("{}, {}", millis(times.len() / 2), millis(times.len() - 1)),
        ];
        println!("| {title} | {} |", cells.join(" | "));
        Ok(is_complete)
    }

    async fn limit_reached(&self) -> Result<(), Error> {
        while self.start.elapsed() < self.patience && self.server.peak_memory()? < MAX_MEMORY {
            sleep(Duration::from_millis(100)).await;
        }
        Ok(())
    }
}
