//! One shared rollout in the state of the fleet.
//!
//! A cohort starts without a verdict. It then passes, or it fails and can be released. Its configurations join a new cohort after that.

use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::ids::Ids;
use crate::configuration::{ConfigId, digest};
use crate::rollout::Rollout;
use crate::status::event::EventKind;

/// The bits of an entry of [`Cohort::nodes`] that identify the voter.
const VOTER: u64 = (1 << 24) - 1;

/// The kind and the text of the event that a change causes, if it causes one.
pub(super) type Effect = Option<(EventKind, String)>;

/// The configurations that share a rollout.
///
/// Replicas of other releases read its JSON. A new field therefore needs `#[serde(default)]`, and an earlier release drops it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Cohort {
    pub(crate) id: ConfigId,
    pub(crate) since: SystemTime,
    configs: Ids,
    /// The groups and voters of the first step. Replicas find groups here that only have a quorum on all of them together.
    nodes: Ids,
    /// Its target is no configuration, but changes whenever configurations join. The step then starts again.
    pub(crate) rollout: Rollout,
    pub(crate) verdict: Option<CohortVerdict>,
    /// Whether an operator completed the rollout. Its groups then complete too, even if their own nodes have NACKed.
    #[serde(default)]
    pub(crate) is_skipped: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum CohortVerdict {
    Passed,
    Failed {
        reason: String,
        /// Some configurations of the canaries. A change of one of them may be the correction.
        tested: Vec<ConfigId>,
        /// If NACKs are the cause, some of their groups. An earlier release drops them, and all groups then take the verdict.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        nacked_in: Option<Vec<String>>,
    },
    /// The failure no longer holds its groups. Each of them starts its rollout again, in a new cohort.
    Released,
    /// A verdict of a newer release. It counts as a failure, and is written back unchanged.
    #[serde(untagged)]
    Unknown(serde_json::Value),
}

impl Cohort {
    pub(super) fn new(id: ConfigId, since: SystemTime) -> Self {
        Self {
            id,
            since,
            configs: Ids::default(),
            nodes: Ids::default(),
            rollout: Rollout::new(id),
            verdict: None,
            is_skipped: false,
        }
    }

    pub(crate) fn has(&self, config: ConfigId) -> bool {
        self.configs.contains(&config.0)
    }

    /// The number of configurations.
    pub(crate) fn size(&self) -> usize {
        self.configs.len()
    }

    pub(crate) fn is_running(&self) -> bool {
        self.verdict.is_none()
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.failure().is_some()
    }

    pub(super) fn has_passed(&self) -> bool {
        self.verdict == Some(CohortVerdict::Passed)
    }

    /// Whether the cohort is in its first step, or failed in it. A configuration that joined later would skip the canaries.
    pub(crate) fn can_grow(&self) -> bool {
        self.rollout.step == 0 && matches!(self.verdict, None | Some(CohortVerdict::Failed { .. }))
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        match self.verdict.as_ref()? {
            CohortVerdict::Failed { reason, .. } => Some(reason),
            CohortVerdict::Unknown(_) => Some("decided by a newer release"),
            CohortVerdict::Passed | CohortVerdict::Released => None,
        }
    }

    /// Some groups whose NACKs failed the cohort; `None` if it has not failed because of NACKs.
    pub(crate) fn nacked_in(&self) -> Option<&[String]> {
        match self.verdict.as_ref()? {
            CohortVerdict::Failed { nacked_in, .. } => nacked_in.as_deref(),
            _ => None,
        }
    }

    /// The event that groups without a canary wait for, after the NACKs of others.
    pub(crate) fn waits_for(&self) -> Option<String> {
        let groups = self.nacked_in()?;
        if groups.is_empty() {
            return None;
        }
        let quoted: Vec<_> = groups.iter().map(|group| format!("{group:?}")).collect();
        Some(format!("a correction in the groups {}", quoted.join(", ")))
    }

    /// An entry for [`list_nodes`](Self::list_nodes). `group` is the fingerprint of the group's key. It fills the high bits, so the
    /// entries of a group are neighbours.
    pub(crate) fn node(group: u64, voter: &str) -> u64 {
        (group & !VOTER) | (digest([voter]) & VOTER)
    }

    pub(crate) fn lists(&self, node: u64) -> bool {
        self.nodes.contains(&node)
    }

    /// The number of voters that all replicas have listed for a group. With a quorum, the group can leave the cohort and be judged alone.
    pub(crate) fn voters(&self, group: u64) -> usize {
        let first = group & !VOTER;
        let last = group | VOTER;
        self.nodes.range(first..=last).count()
    }

    pub(super) fn listed_nodes(&self) -> usize {
        self.nodes.len()
    }

    /// Adds configurations, and starts the first step again with a new target.
    pub(super) fn grow(&mut self, configs: Vec<u64>, target: ConfigId) {
        self.configs.extend(configs);
        self.rollout.to = target;
    }

    /// Only the first step lists nodes.
    pub(super) fn list_nodes(&mut self, nodes: &Ids, room: usize) {
        if self.rollout.step == 0 {
            let new: Vec<_> = nodes.difference(&self.nodes).take(room).copied().collect();
            self.nodes.extend(new);
        }
    }

    pub(super) fn pass(&mut self, step: usize) -> Effect {
        if step != self.rollout.step {
            // Another replica has passed this step.
            return None;
        }
        self.rollout.pass();
        self.nodes = Ids::default();
        let text = format!("shared rollout {} passed step {}", self.id, step + 1);
        Some((EventKind::StepPassed, text))
    }

    pub(super) fn complete(&mut self) -> Effect {
        self.end(CohortVerdict::Passed);
        let text = format!("shared rollout {} completed", self.id);
        Some((EventKind::RolloutCompleted, text))
    }

    pub(super) fn fail(
        &mut self,
        reason: &str,
        tested: &[ConfigId],
        nacked_in: Option<&[String]>,
    ) -> Effect {
        self.end(CohortVerdict::Failed {
            reason: reason.to_owned(),
            tested: tested.to_vec(),
            nacked_in: nacked_in.map(<[String]>::to_vec),
        });
        let step = self.rollout.step + 1;
        let text = format!("shared rollout {} failed in step {step}: {reason}", self.id);
        Some((EventKind::RolloutFailed, text))
    }

    pub(super) fn release(&mut self) -> Effect {
        self.end(CohortVerdict::Released);
        // The configurations can now join another cohort.
        self.configs = Ids::default();
        let text = format!("the groups of shared rollout {} were released", self.id);
        Some((EventKind::RollbackEnded, text))
    }

    fn end(&mut self, verdict: CohortVerdict) {
        self.verdict = Some(verdict);
        self.nodes = Ids::default();
    }
}
