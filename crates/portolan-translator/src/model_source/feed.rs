use std::error::Error;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use portolan_core::internal::{LogLimit, catch_panic, lock};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use super::read_requests::ReadRequests;
use super::status::HeldBack;
use super::{PartlyInvalid, SourceState, SourceStatus};
use crate::BoxError;
use crate::report::error_text::with_causes;

/// Receives the models of a [`ModelSource`](crate::ModelSource).
pub struct Feed<M> {
    reporter: Reporter,
    sink: Box<dyn FnMut(M) + Send>,
    /// The result of the last update, which applies again if the source is unchanged after an outage.
    content: SourceState,
    held_back: HeldBack,
}

impl<M: Send + 'static> Feed<M> {
    pub(super) fn new(reporter: Reporter, sink: impl FnMut(M) + Send + 'static) -> Self {
        Self {
            reporter,
            sink: Box::new(sink),
            content: SourceState::Loading,
            held_back: HeldBack::default(),
        }
    }

    pub(super) fn requests(&self) -> Arc<ReadRequests> {
        Arc::clone(&self.reporter.requests)
    }

    /// Builds a model on Tokio's blocking pool and publishes it. If `build` fails or panics, the source is
    /// [invalid](SourceState::Invalid) until the next update, and the previous model remains.
    pub async fn update<E: Into<BoxError>>(
        &mut self,
        build: impl FnOnce() -> Result<M, E> + Send + 'static,
    ) {
        self.deliver(build).await;
        self.confirm();
    }

    /// Like [`update`](Self::update), but leaves the status to the next confirmation. A model from a watch proves nothing
    /// about later changes.
    #[doc(hidden)]
    pub async fn deliver<E: Into<BoxError>>(
        &mut self,
        build: impl FnOnce() -> Result<M, E> + Send + 'static,
    ) {
        let built = spawn_blocking(|| catch_panic(|| build().map_err(Into::into))).await;
        let built = match built {
            Ok(Ok(built)) => built,
            Ok(Err(panic)) => Err(self.reporter.panicked(&panic)),
            Err(cancelled) => Err(cancelled.into()),
        };
        let partly = built.as_ref().err().and_then(|error| error.downcast_ref());
        let held_back = partly.map(|partly: &PartlyInvalid| partly.held_back.clone());
        self.held_back = held_back.unwrap_or_default();
        self.content = match built {
            Ok(model) => {
                (self.sink)(model);
                SourceState::Current
            }
            Err(error) => SourceState::Invalid(with_causes(&*error).into()),
        };
    }

    /// Records that the source is reachable and has not changed since the last update.
    pub fn confirm(&self) {
        self.confirm_until(Instant::now());
    }

    /// Records that the last model has each change before this time.
    #[doc(hidden)]
    pub fn confirm_until(&self, time: Instant) {
        self.reporter
            .set(self.content.clone(), time, self.held_back.clone());
    }

    /// Records an error of a source that recovers without a new attempt. It applies until the next confirmation.
    #[doc(hidden)]
    pub fn report_unavailable(&self, error: &str) {
        let state = SourceState::Unavailable(error.into());
        self.reporter
            .set(state, Instant::now(), HeldBack::default());
    }
}

impl<M> fmt::Debug for Feed<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Feed")
            .field("source", &self.reporter.name)
            .finish_non_exhaustive()
    }
}

/// Updates the status of a source, and logs its changes.
#[derive(Clone, Debug)]
pub(super) struct Reporter {
    pub(super) name: Arc<str>,
    pub(super) status: watch::Sender<SourceStatus>,
    pub(super) requests: Arc<ReadRequests>,
    start: Instant,
    limit: Arc<Mutex<LogLimit>>,
}

impl Reporter {
    pub(super) fn new(name: &str, status: watch::Sender<SourceStatus>) -> Self {
        Self {
            name: name.into(),
            status,
            requests: Arc::default(),
            start: Instant::now(),
            limit: Arc::default(),
        }
    }

    /// Logs a panic of the source or its sink, and returns the error for the status.
    pub(super) fn panicked(&self, panic: &str) -> BoxError {
        let line = lock(&self.limit).next_line_for(panic, self.start.elapsed());
        if let Some(suppressed) = line {
            let source = &*self.name;
            tracing::error!(
                source,
                panic = LogLimit::cut(panic),
                suppressed,
                "a model source panicked"
            );
        }
        format!("panicked: {panic}").into()
    }

    pub(super) fn unavailable(&self, error: &(dyn Error + 'static)) {
        self.set(
            SourceState::Unavailable(with_causes(error).into()),
            Instant::now(),
            HeldBack::default(),
        );
    }

    fn set(&self, state: SourceState, time: Instant, held_back: HeldBack) {
        let mut status = self.status.borrow().clone();
        match (&status.state, &state) {
            (before, after) if before == after => {}
            // Each attempt can have another error, for example from another server.
            (SourceState::Unavailable(_), SourceState::Unavailable(_))
            | (_, SourceState::Loading) => {}
            _ => self.log(&state, status.lag()),
        }
        if state == SourceState::Current {
            status.has_model = true;
            status.confirmed = time;
            status.confirmed_at = SystemTime::now() - time.elapsed();
        }
        status.state = state;
        status.read = time;
        status.answered = self.requests.begun();
        status.held_back = held_back;
        self.status.send_replace(status);
    }

    /// A source can alternate between states with each write, so the number of lines is limited.
    fn log(&self, state: &SourceState, lag: Duration) {
        let mut limit = lock(&self.limit);
        let line = limit.next_line(self.start.elapsed());
        drop(limit);
        let (source, Some(suppressed)) = (&*self.name, line) else {
            return;
        };
        let (error, text) = match state {
            SourceState::Invalid(error) => (error, "source is invalid"),
            SourceState::Unavailable(error) => (error, "source is unavailable"),
            _ => return tracing::info!(source, ?lag, suppressed, "source is current"),
        };
        tracing::warn!(source, error = LogLimit::cut(error), suppressed, "{text}");
    }
}
