//! A claim only shows which of two configurations a node has if the node subscribes to a resource in which they differ.
//!
//! A SotW client gets no response for a change of other resources than its own, so it reports the older version for ever. A delta
//! client with such a subscription fits both configurations, and counts as having the served one.

use portolan_core::Resource;

use crate::configuration::ConfigId;
use crate::group::state::GroupState;
use crate::group::stream::Stream;

/// The resources that one of two configurations lacks, or has in another version.
#[derive(Debug, Default)]
pub(super) struct Difference(Vec<Resource>);

impl Difference {
    /// Empty if this replica lacks one of the configurations. It then concerns no stream, so no claim corrects a guess.
    pub(super) fn between(state: &GroupState, one: ConfigId, other: ConfigId) -> Self {
        let archive = &state.archive;
        let (Some(one), Some(other)) = (archive.filled(one), archive.filled(other)) else {
            return Self::default();
        };
        let mut resources = state.settings.types.changed(&one, &other);
        resources.extend(state.settings.types.changed(&other, &one));
        Self(resources)
    }

    pub(super) fn concerns(&self, stream: &Stream) -> bool {
        let mut resources = self.0.iter();
        resources.any(|resource| stream.subscriptions.includes(resource))
    }
}
