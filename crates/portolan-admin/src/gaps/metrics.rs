//! The metric for the gaps that neither the publish loop nor steering counts.

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use portolan_core::recording::{describe_gauge, gauge};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use super::GapKind;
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
            (GapKind::Expired, "expired"),
            (GapKind::Expiring, "expiring"),
        ]
        .map(|(kind, state)| (kind, gauge!(CERTIFICATES, "state" => state)));
        tokio::spawn(async move {
            while timeout(INTERVAL, &mut task).await.is_err() {
                let origins = self.origins.clone();
                let read = move || origins.certificates.gaps(&origins, SystemTime::now());
                let gaps = spawn_blocking(read).await;
                for (kind, gauge) in &gauges {
                    // A secret that many groups share counts once.
                    let gaps = gaps.iter().flatten().filter(|gap| gap.kind == *kind);
                    let reasons: HashSet<_> = gaps.map(|gap| &gap.reason).collect();
                    gauge.set(reasons.len() as f64);
                }
            }
        });
    }
}
