//! The stores of a replica and the limits of its log, which the tasks of all groups share.

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use portolan_core::internal::{LogLimit, lock};
use tokio::sync::watch;

use crate::archive::Secrets;
use crate::status::event::{Event, EventKind};
use crate::store::{ArchiveStore, OtherProcess, Records};

/// The time until the retry after an error of either store. Each affected group retries on its own at this rate.
pub(crate) const RETRY: Duration = Duration::from_secs(1);

/// The stores and the limits for the log, which all groups share.
#[derive(Debug)]
pub(crate) struct Stores {
    pub(crate) records: Records,
    pub(crate) disk: Option<Box<dyn ArchiveStore>>,
    other_process: Option<watch::Receiver<OtherProcess>>,
    pub(crate) secrets: Secrets,
    /// Whether the configuration of a group has changed since its first model in this process. It ends the hold for a file that has lost
    /// data.
    pub(crate) has_new_config: AtomicBool,
    /// An error of a store, or a setting, affects all groups.
    log: Mutex<LogLimit>,
    /// One model can cause an event in each group. Lines of level INFO and WARN have separate limits.
    event_logs: [Mutex<LogLimit>; 2],
}

impl Stores {
    pub(crate) fn new(
        records: Records,
        disk: Option<Box<dyn ArchiveStore>>,
        secrets: Secrets,
    ) -> Self {
        Self {
            records,
            other_process: disk.as_ref().map(|disk| disk.other_process()),
            disk,
            secrets,
            has_new_config: AtomicBool::new(false),
            log: Mutex::default(),
            event_logs: Default::default(),
        }
    }

    /// Only meaningful without a shared decision store.
    pub(crate) fn other_process(&self) -> OtherProcess {
        match &self.other_process {
            Some(found) => *found.borrow(),
            None => OtherProcess::Absent,
        }
    }

    pub(crate) fn log_error(&self, group: &str, error: &str, text: &str, now: Duration) {
        let line = lock(&self.log).next_line_for(error, now);
        if let Some(suppressed) = line {
            let (group, error) = (LogLimit::cut(group), LogLimit::cut(error));
            tracing::error!(group, error, suppressed, "{text}");
        }
    }

    pub(crate) fn log_warning(&self, group: &str, warning: &str, now: Duration) {
        let line = lock(&self.log).next_line_for(warning, now);
        if let Some(suppressed) = line {
            let (group, warning) = (LogLimit::cut(group), LogLimit::cut(warning));
            tracing::warn!(group, warning, suppressed, "steering warning");
        }
    }

    pub(crate) fn log_event(&self, group: &str, Event { kind, text, .. }: &Event, now: Duration) {
        #[cfg(feature = "metrics")]
        crate::status::event::count(*kind);
        let is_warning = matches!(
            kind,
            EventKind::RolledBack | EventKind::RolloutFailed | EventKind::Quarantined
        );
        let Some(suppressed) = lock(&self.event_logs[usize::from(is_warning)]).next_line(now)
        else {
            return;
        };
        let (group, text) = (LogLimit::cut(group), LogLimit::cut(text));
        match is_warning {
            true => tracing::warn!(group, ?kind, text, suppressed, "steering event"),
            false => tracing::info!(group, ?kind, text, suppressed, "steering event"),
        }
    }
}
