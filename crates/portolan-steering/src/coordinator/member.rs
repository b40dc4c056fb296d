use std::sync::Arc;

use crate::driver::Driver;
use crate::group::GroupSummary;

/// The number of groups that are visited before other tasks run.
pub(crate) const BATCH: usize = 64;

/// A group with its state at the start of a pass.
pub(super) type Member = (Arc<Driver>, GroupSummary);
