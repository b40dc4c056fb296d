use std::sync::Arc;

use portolan_core::Source;

use super::clashes::Clashes;
use super::merged::Unions;
use super::part_queue::PartQueue;
use super::plan::Plan;

/// The state that all streams of a cache share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) names: Box<[Box<str>]>,
    pub(super) sources: Box<[Arc<dyn Source>]>,
    pub(super) plan: Plan,
    pub(super) queue: Arc<PartQueue>,
    pub(super) unions: Unions,
    pub(super) clashes: Clashes,
}
