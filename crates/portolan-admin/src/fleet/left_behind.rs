//! Finds the disconnected nodes that may still run, and that lack a change.
//!
//! A proxy that closes its connection was stopped or reconnects, whatever it was doing at that moment. Only one that has stopped
//! answering can go on serving an old configuration.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use portolan_cache::PastPublication;
use portolan_server::EndedStream;
use portolan_steering::ConfigId;

use crate::diagnoses::Origins;
use crate::history::describe_updates;

/// The streams of a node that end within this time belong to one disconnect.
const SAME_DISCONNECT: Duration = Duration::from_secs(1);

/// Judges ended streams, oldest first.
pub(super) struct LeftBehind<'a> {
    origins: &'a Origins,
    groups: HashMap<&'a str, GroupPast>,
    /// By node. Without ADS, the last stream of a node need not be the one that lacked the change.
    outdated_ends: HashMap<&'a str, SystemTime>,
}

impl<'a> LeftBehind<'a> {
    pub(super) fn new(origins: &'a Origins) -> Self {
        Self {
            origins,
            groups: HashMap::new(),
            outdated_ends: HashMap::new(),
        }
    }

    pub(super) fn includes(&mut self, stream: &'a EndedStream) -> bool {
        if !stream.was_unresponsive() {
            return false;
        }
        let end = stream.ended();
        let mut is_group_newer = false;
        let mut is_reverted = false;
        if let Some(group) = stream.group() {
            let read = || GroupPast::read(self.origins, group);
            let past = self.groups.entry(group).or_insert_with(read);
            is_group_newer = past.last_publication.is_some_and(|last| last > end);
            is_reverted = stream
                .last_complete()
                .is_some_and(|time| past.has_returned_to(time));
        }
        if stream.was_outdated() && !is_reverted {
            self.outdated_ends.insert(stream.node(), end);
        }
        let outdated_end = self.outdated_ends.get(stream.node());
        let was_outdated = outdated_end.is_some_and(|other| end < *other + SAME_DISCONNECT);
        was_outdated || (is_group_newer && !is_reverted)
    }
}

/// Both lists are oldest first. They have the start of each period, and whether its content equals the present one.
#[derive(Default)]
struct GroupPast {
    last_publication: Option<SystemTime>,
    publications: Vec<(SystemTime, bool)>,
    /// Empty without steering.
    served: Vec<(SystemTime, bool)>,
}

impl GroupPast {
    fn read(origins: &Origins, group: &str) -> Self {
        let store = origins.groups.as_ref();
        let publications = store.and_then(|store| store.publications(group));
        let publications = publications.unwrap_or_default();
        let Some(last) = publications.last() else {
            return Self::default();
        };
        let steering = origins.steering.as_ref();
        let config = |past: &PastPublication| match steering {
            Some(steering) => steering.config_id(past.snapshot()),
            None => ConfigId::of(past.snapshot()),
        };
        let placement = steering.and_then(|steering| steering.placement(group));
        let served = placement.map_or_else(|| config(last), |placement| placement.served);
        let period = |past: &PastPublication| {
            let is_present = config(past) == served
                && describe_updates(past.snapshot(), last.snapshot(), steering).is_none();
            Some((past.published()?, is_present))
        };
        let periods = steering.map(|steering| steering.served_periods(group));
        let periods = periods.into_iter().flatten();
        Self {
            last_publication: last.published(),
            publications: publications.iter().filter_map(period).collect(),
            served: periods.map(|(id, since)| (since, id == served)).collect(),
        }
    }

    /// Whether the group serves what each of its nodes was assigned at this time. During a rollout or a rollback, the two lists
    /// differ, and a node could have had either configuration.
    fn has_returned_to(&self, time: SystemTime) -> bool {
        let is_present = |periods: &[(SystemTime, bool)]| {
            let period = periods.iter().rfind(|(since, _)| *since <= time);
            period.is_some_and(|(_, is_present)| *is_present)
        };
        is_present(&self.publications) && (self.served.is_empty() || is_present(&self.served))
    }
}
