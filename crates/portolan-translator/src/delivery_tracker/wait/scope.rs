use std::collections::BTreeSet;

use portolan_core::GroupKey;

use super::target::DelayedRemovals;

/// Selects the nodes whose ACKs [`Publisher::wait`](crate::Publisher::wait) waits for: all nodes, some groups, or single nodes.
///
/// ```
/// use std::time::Duration;
///
/// use portolan_translator::{BoxError, Publisher, WaitScope};
///
/// # struct Model;
/// async fn deploy(publisher: &Publisher<Model, String>, model: Model) -> Result<(), BoxError> {
///     publisher.publish(model).await?;
///     let edge = WaitScope::groups(["edge".to_owned()]);
///     let result = publisher.wait(edge, Duration::from_secs(30)).await?;
///     for (_group, node, outcome) in result.nodes() {
///         println!("{node}: {outcome}");
///     }
///     Ok(())
/// }
/// ```
///
/// Only nodes that are connected when the wait starts count.
#[derive(Clone, Debug)]
pub struct WaitScope<G>(Scope<G>);

#[derive(Clone, Debug)]
struct Scope<G> {
    selection: Selection<G>,
    removals: DelayedRemovals,
}

#[derive(Clone, Debug)]
enum Selection<G> {
    All,
    Groups(BTreeSet<G>),
    Nodes(BTreeSet<String>),
}

impl<G: GroupKey> WaitScope<G> {
    /// All nodes.
    #[must_use]
    pub const fn all() -> Self {
        Self::new(Selection::All)
    }

    /// All nodes of these groups.
    #[must_use]
    pub fn groups(groups: impl IntoIterator<Item = G>) -> Self {
        Self::new(Selection::Groups(groups.into_iter().collect()))
    }

    /// The nodes with these ids, in any group.
    #[must_use]
    pub fn nodes(ids: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self::new(Selection::Nodes(ids.into_iter().map(Into::into).collect()))
    }

    /// Does not wait for removals that a safe transition delays. By default, a wait includes the removals of its own and of earlier
    /// publications.
    ///
    /// When a TCP listener moves to another cluster, the old cluster stays for the drain time, ten minutes by default. Use this
    /// method to learn that the new configuration has arrived. Keep the default if you shut the old backend down after the wait,
    /// because draining connections still use it.
    ///
    /// ```
    /// use portolan_translator::WaitScope;
    ///
    /// let scope = WaitScope::groups(["edge".to_owned()]).without_delayed_removals();
    /// ```
    #[must_use]
    pub const fn without_delayed_removals(mut self) -> Self {
        self.0.removals = DelayedRemovals::Ignore;
        self
    }

    const fn new(selection: Selection<G>) -> Self {
        Self(Scope {
            selection,
            removals: DelayedRemovals::Await,
        })
    }

    pub(super) fn removals(&self) -> DelayedRemovals {
        self.0.removals
    }

    /// The groups in the scope; `None` if it is not limited to groups.
    pub(in crate::delivery_tracker) fn group_names(&self) -> Option<&BTreeSet<G>> {
        match &self.0.selection {
            Selection::Groups(groups) => Some(groups),
            Selection::All | Selection::Nodes(_) => None,
        }
    }

    /// The node ids in the scope; `None` if it is not limited to nodes.
    pub(in crate::delivery_tracker) fn node_ids(&self) -> Option<&BTreeSet<String>> {
        match &self.0.selection {
            Selection::Nodes(ids) => Some(ids),
            Selection::All | Selection::Groups(_) => None,
        }
    }
}
