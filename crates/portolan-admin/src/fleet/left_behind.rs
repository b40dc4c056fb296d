//! Finds the disconnected nodes that may still run, and that lack a change.
//!
//! A proxy that closes its connection was stopped or reconnects, whatever it was doing at that moment. Only one that has stopped
//! answering can go on serving an old configuration.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use portolan_server::EndedStream;

use crate::groups::GroupStore;

/// The streams of a node that end within this time belong to one disconnect.
const SAME_DISCONNECT: Duration = Duration::from_secs(1);

/// Judges ended streams, oldest first.
pub(super) struct LeftBehind<'a> {
    groups: Option<&'a dyn GroupStore>,
    last_publications: HashMap<&'a str, Option<SystemTime>>,
    /// By node. Without ADS, the last stream of a node need not be the one that lacked the change.
    outdated_ends: HashMap<&'a str, SystemTime>,
}

impl<'a> LeftBehind<'a> {
    pub(super) fn new(groups: Option<&'a dyn GroupStore>) -> Self {
        Self {
            groups,
            last_publications: HashMap::new(),
            outdated_ends: HashMap::new(),
        }
    }

    pub(super) fn includes(&mut self, stream: &'a EndedStream) -> bool {
        if !stream.was_unresponsive() {
            return false;
        }
        let end = stream.ended();
        if stream.was_outdated() {
            self.outdated_ends.insert(stream.node(), end);
        }
        let outdated_end = self.outdated_ends.get(stream.node());
        if outdated_end.is_some_and(|other| end < *other + SAME_DISCONNECT) {
            return true;
        }
        let published = stream
            .group()
            .and_then(|group| self.last_publication(group));
        published.is_some_and(|published| published > end)
    }

    fn last_publication(&mut self, group: &'a str) -> Option<SystemTime> {
        let groups = self.groups?;
        let read = || groups.publications(group)?.last()?.published();
        *self.last_publications.entry(group).or_insert_with(read)
    }
}
