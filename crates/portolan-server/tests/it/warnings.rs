//! Records the warnings of a test's thread.

use std::fmt::Debug;
use std::sync::{Arc, Mutex};

use tracing::field::Field;
use tracing::subscriber::{DefaultGuard, set_default};
use tracing::{Dispatch, Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::{Layer, registry};

pub(crate) struct Warnings {
    lines: Lines,
    /// With a single subscriber, `tracing` caches an event as disabled if the thread of another test logs it first.
    _second: Dispatch,
    _guard: DefaultGuard,
}

impl Warnings {
    pub(crate) fn record() -> Self {
        Self::of_level(Level::WARN)
    }

    /// Records errors instead of warnings.
    pub(crate) fn record_errors() -> Self {
        Self::of_level(Level::ERROR)
    }

    fn of_level(level: Level) -> Self {
        let lines = Lines(Arc::default(), level);
        Self {
            _second: Dispatch::new(registry()),
            _guard: set_default(registry().with(lines.clone())),
            lines,
        }
    }

    /// The warnings since the last call, each with its fields.
    pub(crate) fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.lines.0.lock().unwrap())
    }

    #[track_caller]
    pub(crate) fn assert_none(&self) {
        assert_eq!(self.take(), [""; 0]);
    }

    /// Takes the warnings, of which exactly one must contain `part`.
    #[track_caller]
    pub(crate) fn one_with(&self, part: &str) -> String {
        let all = self.take();
        let matching = Vec::from_iter(all.iter().filter(|line| line.contains(part)));
        assert_eq!(matching.len(), 1, "{part} in {all:#?}");
        matching[0].clone()
    }
}

#[derive(Clone)]
struct Lines(Arc<Mutex<Vec<String>>>, Level);

impl<S: Subscriber> Layer<S> for Lines {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if *event.metadata().level() == self.1 {
            let mut line = String::new();
            event.record(&mut |field: &Field, value: &dyn Debug| {
                line += &format!("{field}={value:?} ")
            });
            self.0.lock().unwrap().push(line);
        }
    }
}
