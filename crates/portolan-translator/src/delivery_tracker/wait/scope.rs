use std::collections::BTreeSet;

use portolan_core::GroupKey;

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
pub struct WaitScope<G>(Selection<G>);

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
        Self(Selection::All)
    }

    /// All nodes of these groups.
    #[must_use]
    pub fn groups(groups: impl IntoIterator<Item = G>) -> Self {
        Self(Selection::Groups(groups.into_iter().collect()))
    }

    /// The nodes with these ids, in any group.
    #[must_use]
    pub fn nodes(ids: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self(Selection::Nodes(ids.into_iter().map(Into::into).collect()))
    }

    /// The groups in the scope; `None` if it is not limited to groups.
    pub(in crate::delivery_tracker) fn group_names(&self) -> Option<&BTreeSet<G>> {
        match &self.0 {
            Selection::Groups(groups) => Some(groups),
            Selection::All | Selection::Nodes(_) => None,
        }
    }

    /// The node ids in the scope; `None` if it is not limited to nodes.
    pub(in crate::delivery_tracker) fn node_ids(&self) -> Option<&BTreeSet<String>> {
        match &self.0 {
            Selection::Nodes(ids) => Some(ids),
            Selection::All | Selection::Groups(_) => None,
        }
    }
}
