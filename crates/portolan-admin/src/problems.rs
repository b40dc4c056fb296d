//! The reasons why nodes do not get the newest model.

use portolan_steering::Steering;

/// The parts of a control plane that can withhold a change.
#[derive(Clone, Debug, Default)]
#[allow(dead_code, reason = "the routes do not list problems yet")]
pub(crate) struct Origins {
    pub(crate) steering: Option<Steering>,
}
