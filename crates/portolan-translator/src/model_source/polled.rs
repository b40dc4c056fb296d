use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use tokio::time::timeout;

use super::status::MAX_LAG;
use super::{Feed, ModelSource};
use crate::BoxError;

/// A shorter interval would keep a thread busy.
const MIN_INTERVAL: Duration = Duration::from_millis(1);

/// A [`ModelSource`] that calls a function at an interval, for example a query of a database or a request to an API.
///
/// The source publishes a model only if it differs from the previous one. After an error or a timeout, the source is
/// [unavailable](crate::SourceState::Unavailable) until a call succeeds, and the last model remains. The model can be the
/// [`Tables`](crate::tracked::Tables) of a tracked translator. To call the function before the interval has passed, for example after a
/// write of your own, use [`Publisher::read_sources`](crate::Publisher::read_sources).
///
/// ```no_run
/// use std::time::Duration;
///
/// use portolan_translator::{Follower, Polled, Publisher};
///
/// # async fn query_services() -> std::io::Result<Vec<String>> { Ok(Vec::new()) }
/// /// Keep the result for as long as you serve. Dropping it stops the polls.
/// async fn start(publisher: &Publisher<Vec<String>, String>) -> Follower {
///     let source = Polled::every(Duration::from_secs(5), query_services);
///     let follower = publisher.follow("database", source);
///     follower.loaded().await;
///     follower
/// }
/// ```
pub struct Polled<M, F> {
    read: F,
    interval: Duration,
    timeout: Duration,
    last: Option<M>,
}

impl<M, F> Polled<M, F> {
    /// Calls `read` at once, and then `interval` after the end of each call, also of a failed one. Until the first model, it
    /// repeats a failed call within 2 s.
    ///
    /// `read` must return the complete model or an error, because clients would delete the missing resources.
    pub fn every<R, E>(interval: Duration, read: F) -> Self
    where
        F: FnMut() -> R,
        R: Future<Output = Result<M, E>>,
    {
        Self {
            read,
            interval: interval.max(MIN_INTERVAL),
            timeout: Duration::from_secs(30),
            last: None,
        }
    }

    /// Sets how long a call may take. Default: 30 s.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }
}

impl<M, F, R, E> ModelSource for Polled<M, F>
where
    M: Clone + PartialEq + Send + 'static,
    F: FnMut() -> R + Send + 'static,
    R: Future<Output = Result<M, E>> + Send,
    E: Into<BoxError>,
{
    type Model = M;

    async fn watch(&mut self, feed: &mut Feed<M>) -> Result<Infallible, BoxError> {
        let requests = feed.requests();
        // This attempt follows an error. A struggling source must not get more calls than a healthy one.
        if self.last.is_some() {
            requests.wait(self.interval).await;
        }
        let limit = self.timeout;
        loop {
            requests.begin_read();
            let model = match timeout(limit, (self.read)()).await {
                Ok(result) => result.map_err(Into::into)?,
                Err(_) => return Err(format!("no answer within {limit:?}").into()),
            };
            if self.last.as_ref() != Some(&model) {
                self.last = Some(model.clone());
                feed.update(move || Ok::<_, Infallible>(model)).await;
            }
            // A long interval is the user's choice, and does not make the source silent.
            let mut left = self.interval;
            while !left.is_zero() {
                feed.confirm();
                let step = left.min(MAX_LAG / 2);
                if requests.wait(step).await {
                    break;
                }
                left -= step;
            }
        }
    }
}

impl<M, F> fmt::Debug for Polled<M, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Polled")
            .field("interval", &self.interval)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::sync::{Arc, Mutex};

    use tokio::time::sleep;

    use super::*;
    use crate::{Follower, SourceState};

    #[derive(Default)]
    struct Database {
        text: &'static str,
        calls: usize,
        models: Vec<u32>,
    }

    fn follow(seconds: u64) -> (Arc<Mutex<Database>>, Follower) {
        let database = Arc::<Mutex<Database>>::default();
        let (reader, sink) = (Arc::clone(&database), Arc::clone(&database));
        let source = Polled::every(Duration::from_secs(seconds), move || {
            let mut database = reader.lock().unwrap();
            database.calls += 1;
            let text = database.text;
            async move {
                if text == "hangs" {
                    std::future::pending::<()>().await;
                }
                text.parse::<u32>()
            }
        });
        let sink = move |model| sink.lock().unwrap().models.push(model);
        (database, Follower::spawn("database", source, sink))
    }

    async fn set(database: &Mutex<Database>, text: &'static str, seconds: u64) {
        database.lock().unwrap().text = text;
        sleep(Duration::from_secs(seconds)).await;
    }

    #[tokio::test(start_paused = true)]
    async fn only_changed_models_are_published_and_errors_keep_the_last_one() {
        let (database, follower) = follow(10);
        set(&database, "1", 35).await;
        set(&database, "error", 100).await;
        let status = follower.status();
        assert_matches!(status.state(), SourceState::Unavailable(_));
        assert!(database.lock().unwrap().calls <= 14);
        set(&database, "hangs", 45).await;
        let status = follower.status().to_string();
        assert!(status.ends_with("no answer within 30s"), "{status}");
        set(&database, "1", 60).await;
        assert_eq!(*follower.status().state(), SourceState::Current);
        set(&database, "2", 11).await;
        assert_eq!(database.lock().unwrap().models, [1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_interval_delays_neither_the_first_model_nor_the_confirmations() {
        let (database, follower) = follow(3600);
        set(&database, "error", 10).await;
        set(&database, "1", 3).await;
        assert!(follower.status().has_model());
        set(&database, "1", 1000).await;
        assert!(follower.status().problem().is_none());
    }
}
