//! The transition modes of the control plane.

use std::time::Duration;

use portolan::server::{SafeTimes, SessionConfig, Transitions};

/// How long Envoy drains the connections of a replaced listener, in seconds.
pub(crate) const DRAIN_SECONDS: u8 = 3;

/// The grace period of unused clusters: longer than any request is delayed or waits for a retry.
pub(crate) const GRACE: Duration = Duration::from_secs(1);

/// The compared modes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Mode {
    Ordered,
    Safe,
    /// `Safe`, with a store on the disk.
    Stored,
    /// Another control plane: it sends snapshots in the order of types.
    GoControlPlane,
}

impl Mode {
    pub(crate) const ALL: [Self; 4] = [
        Self::Ordered,
        Self::Safe,
        Self::Stored,
        Self::GoControlPlane,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Ordered => "Ordered",
            Self::Safe => "Safe",
            Self::Stored => "Stored",
            Self::GoControlPlane => "go-control-plane",
        }
    }

    /// The configuration of our sessions; `None` for another control plane.
    pub(crate) fn session(self) -> Option<SessionConfig> {
        let transitions = match self {
            Self::Ordered => Transitions::Ordered,
            Self::Safe | Self::Stored => Transitions::Safe(
                SafeTimes::default()
                    .with_grace_period(GRACE)
                    .with_drain_time(Duration::from_secs(DRAIN_SECONDS.into())),
            ),
            Self::GoControlPlane => return None,
        };
        Some(SessionConfig::default().with_transitions(transitions))
    }
}
