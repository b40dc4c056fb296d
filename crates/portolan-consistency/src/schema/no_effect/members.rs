//! The members of an aggregate or composite cluster.
//!
//! The router takes the upstream HTTP filters from the cluster that the route names, so those of a member do not run. A missing
//! credential then first shows when that member takes over.

use portolan_core::internal::text::cut_chars;
use portolan_core::{Name, Resource};

use super::clusters::upstream_filters;
use super::fault::{Fault, MAX_NAME};
use super::fields::{aggregate, cluster, composite, composite_member};
use super::read::read;
use crate::schema::structure::Body;

/// The last filter of each list, which only sends the request.
const CODEC: &str = "upstream_codec";

/// The members in the configuration of a cluster type, each with the path to its name.
pub(super) fn members_of(message: &str, config: Body<'_>) -> Vec<(String, Name)> {
    let mut members = Vec::new();
    if message == aggregate::TYPE {
        for (at, name) in config.all(aggregate::MEMBERS).enumerate() {
            members.push((format!("clusters[{at}]"), name.as_text().into()));
        }
    } else {
        for (at, entry) in config.all(composite::MEMBERS).enumerate() {
            let name = entry.text(composite_member::NAME);
            members.push((format!("clusters[{at}].name"), name.into()));
        }
    }
    members
}

/// Reports the first filter of `member` for which `owner` has none of the same name and type.
pub(super) fn skipped_filter(owner: &Resource, member: &Resource) -> Option<Fault> {
    let mut filters = upstream_filters(member).known;
    filters.retain(|filter| filter.package != Some(CODEC));
    if filters.is_empty() {
        return None;
    }
    let running = read(cluster::TYPE, &owner.body()).filters.known;
    let skipped = filters.iter().find(|filter| {
        !running
            .iter()
            .any(|own| own.name == filter.name && own.package == filter.package)
    })?;
    let name = cut_chars(&skipped.name, MAX_NAME);
    let fault = Fault::new(
        format!(
            "Envoy does not run this member's upstream filter {name:?} for the requests of this cluster"
        ),
        "use build::failover, or a priority_group cluster specifier; if all members need the filter, add it to this cluster",
    );
    Some(fault.with_value(member.name()))
}
