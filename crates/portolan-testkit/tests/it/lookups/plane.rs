//! An on-demand cache whose lookups the test starts and ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_cache::internal::{Step, Ticket};
use portolan_cache::{
    OnDemandCache, OnDemandCacheReader, OnDemandCacheWriter, OnDemandLimits, Resolution,
    Resolutions, SnapshotCache,
};
use portolan_core::node_hash::Constant;
use portolan_core::well_known::{LISTENER, VIRTUAL_HOST};
use portolan_core::{Name, Resource, Snapshot};

const SLOTS: usize = 4;

pub(super) struct Plane {
    pub(super) writer: OnDemandCacheWriter<()>,
    pub(super) reader: OnDemandCacheReader<Constant<()>>,
    pub(super) resolutions: Resolutions<()>,
    pub(super) running: BTreeMap<Ticket, Lookup>,
    pub(super) now: Duration,
    started: BTreeSet<Ticket>,
}

pub(super) struct Lookup {
    pub(super) name: Name,
    /// The content of the source at the start of the lookup.
    pub(super) found: Option<Resource>,
    pub(super) is_repeated: bool,
}

impl Plane {
    /// The queue is so short that a few clients fill it after a restart.
    pub(super) fn new() -> Self {
        let limits = OnDemandLimits::default()
            .with_at_once(SLOTS)
            .with_waiting(10)
            .with_kept(2);
        let cache = OnDemandCache::new(
            SnapshotCache::new(Constant::new(())),
            [LISTENER, VIRTUAL_HOST],
        );
        let (writer, reader, resolutions) = cache
            .with_limits(limits)
            .with_base(Snapshot::empty())
            .split();
        Self {
            writer,
            reader,
            resolutions,
            running: BTreeMap::new(),
            now: Duration::ZERO,
            started: BTreeSet::new(),
        }
    }

    /// Starts and cancels the lookups that are due.
    pub(super) fn take_steps(&mut self, find: impl Fn(&Name) -> Option<Resource>) {
        while let Some(step) = self.resolutions.next(self.now) {
            match step {
                Step::Resolve(ticket, requested) => {
                    let lookup = Lookup {
                        found: find(&requested.name),
                        name: requested.name,
                        is_repeated: !self.started.insert(ticket),
                    };
                    self.running.insert(ticket, lookup);
                }
                Step::Cancel(ticket) | Step::Release(ticket, _) => {
                    self.running.remove(&ticket);
                }
                other => panic!("{other:?}"),
            }
        }
        assert!(self.running.len() <= SLOTS);
        let repeated = self.running.values().filter(|lookup| lookup.is_repeated);
        assert!(
            repeated.count() <= SLOTS / 2,
            "repeated lookups exceed their half"
        );
    }
}

pub(super) fn resolution(found: Option<Resource>) -> Resolution {
    found.map_or_else(Resolution::absent, Resolution::found)
}
