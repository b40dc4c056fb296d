//! Combines a configuration with the other types of the newest snapshot.

use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT, SECRET};
use portolan_core::{Name, References, Resource, Snapshot, Strength, TypeUrl};

use super::set_of;
use crate::settings::Settings;

/// Returns `model` with the configuration of `config`.
///
/// If the model removed endpoints or a secret together with all references to them, they come from the first of the `earlier`
/// snapshots that has them. If the model still refers to them, their removal is meant for the nodes, and passes.
pub(crate) fn compose<'a>(
    config: &Snapshot,
    model: &Snapshot,
    earlier: impl IntoIterator<Item = &'a Snapshot> + Clone,
    settings: &Settings,
) -> Snapshot {
    let (types, references) = (&settings.types, &*settings.references);
    let mut out = model.rebuild(types.iter().cloned());
    let mut differing = Vec::new();
    for url in types.iter() {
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
    add_abandoned(&out.build(), differing, model, earlier, references)
}

/// Adds the endpoints and secrets that `referrers` need, directly or indirectly, and to which the `model` no longer refers. Each comes
/// from the first of the `donors` that has it.
fn add_abandoned<'a>(
    snapshot: &Snapshot,
    mut referrers: Vec<Resource>,
    model: &Snapshot,
    donors: impl IntoIterator<Item = &'a Snapshot> + Clone,
    references: &dyn References,
) -> Snapshot {
    let followed_types = [ENDPOINT, LOCALITY_ENDPOINT, SECRET];
    let mut out = snapshot.edit();
    while let Some(referrer) = referrers.pop() {
        for reference in referrer.facts(references).references() {
            let url = reference.target();
            let name = reference.name();
            // This comes first, because a route configuration refers to all its clusters, and each lookup takes time.
            if !followed_types.contains(url) {
                continue;
            }
            let find = |snapshot: &Snapshot| {
                let found = snapshot.set(url)?.identified_by(name);
                Some(found.cloned().collect::<Vec<_>>()).filter(|found| !found.is_empty())
            };
            let is_missing = snapshot.set(url).is_some() && find(snapshot).is_none();
            let is_abandoned =
                is_missing && model.referrers(references, url, name).next().is_none();
            if !is_abandoned {
                continue;
            }
            for resource in donors
                .clone()
                .into_iter()
                .find_map(find)
                .unwrap_or_default()
            {
                if out.insert_shared(resource.clone()).is_ok() {
                    referrers.push(resource);
                }
            }
        }
    }
    out.build()
}

/// The secrets that `config` needs, and that the model has removed together with all references to them. Each one comes with a
/// resource that refers to it.
pub(crate) fn removed_secrets(
    config: &Snapshot,
    model: &Snapshot,
    settings: &Settings,
) -> Vec<(Resource, Name)> {
    let Some(secrets) = model.set(&SECRET) else {
        return Vec::new();
    };
    let (mut removed, references) = (Vec::new(), &*settings.references);
    for resource in settings.types.changed(config, model) {
        let needed = resource.facts(references).references().iter();
        for reference in
            needed.filter(|it| *it.target() == SECRET && it.strength() == Strength::Hard)
        {
            // A configuration from a store has no secrets. Another server or cache may provide this one.
            let name = reference.name();
            let was_ours = config.lookup(&SECRET, name).present().is_some()
                || (!reference.is_on_own_stream() && !secrets.is_empty());
            if was_ours
                && secrets.identified_by(name).next().is_none()
                && model.referrers(references, &SECRET, name).next().is_none()
            {
                removed.push((resource.clone(), name.clone()));
            }
        }
    }
    removed
}

/// Returns a snapshot that does not contain these types, so that clients keep their resources of them.
pub(crate) fn without_types(snapshot: &Snapshot, types: &[TypeUrl]) -> Snapshot {
    let mut out = Snapshot::builder();
    out.set_coverage(
        types
            .iter()
            .fold(snapshot.coverage().clone(), |coverage, url| {
                coverage.without(url)
            }),
    );
    for (url, set) in snapshot.sets().filter(|(url, _)| !types.contains(url)) {
        out.put_set(url, set.clone())
            .expect("the set has this type in its snapshot");
        if let Some(label) = snapshot.label(url) {
            out.set_label(url, label);
        }
    }
    out.build()
}

/// Returns a snapshot that contains at most these types.
pub(crate) fn with_types<'a>(
    snapshot: &Snapshot,
    types: impl IntoIterator<Item = &'a TypeUrl>,
) -> Snapshot {
    let mut out = Snapshot::builder();
    out.cover_only([]);
    for url in types {
        if let Some(set) = snapshot.set(url) {
            out.cover_only([url.clone()]);
            out.put_set(url, set.clone())
                .expect("the set has this type in its snapshot");
        }
    }
    out.build()
}
