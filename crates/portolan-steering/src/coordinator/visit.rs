//! The start of a pass, which takes a summary of each group. The rest of the pass locks a group only if it needs the details.

use std::sync::Arc;

use tokio::task::yield_now;

use crate::driver::Driver;
use crate::fleet::View;
use crate::group::GroupSummary;

/// The number of groups that are visited before other tasks run.
pub(crate) const BATCH: usize = 64;

/// A group with its state at the start of a pass. The group can change while the pass yields.
pub(super) struct Visited {
    pub(super) driver: Arc<Driver>,
    pub(super) summary: GroupSummary,
}

pub(super) async fn visit_all(drivers: &[Arc<Driver>], view: &View) -> Vec<Visited> {
    let mut groups = Vec::with_capacity(drivers.len());
    for batch in drivers.chunks(BATCH) {
        for driver in batch {
            let summary = driver.group().summary(view);
            let driver = Arc::clone(driver);
            groups.push(Visited { driver, summary });
        }
        yield_now().await;
    }
    groups
}

/// The first step that selects a node of this replica by its attributes.
pub(super) fn first_labelled_step(groups: &[Visited]) -> Option<usize> {
    groups
        .iter()
        .filter_map(|group| group.summary.first_step)
        .min()
}
