//! The reasons why nodes do not get the newest model, although they may all have the latest publication.

mod advice;
mod remedy;

use std::collections::BTreeMap;
use std::time::SystemTime;

use portolan_core::LogLimit;
use portolan_steering::{Hold, HoldCause, Steering};
use portolan_translator::{Cause, Problem, PublishStatus};
use serde::{Deserialize, Serialize};

use self::advice::Advice;
use self::remedy::Remedy;
use crate::Admin;

/// The number of groups that a line names.
const MAX_GROUPS: usize = 20;
/// The number of commands that a line offers.
const MAX_COMMANDS: usize = 3;
/// The number of withheld resources that a line names.
const MAX_WITHHELD: usize = 5;

impl Admin {
    /// Adds the problems of a publish loop and of its model sources to the headline, and the findings of its checks to the
    /// pages of the groups. Default: none, so the page knows only what was published.
    ///
    /// ```
    /// use portolan_admin::Admin;
    /// use portolan_server::XdsServer;
    /// use portolan_translator::Publisher;
    ///
    /// fn admin(xds: &XdsServer, publisher: &Publisher<Vec<String>, String>) -> Admin {
    ///     Admin::new(xds).with_publish_status(publisher.status())
    /// }
    /// ```
    pub fn with_publish_status(mut self, status: PublishStatus) -> Self {
        self.origins.publishing = Some(status);
        self
    }
}

/// The parts of a control plane that can withhold a change.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origins {
    pub(crate) publishing: Option<PublishStatus>,
    pub(crate) steering: Option<Steering>,
}

impl Origins {
    /// One line for each cause and model source, from the model to the nodes.
    pub(crate) fn lines(&self) -> Vec<Line> {
        let mut singles = self.singles(|_| true);
        singles.sort_by_key(|(_, line)| line.since);
        let mut lines = BTreeMap::<_, Line>::new();
        for (kind, single) in singles {
            match lines.get_mut(&(kind, single.source.clone())) {
                Some(line) => line.add(single),
                None => drop(lines.insert((kind, single.source.clone()), single)),
            }
        }
        lines.into_values().collect()
    }

    /// The lines that concern only this group.
    pub(crate) fn lines_of(&self, group: &str) -> Vec<Line> {
        let singles = self.singles(|name| name == group).into_iter();
        let lines = singles.map(|(_, line)| line);
        lines.filter(|line| line.group_count > 0).collect()
    }

    /// The title of the first problem of each group that has one, except for warnings.
    pub(crate) fn titles(&self) -> BTreeMap<String, String> {
        let lines = self
            .singles(|_| true)
            .into_iter()
            .rev()
            .map(|(_, line)| line);
        let lines = lines.filter(|line| !line.warning);
        lines
            .filter_map(|mut line| Some((line.groups.pop()?, line.title)))
            .collect()
    }

    fn singles(&self, is_meant: impl Fn(&str) -> bool) -> Vec<(Kind, Line)> {
        let problems = self.publishing.iter().flat_map(PublishStatus::problems);
        let problems = problems.filter(|problem| is_meant(&problem.name));
        let problems = problems.map(|p| (Kind::Publishing(p.cause), Line::of_problem(&p)));
        let holds = self.steering.iter().flat_map(Steering::holds);
        let is_progress =
            |hold: &Hold| matches!(hold.cause, HoldCause::Rollout | HoldCause::Probing);
        let holds = holds.filter(|hold| !is_progress(hold) && is_meant(&hold.group));
        let steering = self.steering.as_ref();
        let is_fleet_rolled_back =
            steering.is_some_and(|steering| steering.fleet_status().rollback.is_some());
        let holds = holds.map(|hold| {
            (
                Kind::Steering(hold.cause),
                Line::of_hold(&hold, is_fleet_rolled_back),
            )
        });
        problems.chain(holds).collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Publishing(Cause),
    Steering(HoldCause),
}

/// All problems with one cause. It has the texts for the page, so that a replica can show the causes of a newer one.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct Line {
    cause: String,
    title: String,
    /// Whether the cause withholds nothing.
    warning: bool,
    source: Option<String>,
    /// The oldest first. `reason`, `since` and `deletion` are those of the first group.
    groups: Vec<String>,
    group_count: usize,
    reason: String,
    #[serde(with = "crate::time")]
    since: SystemTime,
    deletion: Option<String>,
    /// Whether endpoints and secrets are held back too. `None` if the cause does not affect them.
    frozen: Option<bool>,
    /// The assignments and secrets that do not pass a denial which others pass.
    withheld: Vec<String>,
    withheld_count: usize,
    next_step: String,
    /// Replicas of earlier releases have no such field.
    #[serde(default)]
    commands: Vec<Remedy>,
    /// The replica with the problem, unless it is this one.
    pub(crate) replica: Option<String>,
}

impl Line {
    fn new(
        cause: &str,
        advice: Advice,
        group: Option<&str>,
        reason: &str,
        since: SystemTime,
    ) -> Self {
        let groups: Vec<_> = group.map(str::to_owned).into_iter().collect();
        Self {
            cause: cause.to_owned(),
            title: advice.title.to_owned(),
            warning: false,
            source: None,
            group_count: groups.len(),
            groups,
            reason: LogLimit::cut(reason),
            since,
            deletion: None,
            frozen: None,
            withheld: Vec::new(),
            withheld_count: 0,
            next_step: advice.next_step.to_owned(),
            commands: Vec::new(),
            replica: None,
        }
    }

    fn of_problem(problem: &Problem) -> Self {
        let (cause, name) = (problem.cause, Some(&*problem.name));
        let (source, group) = match cause.is_in_source() {
            true => (name, None),
            false => (None, name),
        };
        let withheld = problem.withheld.as_ref();
        let names = withheld.into_iter().flat_map(|names| names.first());
        let advice = Advice::for_problem(cause);
        Self {
            source: source.map(str::to_owned),
            commands: Vec::from_iter(Remedy::for_problem(problem)),
            deletion: problem.deletion.map(|id| id.to_string()),
            warning: cause == Cause::PartOmitted,
            frozen: (!matches!(cause, Cause::Repaired | Cause::PartOmitted))
                .then_some(withheld.is_none()),
            withheld: names.take(MAX_WITHHELD).map(ToString::to_string).collect(),
            withheld_count: withheld.map_or(0, |names| names.total()),
            ..Self::new(cause.name(), advice, group, &problem.reason, problem.since)
        }
    }

    fn of_hold(hold: &Hold, is_fleet_rolled_back: bool) -> Self {
        let is_of_store = matches!(hold.cause, HoldCause::StoreFailed | HoldCause::StoreDamaged);
        let is_of_all = is_of_store && hold.group.is_empty();
        let group = (!is_of_all).then_some(hold.group.as_str());
        let advice = Advice::for_hold(hold.cause);
        Self {
            commands: Vec::from_iter(Remedy::for_hold(hold, is_fleet_rolled_back)),
            warning: matches!(
                hold.cause,
                HoldCause::StoreDamaged | HoldCause::SmallGroup | HoldCause::NameClash
            ),
            ..Self::new(hold.cause.name(), advice, group, &hold.reason, hold.since)
        }
    }

    /// Adds a newer problem with the same cause.
    fn add(&mut self, other: Self) {
        self.frozen = self.frozen.max(other.frozen);
        if !other.groups.iter().any(|group| self.groups.contains(group)) {
            self.group_count += other.group_count;
            self.groups.extend(other.groups);
            self.groups.truncate(MAX_GROUPS);
        }
        self.commands.extend(other.commands);
        self.commands.dedup();
        self.commands.truncate(MAX_COMMANDS);
        self.withheld_count += other.withheld_count;
        self.withheld.extend(other.withheld);
        self.withheld.sort_unstable();
        self.withheld.dedup();
        self.withheld.truncate(MAX_WITHHELD);
    }
}
