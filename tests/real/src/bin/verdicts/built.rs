//! Configurations that the builders create. Envoy must accept them, and the checks find nothing.

use portolan_tests::{Built, EnvoyVersion};

use crate::case::{Case, Envoys, Ours};

/// The configurations that the oldest tested Envoy rejects, each with the version that the rustdoc of its builder names.
const NEEDS: [(&str, EnvoyVersion); 1] = [("local rate limit of 0", EnvoyVersion(39))];

pub(crate) fn cases(built: &Built, version: EnvoyVersion) -> Vec<Case> {
    let case = |(name, snapshot): &(String, _)| {
        let need = NEEDS.iter().find(|it| it.0 == name && version < it.1);
        let (envoys, ours) = match need {
            None => (Envoys::Accepts, Ours::FindsNothing),
            Some((_, need)) => (Envoys::Rejects, Ours::Cannot(format!("it needs {need}"))),
        };
        Case {
            name: format!("built: {name}"),
            envoys,
            ours,
            snapshot: Clone::clone(snapshot),
            external: Vec::new(),
        }
    };
    built.configurations().iter().map(case).collect()
}
