//! The log of resolutions that ended without an answer of the source.

use std::collections::BTreeMap;
use std::time::Duration;

use portolan_core::GroupKey;
use portolan_core::internal::LogLimit;
use portolan_core::node_hash::group_name;

use super::resolution::RequestedName;

/// The failures that are not logged yet, by their reason. They are collected under the lock of the names, and logged without it.
#[derive(Debug)]
pub(super) struct Failures<K>(BTreeMap<&'static str, Failure<K>>);

/// The first of the failures that have the same reason.
#[derive(Debug)]
struct Failure<K> {
    requested: RequestedName<K>,
    /// The text of the resolver, if it returned one.
    error: Option<String>,
    count: usize,
}

impl<K> Default for Failures<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: GroupKey> Failures<K> {
    pub(super) fn add(
        &mut self,
        reason: &'static str,
        requested: &RequestedName<K>,
        error: Option<String>,
    ) {
        let failure = self.0.entry(reason).or_insert_with(|| Failure {
            requested: requested.clone(),
            error,
            count: 0,
        });
        failure.count += 1;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Writes at most one line per minute for each reason. Clients choose the names, so these do not count as causes.
    pub(super) fn log(self, limit: &mut LogLimit, now: Duration) {
        for (reason, failure) in self.0 {
            for _ in 0..failure.count {
                let Some(suppressed) = limit.next_line_for(reason, now) else {
                    continue;
                };
                tracing::warn!(
                    reason,
                    group = LogLimit::cut(group_name(&failure.requested.group)),
                    type_url = failure.requested.type_url.as_str(),
                    name = LogLimit::cut(&failure.requested.name),
                    error = failure.error.as_ref().map(LogLimit::cut),
                    suppressed,
                    "lookup failed"
                );
            }
        }
    }
}
