//! Reads the counters of a server at the start and the end of a phase.

use std::time::Duration;

use portolan_load::{CpuTime, Error, Server};
use tokio::time::{Instant, sleep};

/// A server that does not come to rest in this time is measured as it is. An open fleet page keeps a very large mesh busy.
const MAX_WAIT_FOR_REST: Duration = Duration::from_secs(20);

/// The purpose of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Measure {
    CpuTime,
    Allocations,
}

/// The totals at one moment.
#[derive(Debug)]
pub(crate) struct Reading {
    /// The seconds since the boot. `perf record -k mono` has the same clock, unless the machine was suspended.
    pub(crate) uptime: f64,
    pub(crate) cpu: CpuTime,
    pub(crate) allocations: usize,
    /// The bytes that the sidecars have received.
    pub(crate) bytes: usize,
    /// The bytes that the store has written.
    pub(crate) written: u64,
}

impl Reading {
    /// The reading for a server that starts now.
    pub(crate) fn before_start(bytes: usize) -> Result<Self, Error> {
        Ok(Self {
            uptime: uptime()?,
            cpu: CpuTime::default(),
            allocations: 0,
            bytes,
            written: 0,
        })
    }

    pub(crate) async fn of(server: &Server, measure: Measure, bytes: usize) -> Result<Self, Error> {
        let allocations = match measure {
            Measure::CpuTime => 0,
            Measure::Allocations => server.query("allocations").await?.parse()?,
        };
        Ok(Self {
            uptime: uptime()?,
            cpu: server.cpu_time()?,
            allocations,
            bytes,
            written: server.written_to_store()?,
        })
    }
}

/// Waits until the server has used less than a tenth of a core for one `interval`.
pub(crate) async fn until_at_rest(server: &Server, interval: Duration) -> Result<(), Error> {
    let began = Instant::now();
    while began.elapsed() < MAX_WAIT_FOR_REST {
        let before = server.cpu_time()?;
        sleep(interval).await;
        if server.cpu_time()?.since(&before) < interval / 10 {
            return Ok(());
        }
    }
    eprintln!("the server is still busy {MAX_WAIT_FOR_REST:?} after the last ACK");
    Ok(())
}

fn uptime() -> Result<f64, Error> {
    let text = std::fs::read_to_string("/proc/uptime")?;
    Ok(text.split(' ').next().unwrap_or_default().parse()?)
}
