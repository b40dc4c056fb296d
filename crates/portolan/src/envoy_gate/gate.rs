//! The validation as a gate of the publish loop.

use std::error::Error;
use std::fmt;

use portolan_core::Snapshot;
use portolan_translator::{Gate, GateError, Proposal};

use crate::envoy_gate::accepted::content;
use crate::envoy_gate::{EnvoyGate, EnvoyGateError, Rejection};

/// Denies a snapshot that Envoy rejects, with a [`Rejection`] as the reason. It also denies the snapshot if there is no
/// verdict, with an [`EnvoyGateError`]. If that is a fault of the machine, the loop [tries again](GateError::no_verdict).
///
/// With a tracked translator, only the part of the invalid resource, filter chain or virtual host fails, as after a finding of the
/// checks. The whole snapshot is still denied if that piece has not changed, or if the search for it passes the deadline.
///
/// Groups often have equal snapshots. For a minute, the gate does not start Envoy again for content that Envoy has accepted.
impl<G> Gate<G> for EnvoyGate {
    fn check(&self, proposal: &Proposal<'_, G>) -> Result<(), GateError> {
        let content = content(proposal.next());
        if self.accepted.contains(&content) {
            return Ok(());
        }
        let empty = Snapshot::empty();
        let rejected = self.find_rejection(proposal.next(), proposal.previous().unwrap_or(&empty));
        let Some((rejection, culprit)) = rejected.map_err(without_verdict)? else {
            self.accepted.add(content);
            return Ok(());
        };
        let Some(culprit) = culprit.filter(|culprit| culprit.is_changed) else {
            return Err(GateError::new(rejection));
        };
        let text = format!("Envoy rejects it: {}", rejection.message);
        let member = culprit.member.map(|path| (path, text));
        Err(GateError::new(rejection).with_culprit(culprit.resource, member))
    }
}

fn without_verdict(error: EnvoyGateError) -> GateError {
    match error {
        // Another attempt would meet the same bytes.
        EnvoyGateError::Malformed { .. } => GateError::new(error),
        // A crash is included, because the kernel kills Envoy if the memory runs out.
        _ => GateError::no_verdict(error),
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.invalid {
            Some((url, name)) => {
                let kind = url.message_name().rsplit('.').next().unwrap_or_default();
                write!(f, "Envoy rejects {kind} {name:?}: {}", self.message)
            }
            None => write!(f, "Envoy rejects the snapshot: {}", self.message),
        }
    }
}

impl Error for Rejection {}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use portolan_resources::{AddTyped as _, build};

    use super::*;

    fn check(gate: &EnvoyGate, cluster: &str) -> Result<(), GateError> {
        let mut snapshot = Snapshot::builder();
        snapshot.add(&build::eds_cluster(cluster)).unwrap();
        gate.check(&Proposal::new(&(), None, &snapshot.build()))
    }

    #[test]
    fn an_envoy_that_does_not_start_or_that_fails_gives_no_verdict() {
        for binary in ["not/there", "false"] {
            let error = check(&EnvoyGate::new(binary), "web").unwrap_err();
            assert!(!error.has_verdict(), "{error}");
        }
    }

    #[test]
    fn only_accepted_content_passes_without_a_run_of_envoy() {
        let mut gate = EnvoyGate::new("true");
        check(&gate, "web").unwrap();
        gate.binary = "not/there".into();
        check(&gate, "web").unwrap();
        assert!(
            check(&gate, "api")
                .unwrap_err()
                .reason()
                .is::<EnvoyGateError>()
        );
        assert!(check(&gate.with_cluster("other"), "web").is_err());
    }
}
