//! Stores the current problems of a loop, for the fleet page and the metrics.

#[cfg(feature = "consistency")]
mod advisories;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, OnceLock, Weak};

use portolan_core::internal::lock;
use portolan_core::{GroupKey, Name, SnapshotWriter, TypeUrl};

use crate::consistency;
use crate::model_source::ShownFollower;
use crate::problem::{Frozen, Problem};
use crate::report::Findings;
use crate::tracked::Groups;
use crate::{Outcome, PublishReport};

/// Reads the current problems of a publish loop and of its model sources. Created by
/// [`Publisher::status`](crate::Publisher::status). Unlike a publisher, it does not keep the loop running.
///
/// ```
/// use portolan_translator::PublishStatus;
///
/// fn print_problems(status: &PublishStatus) {
///     for problem in status.problems() {
///         println!("{} for {:?}: {}", problem.name, problem.age(), problem.reason);
///     }
/// }
/// ```
#[derive(Clone)]
pub struct PublishStatus(pub(crate) Arc<dyn AnyStatusStore>);

impl PublishStatus {
    /// The problems of the model sources, and then at most one problem of each group.
    ///
    /// A group that has had no nodes for the [linger time](crate::PublishLoopBuilder::with_linger) is left out, because
    /// its problem affects no proxy.
    ///
    /// The groups follow whose new authorities wait for a rollback or a rollout. The [name](crate::Cause::name) of this cause is
    /// `trust_withheld`.
    ///
    /// In a `ControlPlane`, the list ends with the groups whose nodes are refused their secrets. The
    /// [name](crate::Cause::name) of this cause is `secrets_refused`. Such a problem ends when the nodes are admitted or disconnect, and at
    /// the latest 40 s after the last refusal.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        self.0.problems()
    }

    /// Adds the results of a function to the problems. Only the first call has an effect.
    #[doc(hidden)]
    pub fn show_server_problems(&self, read: impl Fn() -> Vec<Problem> + Send + Sync + 'static) {
        self.0.show_server_problems(ServerProblems(Box::new(read)));
    }

    /// The findings in the newest checked snapshot of the group with this name, whether it was published or denied.
    /// `None` if there are none.
    #[cfg(feature = "consistency")]
    #[must_use]
    pub fn findings(&self, group: &str) -> Option<Arc<portolan_consistency::Report>> {
        self.0.findings(group)
    }

    /// The report on the published snapshot of the group with this name, if it has advisories.
    #[cfg(feature = "consistency")]
    #[doc(hidden)]
    #[must_use]
    pub fn advisories(&self, group: &str) -> Option<Arc<portolan_consistency::Report>> {
        self.0.advisories(group)
    }

    /// The function and the key of the part that adds each resource of the group with this name. Empty unless the translator is
    /// tracked.
    #[doc(hidden)]
    #[must_use]
    pub fn origins(&self, group: &str) -> Origins {
        self.0.origins(group)
    }

    /// Waits until each model source has passed on all changes from before this call, or is unavailable. There is no time limit.
    #[doc(hidden)]
    pub async fn sources_read(&self) {
        let sources = self.0.sources();
        let reads: Vec<_> = sources.iter().map(ShownFollower::read_again).collect();
        for read in reads {
            read.await;
        }
    }
}

impl fmt::Debug for PublishStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PublishStatus").finish_non_exhaustive()
    }
}

type Origins = BTreeMap<(TypeUrl, Name), (&'static str, Arc<str>)>;

/// Reads the problems that only the server or its cache knows. This crate does not depend on the server.
pub(crate) struct ServerProblems(Box<dyn Fn() -> Vec<Problem> + Send + Sync>);

impl ServerProblems {
    fn of_withheld_trust<G: GroupKey>(cache: &Arc<dyn SnapshotWriter<G>>) -> Self {
        // A status must not keep the cache alive.
        let cache = Arc::downgrade(cache);
        Self(Box::new(move || {
            let groups = cache.upgrade().map(|cache| cache.withheld_trust());
            let mut problems = Vec::new();
            for (group, reason, since) in groups.unwrap_or_default() {
                problems.push(Problem::of_withheld_trust(&group, &reason, since));
            }
            problems
        }))
    }
}

impl fmt::Debug for ServerProblems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServerProblems")
    }
}

/// A [`StatusStore`], whatever its group keys are.
pub(crate) trait AnyStatusStore: Send + Sync {
    fn problems(&self) -> Vec<Problem>;

    fn show_server_problems(&self, problems: ServerProblems);

    fn sources(&self) -> Vec<ShownFollower>;

    fn origins(&self, group: &str) -> Origins;

    #[cfg(feature = "consistency")]
    fn findings(&self, group: &str) -> Findings;

    #[cfg(feature = "consistency")]
    fn advisories(&self, group: &str) -> Findings;
}

/// The state that the loop writes and a [`PublishStatus`] reads.
#[derive(Debug)]
pub(crate) struct StatusStore<G> {
    /// Only the groups with a problem or with findings.
    groups: Mutex<BTreeMap<G, GroupStatus>>,
    #[cfg(feature = "consistency")]
    advisories: advisories::Advisories<G>,
    sources: Mutex<Vec<ShownFollower>>,
    server: OnceLock<ServerProblems>,
    withheld_trust: ServerProblems,
    tracked: Weak<Groups<G>>,
}

#[derive(Debug, Default)]
struct GroupStatus {
    #[cfg_attr(
        not(feature = "consistency"),
        expect(dead_code, reason = "only findings are looked up by name")
    )]
    name: Arc<str>,
    problem: Option<Problem>,
    /// Whether the group has had no nodes for the linger time.
    is_unused: bool,
    /// The findings in the published snapshot. They apply again if the model returns to it, which needs no check.
    published: Findings,
    denied: Findings,
}

impl<G: GroupKey> StatusStore<G> {
    pub(crate) fn new(
        tracked: Option<&Arc<Groups<G>>>,
        cache: &Arc<dyn SnapshotWriter<G>>,
    ) -> Self {
        Self {
            groups: Mutex::default(),
            #[cfg(feature = "consistency")]
            advisories: advisories::Advisories::new(),
            sources: Mutex::default(),
            server: OnceLock::new(),
            tracked: tracked.map(Arc::downgrade).unwrap_or_default(),
            withheld_trust: ServerProblems::of_withheld_trust(cache),
        }
    }

    /// The state of a tracked translator, while its loop runs.
    pub(crate) fn tracked(&self) -> Option<Arc<Groups<G>>> {
        self.tracked.upgrade()
    }

    pub(crate) fn add_source(&self, source: ShownFollower) {
        let mut sources = lock(&self.sources);
        sources.retain(|other| other.is_followed() && !other.is(&source));
        sources.push(source);
    }

    pub(crate) fn server_problems(&self) -> Vec<Problem> {
        let server = self.server.get();
        server.map_or_else(Vec::new, |ServerProblems(read)| read())
    }

    /// Records the result of a translation. `name` returns the name of the group.
    pub(crate) fn reported(
        &self,
        group: &G,
        report: &PublishReport,
        frozen: &Frozen,
        name: impl Fn() -> Arc<str>,
    ) {
        #[cfg(feature = "consistency")]
        self.advisories.reported(group, report, &name);
        // The messages of errors are user code, so they are read before the lock is taken.
        let mut problem = Problem::of(report, frozen, &name);
        let findings = consistency::unless_clean(&report.findings);
        let name = (problem.is_some() || findings.is_some()).then(name);
        let mut groups = lock(&self.groups);
        if let Some(name) = name {
            groups.entry(group.clone()).or_insert_with(|| GroupStatus {
                name,
                ..GroupStatus::default()
            });
        }
        let Some(entry) = groups.get_mut(group) else {
            return;
        };
        if let (Some(problem), Some(previous)) = (&mut problem, &entry.problem) {
            problem.continues(previous);
        }
        entry.problem = problem;
        entry.denied = None;
        match report.outcome {
            Outcome::Denied(_) => entry.denied = findings,
            Outcome::NoSuchGroup => entry.published = None,
            _ if report.findings.is_some() => entry.published = findings,
            _ => {}
        }
        if entry.problem.is_none() && entry.published.is_none() {
            groups.remove(group);
        }
    }

    pub(crate) fn forget(&self, group: &G) {
        #[cfg(feature = "consistency")]
        self.advisories.forget(group);
        let forgotten = lock(&self.groups).remove(group);
        drop(forgotten);
    }

    /// Updates which groups are left out. Returns whether any group has a problem, left out or not.
    pub(crate) fn mark_unused(&self, is_unused: impl Fn(&G) -> bool) -> bool {
        let mut has_problems = false;
        for (group, entry) in lock(&self.groups).iter_mut() {
            entry.is_unused = entry.problem.is_some() && is_unused(group);
            has_problems |= entry.problem.is_some();
        }
        has_problems
    }

    pub(crate) fn problems_of_groups(&self) -> Vec<Problem> {
        let groups = lock(&self.groups);
        let used = groups.values().filter(|entry| !entry.is_unused);
        used.filter_map(|entry| entry.problem.clone()).collect()
    }
}

impl<G: GroupKey> AnyStatusStore for StatusStore<G> {
    fn problems(&self) -> Vec<Problem> {
        let sources = self.sources();
        let of_sources = sources.iter().filter_map(ShownFollower::problem);
        let mut problems = Vec::from_iter(of_sources);
        problems.extend(self.problems_of_groups());
        problems.extend(self.withheld_trust.0());
        problems.extend(self.server_problems());
        problems
    }

    fn show_server_problems(&self, problems: ServerProblems) {
        self.server.get_or_init(|| problems);
    }

    fn sources(&self) -> Vec<ShownFollower> {
        lock(&self.sources).clone()
    }

    fn origins(&self, group: &str) -> Origins {
        let origins = self.tracked().map(|groups| groups.origins(group));
        origins.unwrap_or_default()
    }

    #[cfg(feature = "consistency")]
    fn findings(&self, group: &str) -> Findings {
        let groups = lock(&self.groups);
        let entry = groups.values().find(|entry| *entry.name == *group)?;
        entry.denied.clone().or_else(|| entry.published.clone())
    }

    #[cfg(feature = "consistency")]
    fn advisories(&self, group: &str) -> Findings {
        self.advisories.of(group)
    }
}
