use std::fmt;
use std::sync::Arc;

use crate::Name;
use crate::internal::catch_panic;

type Read = dyn Fn(&str) -> Vec<String> + Send + Sync;

/// The function of [`ResourceType::with_nack_reader`](crate::ResourceType::with_nack_reader).
#[derive(Clone)]
pub(crate) struct NackReader(Arc<Read>);

impl NackReader {
    pub(crate) fn new(read: impl Fn(&str) -> Vec<String> + Send + Sync + 'static) -> Self {
        Self(Arc::new(read))
    }

    /// Returns a reader that passes the message of each panic to `report`.
    pub(crate) fn reporting(self, report: impl Fn(&str) + Send + Sync + 'static) -> Self {
        let read = self.0;
        Self::new(move |message| {
            catch_panic(|| read(message))
                .inspect_err(|panic| report(panic))
                .unwrap_or_default()
        })
    }

    /// The names in a message. A client chooses the message, so a panic of the function only means that there are none.
    pub(crate) fn read(&self, message: &str) -> Vec<Name> {
        let names = catch_panic(|| self.0(message)).unwrap_or_default();
        names.into_iter().map(Name::from).collect()
    }
}

impl fmt::Debug for NackReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NackReader")
    }
}
