//! Reads the references of a large route configuration from its shared virtual hosts.

use portolan_core::internal::{Composed, Shape};
use portolan_core::{Facts, Resource};

use super::{schema, walk};

/// Above this number of segments, only a check computes the shape. The outlines of a gateway's hosts would add a quarter to the heap of a
/// bare cache, whereas the sidecars of a mesh share theirs.
const MAX_UNCHECKED_SEGMENTS: usize = 1000;

/// The names, domains and references of the hosts. `None` if the route configuration or one of its hosts is malformed.
#[must_use]
pub fn shape_of(routes: &Composed) -> Option<&Shape> {
    routes.shape(walk::facts_of_segment)
}

/// The facts of a divided route configuration, if they are exactly those of its hosts.
pub(super) fn facts(resource: &Resource) -> Option<Facts> {
    let routes = Composed::if_divided(resource)?;
    if routes.segments().len() > MAX_UNCHECKED_SEGMENTS && !routes.knows_shape() {
        return None;
    }
    let rest = routes.rest().bytes();
    // With this field, Envoy needs the clusters of the hosts' mirrors.
    if walk::is_on(rest, schema::VALIDATE_CLUSTERS.1).ok()? {
        return None;
    }
    let of_rest = walk::facts_of_segment(rest)?;
    if !of_rest.references().is_empty() || of_rest.may_choose_cluster() {
        return None;
    }
    shape_of(routes)?.facts().cloned()
}
