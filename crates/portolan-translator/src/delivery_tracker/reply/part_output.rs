//! The question that the status of a part asks about each stream, and the translator's help with the answer.

use portolan_analysis::pieces::Piece;
use portolan_core::{Generation, Name, Resource, Snapshot};

use crate::resource_types::{Key, Types};

/// The published result of a part: the resources that it adds, and its value, which other parts put into their resources.
#[derive(Debug)]
pub(crate) struct PartOutput<'a> {
    /// The first publication with the result.
    pub(crate) since: Generation,
    pub(crate) resources: &'a [Resource],
    /// The types of the resources that its value can be in.
    pub(crate) consumers: Types,
    /// The pieces that its value can be in. `None` if there are too many, so that `consumers` counts.
    pub(crate) places: Option<Vec<Place>>,
}

/// A piece that the value of a part can be in: a whole resource, or a virtual host or filter chain that a part has named.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) piece: Piece,
    /// The first publication in which the piece has the value.
    pub(crate) since: Generation,
}

/// The translator's knowledge of the results that a status counts.
pub(crate) trait PartContext {
    /// Whether parts name their pieces, so that a status must not have the NACK of another part.
    fn has_names(&self) -> bool;
    /// Whether steering serves this node a snapshot without the results.
    fn is_withheld_from(&self, node: &str) -> bool;
    /// Whether a snapshot that steering has chosen contains the results.
    fn is_in(&self, served: &Snapshot) -> bool;
    /// The virtual host or filter chain because of which a node began to reject a resource in this window.
    fn culprit(&self, resource: &Key, window: Window) -> Culprit;
    /// The resources that make a client subscribe to those of the results.
    fn referrers(&self) -> &[Referrer];
    fn counted_nacks(&self) -> CountedNacks {
        CountedNacks::All
    }
}

/// The NACKs that a status counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CountedNacks {
    /// Also those whose correction is in flight, so that a status does not flicker between two invalid versions.
    All,
    /// A node is pending while it may still accept the results. A verdict needs this, because it cannot be taken back.
    Final,
}

/// A resource that a client must have read before it subscribes to a resource of a result.
#[derive(Debug)]
pub(crate) struct Referrer {
    pub(crate) key: Key,
    /// The publication that added the resource of the result.
    pub(crate) since: Generation,
    /// The resource to which it refers.
    pub(crate) target: Key,
}

/// The publications among which a node began to reject a resource.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// The last publication before them.
    pub(crate) after: Option<Generation>,
    pub(crate) through: Generation,
}

/// The cause of a NACK within a resource.
#[derive(Clone, Debug)]
pub(crate) struct Culprit {
    /// `None` if it can be one of several.
    pub(crate) member: Option<Name>,
    /// The last publication of which the node has the resource.
    pub(crate) after: Option<Generation>,
    /// Whether all publications of the window were known. The stream then keeps this culprit while the NACK lasts, and never asks again.
    pub(crate) is_final: bool,
}
