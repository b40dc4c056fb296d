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
///     let edge = WaitScope::groups(["edge".to_owned()]).with_min_nodes(2);
///     let report = publisher.wait(edge, Duration::from_secs(30)).await?;
///     if !report.is_accepted() {
///         return Err(report.to_string().into());
///     }
///     Ok(())
/// }
/// ```
///
/// Only nodes that are connected when the wait starts count. [`with_min_nodes`](Self::with_min_nodes) delays that start.
#[derive(Clone, Debug)]
pub struct WaitScope<G>(Scope<G>);

#[derive(Clone, Debug)]
struct Scope<G> {
    selection: Selection<G>,
    removals: DelayedRemovals,
    min_nodes: usize,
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

    /// All nodes of these groups. The wait does not depend on the translations of other groups.
    #[must_use]
    pub fn groups(groups: impl IntoIterator<Item = G>) -> Self {
        Self::new(Selection::Groups(groups.into_iter().collect()))
    }

    /// The nodes with these ids, in any group. The wait depends only on the translations of their groups.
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

    /// First waits until at least this many nodes of the scope are connected, within the same deadline. The wait then covers all
    /// nodes that are connected at that time. If too few connect, the report has [missing nodes](crate::WaitReport::missing_nodes) and
    /// is not accepted. Default: 0, so a wait without nodes is accepted immediately.
    ///
    /// A proxy keeps serving its old configuration while it is disconnected, for example after a restart of the server. If you shut
    /// a backend down after the wait, pass the number of proxies that use this server. Proxies of one group that share a node ID
    /// count as one node. In a scope of [`nodes`](Self::nodes), each ID counts once.
    ///
    /// ```
    /// use portolan_translator::WaitScope;
    ///
    /// let both = WaitScope::<String>::nodes(["edge-1", "edge-2"]).with_min_nodes(2);
    /// ```
    #[must_use]
    pub const fn with_min_nodes(mut self, nodes: usize) -> Self {
        self.0.min_nodes = nodes;
        self
    }

    const fn new(selection: Selection<G>) -> Self {
        Self(Scope {
            selection,
            removals: DelayedRemovals::Await,
            min_nodes: 0,
        })
    }

    pub(super) fn removals(&self) -> DelayedRemovals {
        self.0.removals
    }

    pub(super) fn min_nodes(&self) -> usize {
        self.0.min_nodes
    }

    /// The groups whose translations the wait depends on; `None` for all groups. `connected` are the groups with nodes in the scope.
    pub(crate) fn groups_to_flush(&self, connected: &[G]) -> Option<Vec<G>> {
        match &self.0.selection {
            Selection::All => None,
            Selection::Groups(groups) => Some(groups.iter().cloned().collect()),
            Selection::Nodes(_) => Some(connected.to_vec()),
        }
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
