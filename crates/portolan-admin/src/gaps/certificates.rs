//! The certificates that have expired or soon will: those in the secrets of the groups, and that of the server.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use portolan_core::ValueId;
use portolan_core::internal::lock;

use super::{Gap, GapKind, Origins};
use crate::secret_summary::Lifetime;

type Lifetimes = Arc<[(String, Lifetime)]>;

/// The lifetimes in each set of secrets that the last call has seen, so that only a changed set is parsed.
#[derive(Debug, Default)]
pub(super) struct Certificates(Mutex<HashMap<ValueId, Lifetimes>>);

impl Certificates {
    pub(super) fn gaps(&self, origins: &Origins, now: SystemTime) -> Vec<Gap> {
        let own = origins.xds.own_certificates();
        let own = own.iter().filter_map(|chain| Lifetime::of_chain(chain));
        let subject = || "the certificate of the control plane".to_owned();
        let mut gaps: Vec<_> = own
            .filter_map(|certificate| gap(certificate, now, subject))
            .collect();
        let known = lock(&self.0).clone();
        let mut seen = HashMap::new();
        for (group, set) in origins.groups.iter().flat_map(|store| store.secrets()) {
            let read = || {
                let secrets = set.iter();
                let lifetimes = secrets.filter_map(|secret| {
                    Some((secret.name().to_string(), Lifetime::of_secret(secret)?))
                });
                lifetimes.collect()
            };
            let lifetimes = seen
                .entry(set.id())
                .or_insert_with(|| known.get(&set.id()).cloned().unwrap_or_else(read));
            for (name, lifetime) in lifetimes.iter() {
                let gap = gap(*lifetime, now, || format!("the secret {name:?}"));
                gaps.extend(gap.map(|gap| gap.in_group(&group)));
            }
        }
        *lock(&self.0) = seen;
        gaps
    }
}

fn gap(lifetime: Lifetime, now: SystemTime, subject: impl FnOnce() -> String) -> Option<Gap> {
    let (kind, cause, verb, since) = if lifetime.end < now {
        (
            GapKind::Expired,
            "certificate_expired",
            "expired",
            lifetime.end,
        )
    } else if lifetime.last_tenth < now {
        (
            GapKind::Expiring,
            "certificate_expiring",
            "expires",
            lifetime.last_tenth,
        )
    } else {
        return None;
    };
    let reason = format!(
        "{} {verb} at {}",
        subject(),
        crate::time::text(lifetime.end)
    );
    Some(Gap::new(kind, cause, &reason, since))
}
