//! The configurations that all nodes of a group had, and when. The history lacks these times, and has failed rollouts too.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::configuration::{Config, ConfigId};

/// A time during which the nodes that are not canaries got one configuration.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Period {
    pub(crate) config: ConfigId,
    pub(crate) since: SystemTime,
    /// The time and the label of the model with which the configuration appeared.
    pub(crate) born: SystemTime,
    pub(crate) label: Option<String>,
    /// Whether the group started with this configuration.
    pub(crate) is_first: bool,
}

/// How the nodes of this replica answered a configuration.
///
/// Rollouts and quarantines ask the streams instead. `has_ack` and `has_nack` only reach the admin interface, which uses them to choose
/// the target of a rollback, to object to one, and to find the origin of a NACK.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AckSummary {
    pub(crate) config: ConfigId,
    pub(crate) has_ack: bool,
    pub(crate) has_nack: bool,
    /// The replacement that nodes got when the configuration was last served, because parts of it were quarantined.
    #[serde(rename = "stand_in", default, skip_serializing_if = "Option::is_none")]
    pub(crate) sent_instead: Option<ConfigId>,
    /// The content of the last NACK, which differs from `config` if parts were withheld.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last_nacked: Option<ConfigId>,
    /// Whether the group had no nodes when the configuration arrived.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) had_no_nodes: bool,
}

impl AckSummary {
    /// The NACKs that led to a quarantine do not count against the rest of the configuration.
    pub(crate) fn is_nacked(&self) -> bool {
        match self.sent_instead {
            Some(_) => self.last_nacked == self.sent_instead,
            None => self.has_nack,
        }
    }
}

impl Period {
    pub(super) fn of(config: &Config, since: SystemTime, is_first: bool) -> Self {
        Self {
            config: config.id,
            since,
            born: config.since,
            label: config.label.clone(),
            is_first,
        }
    }
}
