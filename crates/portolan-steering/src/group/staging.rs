//! Delays a model until the disk has it, for a limited time.

use std::collections::VecDeque;
use std::time::Duration;

use crate::configuration::Config;

/// Further models replace the newest one.
const MAX_STAGED: usize = 64;
/// The configuration waits this many times as long as the other types.
const CONFIG_WAITS: u32 = 20;

/// The writes of a group that the disk has not finished. They are numbered, and each one includes all earlier ones.
#[derive(Debug)]
pub(crate) struct Staging {
    /// The time after which a write counts as slow.
    wait: Duration,
    /// The models that nodes do not have yet, oldest first, each with its first write.
    models: VecDeque<(u64, Config)>,
    last: u64,
    /// The time of the last progress, while a write is outstanding.
    waits_since: Option<Duration>,
    /// Whether nodes have the endpoints of the newest model. The next deadline is then that of the configuration.
    has_gone_ahead: bool,
}

/// The effect of a slow write.
#[derive(Debug)]
pub(crate) enum SlowWriteAction {
    Endpoints(Config),
    Everything(Config),
}

impl Staging {
    pub(crate) fn new(wait: Duration) -> Self {
        Self {
            wait,
            models: VecDeque::new(),
            last: 0,
            waits_since: None,
            has_gone_ahead: false,
        }
    }

    pub(crate) fn wait(&self) -> Duration {
        self.wait
    }

    pub(crate) fn newest(&self) -> Option<&Config> {
        Some(&self.models.back()?.1)
    }

    pub(crate) fn is_writing(&self) -> bool {
        self.waits_since.is_some()
    }

    /// The time of the last progress, if a write has become slow.
    pub(crate) fn slow_since(&self, now: Duration) -> Option<Duration> {
        self.waits_since
            .filter(|since| now.saturating_sub(*since) >= self.wait)
    }

    /// Adds a model, which the next write includes. Call `begin` afterwards: without a write, the model has no deadline and never passes.
    pub(crate) fn add(&mut self, model: Config) {
        self.models.truncate(MAX_STAGED - 1);
        self.models.push_back((self.last + 1, model));
        self.has_gone_ahead = false;
    }

    pub(crate) fn discard(&mut self) {
        self.models.clear();
    }

    /// Returns the number of a new write.
    pub(crate) fn begin(&mut self, now: Duration) -> u64 {
        self.waits_since.get_or_insert(now);
        self.last += 1;
        self.last
    }

    /// A write has ended, even with an error. Returns the newest model that it included, which the caller must adopt.
    pub(crate) fn ended(&mut self, number: u64, now: Duration) -> Option<Config> {
        self.waits_since = (number < self.last).then_some(now);
        let count = self.models.partition_point(|(first, _)| *first <= number);
        Some(self.models.drain(..count).next_back()?.1)
    }

    /// The time at which [`slow_write_action`](Self::slow_write_action) has a result.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        if self.models.is_empty() {
            return None;
        }
        let wait = if self.has_gone_ahead {
            self.config_wait()
        } else {
            self.wait
        };
        self.waits_since?.checked_add(wait)
    }

    /// `current` is the model that the nodes have from the model source.
    pub(crate) fn slow_write_action(
        &mut self,
        current: Option<&Config>,
        now: Duration,
    ) -> Option<SlowWriteAction> {
        if now < self.deadline()? {
            return None;
        }
        let newest = self.newest()?.clone();
        let is_overdue = now.saturating_sub(self.waits_since?) >= self.config_wait();
        let replaces_config = current.is_some_and(|current| current.id != newest.id);
        if is_overdue || !replaces_config {
            self.discard();
            return Some(SlowWriteAction::Everything(newest));
        }
        self.has_gone_ahead = true;
        Some(SlowWriteAction::Endpoints(newest))
    }

    fn config_wait(&self) -> Duration {
        self.wait.saturating_mul(CONFIG_WAITS)
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::time::UNIX_EPOCH;

    use portolan_core::Snapshot;
    use portolan_testkit::fixture;

    use super::*;

    const WAIT: Duration = Duration::from_millis(250);

    fn model(cluster: &str) -> Config {
        let mut snapshot = Snapshot::builder();
        snapshot.insert(fixture::cluster(cluster).into()).unwrap();
        Config::new(snapshot.build(), UNIX_EPOCH)
    }

    fn staged(clusters: &[&str]) -> Staging {
        let mut staging = Staging::new(WAIT);
        for cluster in clusters {
            staging.add(model(cluster));
            staging.begin(Duration::ZERO);
        }
        staging
    }

    #[test]
    fn a_write_only_releases_the_models_that_it_included() {
        let mut staging = staged(&["a", "b", "c"]);
        assert_eq!(staging.ended(2, WAIT).unwrap().id, model("b").id);
        assert_eq!(staging.deadline(), Some(2 * WAIT));
        assert_eq!(staging.ended(3, WAIT).unwrap().id, model("c").id);
        assert!(!staging.is_writing());
    }

    #[test]
    fn endpoints_pass_a_slow_write_first_and_the_configuration_later() {
        let (mut staging, current) = (staged(&["b"]), model("a"));
        let mut slow_write_action = |now| staging.slow_write_action(Some(&current), now);
        assert!(slow_write_action(WAIT / 2).is_none());
        assert_matches!(slow_write_action(WAIT), Some(SlowWriteAction::Endpoints(_)));
        assert!(slow_write_action(19 * WAIT).is_none());
        assert_matches!(
            slow_write_action(20 * WAIT),
            Some(SlowWriteAction::Everything(_))
        );
        assert!(staging.ended(1, 21 * WAIT).is_none());
    }
}
