//! Checks that the API server reaches its storage.
//!
//! The server serves watches from a cache, and still ends them on time if it has lost its etcd. A consistent read fails
//! in this state.

use std::convert::Infallible;
use std::fmt::Debug;
use std::time::Duration;

use kube::api::ListParams;
use kube::{Api, Resource};
use portolan_translator::BoxError;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

const TIMEOUT: Duration = Duration::from_secs(10);
const FORBIDDEN: u16 = 403;

/// The reads run beside the watch, so a slow or failed one delays no event.
#[derive(Clone, Default)]
pub(crate) struct StorageCheck {
    next: watch::Sender<Option<Instant>>,
    reached: watch::Sender<Option<Instant>>,
}

impl StorageCheck {
    pub(crate) fn schedule(&self, time: Instant) {
        self.next.send_replace(Some(time));
    }

    /// The start of the last read, if it has succeeded.
    pub(crate) fn reached(&self) -> Option<Instant> {
        *self.reached.borrow()
    }

    /// Reads the metadata of one object at each scheduled time.
    ///
    /// With a selector, the server reads objects from etcd until one matches, which can be all of them. So the read only has the
    /// field selector if the server permits no read without it.
    pub(crate) async fn run<K>(
        self,
        api: Api<K>,
        field_selector: Option<String>,
        report: impl Fn(BoxError),
    ) -> Infallible
    where
        K: Resource + Clone + Debug + DeserializeOwned,
    {
        let mut one = ListParams::default().limit(1);
        let selected = ListParams {
            field_selector,
            ..one.clone()
        };
        let mut next = self.next.subscribe();
        next.mark_changed();
        loop {
            next.changed().await.expect("this value has the sender");
            let Some(time) = *next.borrow_and_update() else {
                continue;
            };
            sleep_until(time).await;
            let started = Instant::now();
            let read = async {
                match api.list_metadata(&one).await {
                    Err(kube::Error::Api(status))
                        if status.code == FORBIDDEN
                            && one.field_selector != selected.field_selector =>
                    {
                        api.list_metadata(&selected).await?;
                        one.clone_from(&selected);
                        Ok(())
                    }
                    result => result.map(drop),
                }
            };
            let result = match timeout(TIMEOUT, read).await {
                Ok(result) => result.map_err(BoxError::from),
                Err(_) => Err(format!(
                    "no consistent read within {TIMEOUT:?}: the server is silent, overloaded, or without its etcd"
                )
                .into()),
            };
            self.reached.send_replace(result.is_ok().then_some(started));
            result.unwrap_or_else(&report);
        }
    }
}
