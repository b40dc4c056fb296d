//! What a group tells the coordinator. `following` fills it in, and the coordinator reads it without the lock of the group.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::configuration::ConfigId;
use crate::fleet::VoteSubject;
use crate::fleet::order::Order;

/// A group as a pass of the fleet sees it.
#[derive(Debug, Default)]
pub(crate) struct GroupSummary {
    /// The configuration that needs the verdict of a cohort.
    pub(crate) config: Option<ConfigId>,
    /// The time since this configuration arrived or was released. It decides which cohorts are still open for the configuration.
    pub(crate) age: Duration,
    /// The cohort that this configuration was in. The coordinator gives the verdict of a passed cohort only to such a group.
    pub(crate) joined: Option<ConfigId>,
    /// The cohort that an earlier configuration of the group was in. The new configurations do not join it.
    pub(crate) left: Option<ConfigId>,
    /// The cohort whose failure holds the group.
    pub(crate) failed_in: Option<ConfigId>,
    /// A failed cohort whose canaries had the previous model. Only one pass gets it, and schedules the release of that cohort.
    pub(crate) corrected: Option<ConfigId>,
    /// Whether the group has a configuration to return to. The withheld changes are only read from such groups.
    pub(crate) has_base: bool,
    /// Whether the nodes have the first model of the group, which skipped the steps. They can succeed the lost canaries of an older cohort.
    pub(crate) is_first: bool,
    /// The rollback of the fleet that holds the group. The coordinator proposes it again if the store has lost it.
    pub(crate) order: Option<Order>,
    /// The first step that selects a node of the group by its attributes.
    pub(crate) first_step: Option<usize>,
    /// The suspects, each with its voters. The coordinator adds them up to the quorums across groups.
    pub(crate) votes: Vec<(VoteSubject, BTreeSet<String>)>,
}
