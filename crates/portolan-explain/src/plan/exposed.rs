//! The paths that one edit opens, or from which it takes a guard. One example would let `/admin` hide behind `/docs`.

use std::collections::HashSet;

use super::{RequestChange, RequestChangeKind};
use crate::model::digest;
use crate::{Explanation, HttpRequest};

/// The number of paths that an edit names, including its example.
const MAX_NAMED: usize = 10;

#[derive(Default)]
pub(super) struct ExposedPaths {
    ids: HashSet<u64>,
    /// The [digests of the paths](plain_path) in `named`.
    plain_paths: HashSet<u64>,
    /// The first ones, each with a request without secrets.
    named: Vec<(u64, HttpRequest)>,
    /// The same for further routes of a named path, such as one for each value of a header. They only get the places that are left.
    repeats: Vec<(u64, HttpRequest)>,
}

impl ExposedPaths {
    /// Whether [`add`](Self::add) would keep the request of this change.
    pub(super) fn would_name(&self, change: &RequestChange) -> bool {
        let is_repeat = self.plain_paths.contains(&plain_path(change));
        let list = if is_repeat {
            &self.repeats
        } else {
            &self.named
        };
        exposes(change) && list.len() < MAX_NAMED && !self.ids.contains(&path_id(change))
    }

    pub(super) fn add(&mut self, change: &RequestChange) {
        if !exposes(change) {
            return;
        }
        let id = path_id(change);
        if self.would_name(change) {
            let mut shown = change.clone();
            shown.redact();
            if self.plain_paths.insert(plain_path(change)) {
                self.named.push((id, shown.request));
            } else {
                self.repeats.push((id, shown.request));
            }
        }
        self.ids.insert(id);
    }

    /// The requests besides the example, and the number of the paths past the limit.
    pub(super) fn besides(self, example: u64) -> (Vec<HttpRequest>, usize) {
        let others = self
            .named
            .into_iter()
            .chain(self.repeats)
            .filter(|(id, _)| *id != example);
        let requests: Vec<_> = others
            .map(|(_, request)| request)
            .take(MAX_NAMED - 1)
            .collect();
        let omitted = self.ids.len().saturating_sub(1 + requests.len());
        (requests, omitted)
    }
}

pub(super) fn exposes(change: &RequestChange) -> bool {
    matches!(
        change.kind,
        RequestChangeKind::FilterLost | RequestChangeKind::Opened
    )
}

/// A path counts once for its routes, through whichever listener or domain.
pub(super) fn path_id(change: &RequestChange) -> u64 {
    digest(&(
        change.sides().map(Explanation::last_place),
        &change.request.target,
    ))
}

/// The digest of the path without its query, for whichever route and virtual host.
fn plain_path(change: &RequestChange) -> u64 {
    digest(&change.request.target.split('?').next())
}
