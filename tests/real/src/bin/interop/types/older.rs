//! The checks that need a newer Envoy than the oldest tested one. `docs/guide/clients.md` lists them for users.
//!
//! Such a check also runs with an older Envoy. It must then fail, and for the stated reason.

use portolan_tests::{Bootstrap, EnvoyVersion, TestError, ensure};

/// The first version that passes a check, and a part of the error with older ones.
#[derive(Clone, Copy)]
pub(super) struct Need(pub(super) EnvoyVersion, &'static str);

/// Older ones ignore the scoped routes that they get again for a changed `ConfigSource`.
pub(super) const SCOPES_FOLLOW_THEIR_SOURCE: EnvoyVersion = EnvoyVersion(38);

impl Need {
    pub(super) fn of(check: &str, bootstrap: Bootstrap) -> Option<Self> {
        let (minor, error) = match check {
            "VHDS"
            | "VHDS with claims as subscriptions"
            | "VHDS by alias"
            | "VHDS resolved"
            | "TTL of virtual hosts"
                if !bootstrap.per_type =>
            {
                (37, "vhds: only 'DELTA_GRPC' is supported")
            }
            // A re-send would crash Envoy. Without it, the edited cluster stays warming, and Envoy still replies.
            "LEDS" if !bootstrap.per_type => (38, "no stat cluster.edited.upstream_rq_200"),
            "secrets on demand" => (37, "Didn't find a registered implementation"),
            // The request for a missing cluster waits, although Envoy has ACKed the answer.
            "ODCDS" | "ODCDS with claims as subscriptions" if bootstrap.per_type => {
                (40, "late: nothing within")
            }
            _ => return None,
        };
        Some(Self(EnvoyVersion(minor), error))
    }

    /// Judges the result of the check with an older Envoy.
    pub(super) fn is_unmet(self, result: Result<(), TestError>) -> Result<(), TestError> {
        let Self(version, expected) = self;
        let error = result.err();
        let error = error.ok_or_else(|| format!("the check passes before {version}"))?;
        ensure(
            error.to_string().contains(expected),
            format!("the check fails, but not with {expected:?}: {error}"),
        )
    }
}
