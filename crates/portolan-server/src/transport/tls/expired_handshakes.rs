//! The record of handshakes that failed for an expired certificate. Their clients have no stream, so no node shows the problem.
//!
//! Any client that reaches the port can cause such a failure. So the record has only times, and nothing that a client sent.

use std::sync::Mutex;
use std::time::SystemTime;

use portolan_core::internal::lock;
use tokio::time::Instant;
use tokio_rustls::rustls::{self, AlertDescription, CertificateError};

use crate::limits::refusals::MAX_BACKOFF;

#[derive(Debug, Default)]
pub(super) struct ExpiredHandshakes(Mutex<Option<FailureRun>>);

/// Failures without a pause of [`MAX_BACKOFF`] between them.
#[derive(Clone, Copy, Debug)]
struct FailureRun {
    first: SystemTime,
    last: Instant,
}

impl ExpiredHandshakes {
    /// Records a failed handshake if its cause is an expired certificate of either side.
    pub(super) fn note_failure(&self, error: &rustls::Error) {
        let has_expired = matches!(
            error,
            rustls::Error::InvalidCertificate(
                CertificateError::Expired | CertificateError::ExpiredContext { .. }
            ) | rustls::Error::AlertReceived(AlertDescription::CertificateExpired)
        );
        if !has_expired {
            return;
        }
        let first = self.since().unwrap_or_else(SystemTime::now);
        let last = Instant::now();
        *lock(&self.0) = Some(FailureRun { first, last });
    }

    /// The time of the first failure. `None` once each client must have tried again without one.
    pub(super) fn since(&self) -> Option<SystemTime> {
        let series = (*lock(&self.0))?;
        (series.last.elapsed() < MAX_BACKOFF).then_some(series.first)
    }
}
