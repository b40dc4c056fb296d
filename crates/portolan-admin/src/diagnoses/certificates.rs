//! The certificates that have expired or soon will: those in the secrets of the groups, that of the server, and its authority for clients.
//!
//! A chain expires with its first certificate, and a bundle of authorities with its last one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use portolan_core::internal::{ValueId, lock};
use portolan_server::XdsServer;

use super::{Diagnosis, DiagnosisKind, Origins};
use crate::secret_summary::Lifetime;

type Lifetimes = Arc<[(String, Lifetime)]>;

/// The lifetimes in each set of secrets that the last call has seen, so that only a changed set is parsed.
#[derive(Debug, Default)]
pub(super) struct Certificates(Mutex<HashMap<ValueId, Lifetimes>>);

impl Certificates {
    pub(super) fn diagnoses(&self, origins: &Origins, now: SystemTime) -> Vec<Diagnosis> {
        let mut diagnoses = of_server(&origins.xds, now);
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
                let diagnosis = diagnosis(*lifetime, now, || format!("the secret {name:?}"));
                diagnoses.extend(diagnosis.map(|diagnosis| diagnosis.in_group(&group)));
            }
        }
        *lock(&self.0) = seen;
        diagnoses
    }
}

fn of_server(xds: &XdsServer, now: SystemTime) -> Vec<Diagnosis> {
    let mut lifetimes = Vec::new();
    for chain in xds.own_certificates() {
        let subject = "the certificate of the control plane";
        lifetimes.extend(Lifetime::of_chain(&chain).map(|lifetime| (lifetime, subject)));
    }
    for bundle in xds.client_authorities() {
        let subject = "the control plane's authority for clients";
        lifetimes.extend(Lifetime::of_bundle(&bundle).map(|lifetime| (lifetime, subject)));
    }
    lifetimes
        .into_iter()
        .filter_map(|(lifetime, subject)| diagnosis(lifetime, now, || subject.to_owned()))
        .collect()
}

fn diagnosis(
    lifetime: Lifetime,
    now: SystemTime,
    subject: impl FnOnce() -> String,
) -> Option<Diagnosis> {
    let (kind, cause, verb, since) = if lifetime.end < now {
        (
            DiagnosisKind::Expired,
            "certificate_expired",
            "expired",
            lifetime.end,
        )
    } else if lifetime.last_tenth < now {
        (
            DiagnosisKind::Expiring,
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
    Some(Diagnosis::new(kind, cause, &reason, since))
}
