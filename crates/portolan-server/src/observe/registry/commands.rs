use std::mem;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use portolan_core::Snapshot;
use portolan_core::internal::lock;
use portolan_engine::Holdings;
use portolan_engine::internal::Arrival;
use tokio::sync::oneshot;

/// The number of unanswered inspections of a stream. Its task can be busy.
const MAX_INSPECTIONS: usize = 16;

/// The number of arrivals that wait for a busy task. Above it, the stream re-sends all NACKed resources instead.
const MAX_ARRIVALS: usize = 64;

/// Receives the resources that the client of a stream has.
pub(crate) type Inspection = oneshot::Sender<StreamInspection>;

/// The resources of a stream's client, beside those that it could request.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StreamInspection {
    /// The number of the stream.
    pub stream: u64,
    /// One entry for each requested type.
    pub holdings: Vec<Holdings>,
    /// The newest snapshot for the stream, if there is one.
    pub published: Option<Snapshot>,
}

/// Work for the task of a stream besides the protocol.
#[derive(Debug, Default)]
pub(crate) struct Commands {
    /// Re-send the NACKed resources.
    pub(crate) resend_nacked: bool,
    /// End the delays of the current transition.
    pub(crate) end_delays: bool,
    /// The resources that have arrived on other streams of the node.
    pub(crate) arrivals: Vec<Arrival>,
    pub(crate) inspections: Vec<Inspection>,
}

/// Commands for the task of a stream. Checking for new ones costs one atomic operation.
#[derive(Debug, Default)]
pub(super) struct Mailbox {
    is_full: AtomicBool,
    commands: Mutex<Commands>,
}

impl Mailbox {
    pub(super) fn resend_nacked(&self) {
        self.put(|commands| commands.resend_nacked = true);
    }

    pub(super) fn end_delays(&self) {
        self.put(|commands| commands.end_delays = true);
    }

    pub(super) fn add_arrival(&self, arrival: Arrival) {
        self.put(|commands| {
            if commands.arrivals.len() < MAX_ARRIVALS {
                commands.arrivals.push(arrival);
            } else {
                commands.resend_nacked = true;
            }
        });
    }

    /// Adds an inspection. Drops it if there are too many.
    pub(super) fn inspect(&self, inspection: Inspection) {
        self.put(|commands| {
            if commands.inspections.len() < MAX_INSPECTIONS {
                commands.inspections.push(inspection);
            }
        });
    }

    fn put(&self, change: impl FnOnce(&mut Commands)) {
        change(&mut lock(&self.commands));
        self.is_full.store(true, Ordering::Release);
    }

    pub(super) fn take(&self) -> Option<Commands> {
        let is_full = self.is_full.swap(false, Ordering::AcqRel);
        if !is_full {
            return None;
        }

        let mut commands = lock(&self.commands);
        Some(mem::take(&mut *commands))
    }
}
