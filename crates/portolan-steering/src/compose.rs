//! Combines a configuration with the other types of the newest snapshot.

use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT};
use portolan_core::{Reference, References, Resource, Snapshot};

use crate::config::{STEERED, set_of};

/// Returns `model` with the configuration of `config`. Clusters that the model does not have get their endpoints from the
/// first of the `earlier` snapshots that has them.
pub(crate) fn compose(
    config: &Snapshot,
    model: &Snapshot,
    earlier: &[&Snapshot],
    references: &dyn References,
) -> Snapshot {
    let mut out = model.rebuild(STEERED.iter().cloned());
    let mut differing = Vec::new();
    for url in &STEERED {
        let Some(set) = config.set(url).or_else(|| model.set(url)) else {
            continue;
        };
        differing.extend_from_slice(set.diff_from(&set_of(model, url)).upserts());
        out.put_set(url, set.clone())
            .expect("the set has this type in its snapshot");
        if let Some(label) = config.label(url) {
            out.set_label(url, label);
        }
    }
    let is_abandoned = |reference: &Reference| {
        let (url, name) = (reference.target(), reference.name());
        [ENDPOINT, LOCALITY_ENDPOINT].contains(url)
            && model.referrers(references, url, name).next().is_none()
    };
    add_missing(&out.build(), differing, earlier, references, is_abandoned)
}

/// Adds the missing resources that `referrers` need, directly or indirectly, from the first of the `donors` that has them.
pub(crate) fn add_missing(
    snapshot: &Snapshot,
    mut referrers: Vec<Resource>,
    donors: &[&Snapshot],
    references: &dyn References,
    follows: impl Fn(&Reference) -> bool,
) -> Snapshot {
    let mut out = snapshot.edit();
    while let Some(referrer) = referrers.pop() {
        for reference in referrer.facts(references).references() {
            let find = |snapshot: &Snapshot| {
                let found = snapshot
                    .set(reference.target())?
                    .identified_by(reference.name());
                Some(found.cloned().collect::<Vec<_>>()).filter(|found| !found.is_empty())
            };
            if snapshot.set(reference.target()).is_none()
                || find(snapshot).is_some()
                || !follows(reference)
            {
                continue;
            }
            for resource in donors.iter().copied().find_map(find).unwrap_or_default() {
                if out.insert_shared(resource.clone()).is_ok() {
                    referrers.push(resource);
                }
            }
        }
    }
    out.build()
}

/// Replaces the resources that a store left out by those of `model`, or removes them if the model does not have them either.
pub(crate) fn fill_gaps(stored: &Snapshot, model: &Snapshot) -> Snapshot {
    let gaps = stored.sets().filter(|(_, set)| set.has_pending());
    stored.with_sets(gaps.map(|(url, set)| {
        let mut filled = set.edit();
        for name in set.pending() {
            match model.lookup(url, name).present() {
                Some(resource) => filled.upsert(resource.clone()),
                None => filled.remove(name),
            };
        }
        (url.clone(), filled.finish())
    }))
}
