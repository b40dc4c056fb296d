//! Postpones the request of a reconnecting client until its group has a publication.
//!
//! After a restart, a stream's first request names hundreds of versions, and the translation of its group has only just started. The
//! session can compare these versions with a published set as a whole. Without one, it copies each name and version, and compares
//! them one by one later. The client loses nothing by the wait, because it gets no response without a publication.

use std::time::Duration;

use portolan_core::{ReportedVersions, View};
use portolan_engine::internal::Request;
use tokio::time::Instant;

/// Counts from the start of the stream. A program may publish only after a later request, and the status should show the
/// subscriptions of a node whose group gets no publication.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// Up to this number, copying the versions costs less than the wait.
const FEW_VERSIONS: usize = 32;

/// The request that the session does not have yet. The driver reads no further one meanwhile, so the order stays.
#[derive(Debug)]
pub(super) struct PostponedRequest {
    request: Option<Box<Request>>,
    until: Instant,
}

impl PostponedRequest {
    pub(super) fn new() -> Self {
        Self {
            request: None,
            until: Instant::now() + MAX_WAIT,
        }
    }

    /// Keeps a request with many versions if it has to wait, and returns any other one.
    pub(super) fn keep_or_return(&mut self, request: Request, view: &dyn View) -> Option<Request> {
        let has_many_versions = match request.versions() {
            ReportedVersions::OfResources(versions) => versions.len() > FEW_VERSIONS,
            ReportedVersions::OfSet(_) => false,
        };
        if !has_many_versions || self.is_wait_over(view) {
            return Some(request);
        }
        self.request = Some(Box::new(request));
        None
    }

    /// Returns the request if its wait is over, or if the stream `is_ending`.
    pub(super) fn take_due(&mut self, view: &dyn View, is_ending: bool) -> Option<Request> {
        if self.is_waiting() && (is_ending || self.is_wait_over(view)) {
            return self.request.take().map(|request| *request);
        }
        None
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.request.is_some()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.is_waiting().then_some(self.until)
    }

    fn is_wait_over(&self, view: &dyn View) -> bool {
        self.until <= Instant::now() || !view.awaits_first_publication()
    }
}
