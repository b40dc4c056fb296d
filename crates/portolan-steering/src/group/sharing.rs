//! The place of a group in the fleet: whether it shares its rollout, and whether it has a record in the store.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use portolan_core::Resource;

use super::state::Group;
use crate::config::{Config, ConfigId};
use crate::fleet::{Ballot, Cohort, Past, View};
use crate::order::Order;
use crate::settings::Sharing;
use crate::store::Claim;

/// Up to this many groups that share their rollouts have records, and therefore their earlier configurations in the store.
const FEW: usize = 4;

/// A group as a pass of the fleet sees it.
#[derive(Debug)]
pub(crate) struct Standing {
    /// The configuration that needs the verdict of a cohort.
    pub(crate) config: Option<ConfigId>,
    /// The time since this configuration arrived or was released.
    pub(crate) age: Duration,
    /// The cohort that this configuration was in, or else the one of an earlier configuration.
    pub(crate) joined: Option<ConfigId>,
    pub(crate) left: Option<ConfigId>,
    pub(crate) failed_in: Option<ConfigId>,
    /// A failed cohort whose canaries had the previous model. Only one pass gets it.
    pub(crate) corrected: Option<ConfigId>,
    pub(crate) has_base: bool,
    /// Whether the nodes have the first model of the group, which skipped the steps.
    pub(crate) is_first: bool,
    /// The rollback of the fleet that holds the group.
    pub(crate) order: Option<Order>,
    pub(crate) first_step: Option<usize>,
    pub(crate) votes: Vec<(Ballot, BTreeSet<String>)>,
}

impl Group {
    /// Whether the group has a rollout, and takes its steps and its verdict from a cohort.
    pub(crate) fn shares_rollout(&self, view: &View) -> bool {
        let (settings, decisions) = (&self.settings, self.decisions());
        let Some(rollout) = decisions.rollout().filter(|_| settings.shares_rollouts()) else {
            return false;
        };
        if rollout.has_reports() || self.membership.own == Some(rollout.to) {
            return false;
        }
        let listed = view.state.cohort_of(rollout.to).zip(self.archive.key);
        let is_large = self.voters() >= settings.quorum
            || listed.is_some_and(|(cohort, key)| cohort.voters(key) >= settings.quorum);
        !(settings.sharing == Sharing::SmallGroups && is_large && self.can_judge())
    }

    /// Without a record the replicas could not agree, and without a base a verdict of its own could only make new nodes wait.
    pub(super) fn can_judge(&self) -> bool {
        self.decisions().base() != Some(ConfigId::UNKNOWN)
            && (!self.archive.ledger.is_local() || self.fleet.stores.records.has_room(Claim::Own))
    }

    /// Whether the next rollout of the group is shared, as far as this replica knows.
    pub(crate) fn would_share(&self) -> bool {
        self.settings.shares_rollouts() && self.membership.counted.0 > 0
    }

    /// Whether the group should get a record if it has none.
    pub(crate) fn wants_record(&self) -> bool {
        let (settings, decisions) = (&self.settings, self.decisions());
        let is_judged = decisions
            .rollout()
            .is_some_and(|it| self.membership.own == Some(it.to));
        let is_large = settings.sharing != Sharing::AllGroups && self.voters() >= settings.quorum;
        let is_alone = settings.sharing == Sharing::Never;
        let claim = if is_judged || is_large || (is_alone && decisions.decided().is_some()) {
            Some(Claim::Own)
        } else {
            let is_one_of_few = self.fleet.sharing_groups.load(Ordering::Relaxed) <= FEW;
            (is_alone || is_one_of_few).then_some(Claim::Spare)
        };
        self.membership.is_commanded
            || claim.is_some_and(|it| self.fleet.stores.records.has_room(it))
    }

    /// The number of distinct voters, up to the quorum.
    pub(super) fn voters(&self) -> usize {
        let (mut voters, quorum) = (BTreeSet::new(), self.settings.quorum);
        let _ = self
            .streams
            .values()
            .any(|it| voters.insert(&it.voter) && voters.len() >= quorum);
        voters.len()
    }

    /// Updates the share of the group in the sums of the fleet.
    pub(super) fn count_in_fleet(&mut self) {
        let voters = self.voters();
        let shares = match self.settings.sharing {
            Sharing::SmallGroups => voters < self.settings.quorum,
            Sharing::AllGroups => true,
            Sharing::Never => false,
        };
        self.set_counted(if shares { (1, voters) } else { (0, 0) });
    }

    /// Whether other groups add nodes to the rollouts and quorums of this one.
    pub(super) fn has_company(&self) -> bool {
        let (groups, nodes) = self.membership.counted;
        groups > 0
            && self.fleet.sharing_nodes.load(Ordering::Relaxed)
                >= self.settings.quorum.max(nodes + 1)
    }

    /// Starts a pass of the fleet if the group has news for it.
    pub(super) fn announce(&mut self, view: &View) {
        let decisions = self.decisions();
        let tested = self
            .membership
            .tested
            .and_then(|_| Some(self.archive.model()?.id));
        let voters = decisions.quarantine.0.iter().flat_map(|suspect| {
            let version = suspect.finding.version;
            suspect.voters.keys().map(move |_| version as usize)
        });
        let state = (
            [self.shared_config(view), decisions.failed_in(), tested],
            decisions.order().map_or(0, |order| order.id),
            voters.fold(0, usize::wrapping_add),
        );
        if std::mem::replace(&mut self.membership.announced, state) != state {
            self.fleet.needs_pass.notify_one();
        }
    }

    pub(crate) fn standing(&mut self, view: &View) -> Standing {
        let (config, model) = (
            self.shared_config(view),
            self.archive.model().map(|it| it.id),
        );
        let corrected = self
            .membership
            .tested
            .take_if(|(_, tested)| model.is_some_and(|it| it != *tested));
        let (decisions, joined) = (self.decisions(), self.membership.joined);
        let suspects = decisions
            .quarantine
            .0
            .iter()
            .filter(|_| self.settings.sharing != Sharing::Never);
        let since = self
            .archive
            .model()
            .map(|it| it.since)
            .max(decisions.since());
        let age = since.and_then(|since| self.settings.clock.time().duration_since(since).ok());
        Standing {
            config,
            age: age.unwrap_or_default(),
            joined: joined
                .filter(|(to, _)| Some(*to) == config)
                .map(|(_, cohort)| cohort),
            left: joined
                .filter(|(to, _)| Some(*to) != config)
                .map(|(_, cohort)| cohort),
            failed_in: decisions.failed_in().filter(|_| !self.is_parked()),
            corrected: corrected.map(|(cohort, _)| cohort),
            has_base: decisions.base() != Some(ConfigId::UNKNOWN),
            is_first: self.archive.history.len() == 1 && decisions.decided().is_none(),
            order: decisions
                .order()
                .filter(|_| decisions.is_held_by_fleet())
                .cloned(),
            first_step: self
                .streams
                .values()
                .filter_map(|stream| stream.chosen_in)
                .min(),
            votes: suspects
                .map(|it| (Ballot::of(&it.finding), it.voters.keys().cloned().collect()))
                .collect(),
        }
    }

    /// The entries of the group's voters in a cohort.
    pub(crate) fn listed_nodes(&self) -> Vec<u64> {
        let node = |voter: &str| Some(Cohort::node(self.archive.key?, voter));
        let streams = self.streams.values();
        streams.filter_map(|stream| node(&stream.voter)).collect()
    }

    pub(crate) fn past(&mut self) -> Past {
        self.follow_clock();
        Past {
            timeline: self.archive.timeline.clone(),
            changes: self.archive.history.iter().map(|it| it.since).collect(),
        }
    }

    pub(super) fn served_config(&self) -> Option<Config> {
        self.archive.config(self.served()?).cloned()
    }

    /// The served configuration, unless the group has not compared its first model with the fleet yet, or no node has tried it.
    pub(crate) fn settled_config(&self) -> Option<Config> {
        if self.archive.timeline.is_empty() || self.is_untried_without_nodes() {
            return None;
        }
        self.served_config()
    }

    /// The new and changed resources of the model that the nodes do not get.
    pub(crate) fn withheld_resources(&self) -> Vec<Resource> {
        let configs = self.archive.model().zip(self.served_config());
        configs.map_or_else(Vec::new, |(model, served)| {
            self.settings
                .types
                .changed(&model.snapshot, &served.snapshot)
        })
    }

    /// The target of the rollout, if this replica can test it for a cohort.
    fn shared_config(&self, view: &View) -> Option<ConfigId> {
        let to = self.decisions().rollout()?.to;
        let can_test = self.is_live() && self.knows_decisions() && self.archive.model()?.id == to;
        (can_test && self.shares_rollout(view)).then_some(to)
    }

    fn set_counted(&mut self, counted: (usize, usize)) {
        let before = std::mem::replace(&mut self.membership.counted, counted);
        let update = |sum: &AtomicUsize, before: usize, now: usize| {
            sum.fetch_add(now.wrapping_sub(before), Ordering::Relaxed);
        };
        update(&self.fleet.sharing_groups, before.0, counted.0);
        update(&self.fleet.sharing_nodes, before.1, counted.1);
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.set_counted((0, 0));
    }
}
