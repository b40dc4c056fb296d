//! Virtual hosts that are sent only on demand, although no listener can request one.

use portolan_core::well_known::{EXTENSION_CONFIG, LISTENER, VIRTUAL_HOST};
use portolan_core::{Resource, Snapshot};

use crate::change::EntryChange;

/// Envoy requests a virtual host only through this HTTP filter. The name also appears in a `TypedStruct`.
const ON_DEMAND_FILTER: &[u8] = b"envoy.extensions.filters.http.on_demand.v3.OnDemand";

/// Remembers whether the listeners lack the filter, so that a change of a virtual host does not read them again.
#[derive(Debug, Default)]
pub(crate) struct OnDemandHosts {
    /// `None` while the snapshots have no virtual hosts.
    lacks_filter: Option<bool>,
}

impl OnDemandHosts {
    /// The virtual hosts whose verdict can have changed, each with whether it is unreachable.
    pub(crate) fn update<'a>(
        &mut self,
        changes: &'a [EntryChange],
        next: &'a Snapshot,
    ) -> Vec<(&'a Resource, bool)> {
        let before = self.lacks_filter.take();
        let Some(hosts) = next.set(&VIRTUAL_HOST).filter(|set| !set.is_empty()) else {
            return Vec::new();
        };
        let changes_filters = changes
            .iter()
            .any(|change| change.type_url == LISTENER || change.type_url == EXTENSION_CONFIG);
        let lacks_filter = match before {
            Some(known) if !changes_filters => known,
            _ => listeners_lack_filter(next),
        };
        self.lacks_filter = Some(lacks_filter);
        let verdict = |host: &'a Resource| (host, lacks_filter && host.on_demand());
        if before != self.lacks_filter {
            return hosts.iter().map(verdict).collect();
        }
        let changed = changes
            .iter()
            .filter(|change| change.type_url == VIRTUAL_HOST);
        changed
            .filter_map(|change| change.new.as_ref())
            .map(verdict)
            .collect()
    }
}

/// A snapshot without listeners proves nothing, because the proxies then have theirs from elsewhere.
fn listeners_lack_filter(snapshot: &Snapshot) -> bool {
    let Some(listeners) = snapshot.set(&LISTENER).filter(|set| !set.is_empty()) else {
        return false;
    };
    let discovered = snapshot.set(&EXTENSION_CONFIG).into_iter();
    let mut resources = listeners
        .iter()
        .chain(discovered.flat_map(|set| set.iter()));
    !resources.any(|resource| {
        let body = resource.body();
        body.windows(ON_DEMAND_FILTER.len())
            .any(|window| window == ON_DEMAND_FILTER)
    })
}
