//! The metric for the diagnoses that neither the publish loop nor steering counts.

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use portolan_core::recording::{describe_gauge, gauge};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::DiagnosisKind;
use crate::Admin;

const CERTIFICATES: &str = "portolan_certificates";
const INTERVAL: Duration = Duration::from_secs(5);

impl Admin {
    /// Updates the metric of certificates until a task ends.
    #[doc(hidden)]
    pub fn record_metrics_during(self, mut task: JoinHandle<()>) {
        describe_gauge!(
            CERTIFICATES,
            "Certificates that have expired, or are in the last tenth of their life"
        );
        let gauges = [
            (DiagnosisKind::Expired, "expired"),
            (DiagnosisKind::Expiring, "expiring"),
        ]
        .map(|(kind, state)| (kind, gauge!(CERTIFICATES, "state" => state)));
        tokio::spawn(async move {
            while timeout(INTERVAL, &mut task).await.is_err() {
                let origins = self.origins.clone();
                let read = move || origins.certificates.diagnoses(&origins, SystemTime::now());
                let diagnoses = spawn_blocking(read).await;
                for (kind, gauge) in &gauges {
                    // A secret that many groups share counts once.
                    let diagnoses = diagnoses
                        .iter()
                        .flatten()
                        .filter(|diagnosis| diagnosis.kind == *kind);
                    let reasons: HashSet<_> =
                        diagnoses.map(|diagnosis| &diagnosis.reason).collect();
                    gauge.set(reasons.len() as f64);
                }
            }
        });
    }
}
