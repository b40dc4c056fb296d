//! The clusters whose errors the health check of rollouts cannot see.

use std::collections::HashMap;
use std::sync::Mutex;
use std::time::SystemTime;

use portolan_core::Name;
use portolan_core::internal::{ValueId, lock};
use portolan_core::well_known::CLUSTER;
use portolan_server::StatusRegistry;

use super::{Diagnosis, DiagnosisKind, Origins};

#[derive(Debug, Default)]
pub(super) struct UnreportedClusters(Mutex<LastUnreported>);

/// The result of the last call, so that only a changed set is read.
#[derive(Debug, Default)]
struct LastUnreported {
    by_set: HashMap<ValueId, Vec<Name>>,
    /// Since when each group has such clusters.
    since: HashMap<String, SystemTime>,
}

impl UnreportedClusters {
    pub(super) fn diagnoses(&self, origins: &Origins, now: SystemTime) -> Vec<Diagnosis> {
        let Some(store) = &origins.groups else {
            return Vec::new();
        };
        if !origins.xds.status().has_error_rate_check() {
            return Vec::new();
        }
        let snapshots = store.snapshots();
        let mut known = lock(&self.0);
        let mut seen = LastUnreported::default();
        let mut diagnoses = Vec::new();
        for (group, snapshot) in snapshots {
            let Some(clusters) = snapshot.set(&CLUSTER) else {
                continue;
            };
            let names = seen.by_set.entry(clusters.id()).or_insert_with(|| {
                let earlier = known.by_set.remove(&clusters.id());
                earlier.unwrap_or_else(|| StatusRegistry::unreported_clusters(clusters))
            });
            let Some(first) = names.first().map(Name::as_str) else {
                continue;
            };
            let mut reason =
                format!("Envoy reports no load for the ORIGINAL_DST cluster {first:?}");
            if names.len() > 1 {
                reason += &format!(" and {} more", names.len() - 1);
            }
            let since = known.since.get(&group).copied().unwrap_or(now);
            let kind = DiagnosisKind::UnreportedLoad;
            let diagnosis = Diagnosis::new(kind, "unreported_load", &reason, since);
            diagnoses.push(diagnosis.in_group(&group));
            seen.since.insert(group, since);
        }
        *known = seen;
        diagnoses
    }
}
