//! The state that a transition passes to the next stream of its client, so that a reconnect does not extend a time limit.
//!
//! It contains times and names, but no snapshots: the server keeps it for an hour.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::time::Duration;

use portolan_core::{Name, Snapshot, TypeUrl};

use super::cluster_stream::ClusterStream;
use crate::transition::known_clusters::AnsweredClusters;
use crate::transition::plan::Key;
use crate::transition::waits::{BYTES_PER_NAME, Waits};

/// The clocks of a stream's delays, for its next stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Clocks {
    pub(in crate::transition) waits: Waits,
    pub(in crate::transition) removals: BTreeMap<Key, RemovalClock>,
    /// A unit was sent before its clusters were active, and they may still be warming. The client's version of it may not work,
    /// so no unit waits while the client reconnects.
    pub(in crate::transition) has_stepped_aside: bool,
    /// Whether the next stream can expect a request for clusters.
    pub(in crate::transition) cluster_stream: ClusterStream,
    /// The client has not answered a response with clusters. If one of them is warming, the next stream starts without clusters.
    pub(in crate::transition) may_be_warming: bool,
    /// The clusters that are active meanwhile, if the server knows them.
    pub(in crate::transition) answered_clusters: Option<AnsweredClusters>,
}

impl Clocks {
    /// Whether the next stream needs none of this.
    pub(crate) fn is_empty(&self) -> bool {
        let may_start_without_clusters =
            self.may_be_warming || self.cluster_stream == ClusterStream::Elsewhere;
        self.waits.is_empty()
            && self.removals.is_empty()
            && !self.has_stepped_aside
            && !may_start_without_clusters
    }

    /// The approximate size in memory, in bytes.
    pub(crate) fn size(&self) -> usize {
        let mut size = self.waits.size();
        for (_, name) in self.removals.keys() {
            size += name.len() + BYTES_PER_NAME;
        }
        if let Some(answered) = &self.answered_clusters {
            size += answered.size();
        }
        size
    }
}

/// The times of one delayed removal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::transition) struct RemovalClock {
    /// The start of the time limit for a client that does not answer or unsubscribe.
    pub(in crate::transition) since: Option<Duration>,
    /// The end of the grace period or drain time, once it has started.
    pub(in crate::transition) due: Option<Duration>,
}

/// The clocks of the client's previous stream, until the client has requested all its types on this one.
#[derive(Debug, Default)]
pub(in crate::transition) struct PreviousClocks(Option<Box<Clocks>>);

impl PreviousClocks {
    pub(in crate::transition) fn new(clocks: Box<Clocks>) -> Self {
        Self(Some(clocks))
    }

    pub(in crate::transition) fn forget(&mut self) {
        self.0 = None;
    }

    /// A copy of all clocks.
    pub(in crate::transition) fn clocks(&self) -> Clocks {
        self.0.as_deref().cloned().unwrap_or_default()
    }

    /// A copy of the clocks of the delayed units.
    pub(in crate::transition) fn waits(&self) -> Waits {
        match &self.0 {
            Some(clocks) => clocks.waits.clone(),
            None => Waits::default(),
        }
    }

    /// See [`Waits::are_under`].
    pub(in crate::transition) fn waited_under(
        &self,
        snapshot: &Snapshot,
        matters: impl Fn(&TypeUrl) -> bool,
    ) -> bool {
        let clocks = self.0.as_ref();
        clocks.is_some_and(|clocks| clocks.waits.are_under(snapshot, matters))
    }

    pub(in crate::transition) fn has_stepped_aside(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|clocks| clocks.has_stepped_aside)
    }

    pub(in crate::transition) fn answered_clusters(&self) -> Option<&AnsweredClusters> {
        self.0.as_ref()?.answered_clusters.as_ref()
    }

    /// The clock of a resource whose removal the stream delayed.
    pub(in crate::transition) fn removal_clock(
        &self,
        url: &TypeUrl,
        name: &Name,
    ) -> Option<RemovalClock> {
        let clocks = self.0.as_ref()?;
        clocks.removals.get(&(url.clone(), name.clone())).copied()
    }

    /// The resources of a type whose removal the stream delayed.
    pub(in crate::transition) fn removals(&self, url: &TypeUrl) -> impl Iterator<Item = &Name> {
        let keys = self.0.iter().flat_map(|clocks| clocks.removals.keys());
        keys.filter(move |(type_url, _)| type_url == url)
            .map(|(_, name)| name)
    }
}
