use std::sync::{Arc, OnceLock};

use portolan_core::well_known::{CLUSTER, ENDPOINT, SECRET};
use portolan_core::{Resource, ResourceSet, Snapshot};
use portolan_references::pieces::Piece;

use crate::archive::Archive;
use crate::compose::{compose, removed_secrets, with_types, without_types};
use crate::config::{ConfigId, describe, set_of};
use crate::quarantine::{Finding, Units, withhold};
use crate::settings::Settings;

/// A snapshot for some nodes of a group.
#[derive(Clone, Debug)]
pub(super) struct Variant {
    /// The configuration that it was made from.
    pub(super) origin: ConfigId,
    /// Differs from `origin` if parts are withheld.
    pub(super) content: ConfigId,
    pub(super) snapshot: Snapshot,
    /// Describes a secret that this replica lacks. The variant would break nodes that have it.
    pub(super) lack: Option<Arc<str>>,
    /// The pieces that the quarantine leaves out, because its voters had no earlier version of an invalid part.
    pub(super) left_out: Arc<[Piece]>,
    /// The snapshot without the types in which a store left out resources, because a response would delete these.
    without_gaps: Option<Snapshot>,
    without_model_source: Arc<OnceLock<Snapshot>>,
}

impl Variant {
    /// Combines a configuration with the other types of the model.
    pub(super) fn new(
        origin: ConfigId,
        config: Snapshot,
        archive: &Archive,
        settings: &Settings,
    ) -> Self {
        let snapshots = archive.configs().map(|config| &config.snapshot);
        let snapshots: Vec<_> = snapshots.chain([&config]).collect();
        let (model, mut lack) = (snapshots[0], None);
        let snapshot = match model.id() == config.id() {
            true => config.clone(),
            false => {
                let snapshot = compose(&config, model, &snapshots[1..], settings);
                let mut removed = removed_secrets(&config, model, settings).into_iter();
                let removed = removed.find(|(_, name)| !has_secret(&snapshot, name));
                lack = removed.map(|(resource, name)| needs_secret(&resource, &name).into());
                snapshot
            }
        };
        Self {
            origin,
            content: archive.types.id(&snapshot),
            snapshot,
            lack,
            left_out: Arc::default(),
            without_gaps: None,
            without_model_source: Arc::default(),
        }
    }

    /// Takes the endpoints and secrets of a new model.
    pub(super) fn update(&mut self, archive: &Archive, settings: &Settings) {
        *self = Self {
            left_out: Arc::clone(&self.left_out),
            ..Self::new(self.origin, self.snapshot.clone(), archive, settings)
        };
    }

    /// The variant for a node that has resources, or `None` if the node must keep its configuration.
    pub(super) fn for_running_node(mut self) -> Option<Self> {
        self.snapshot = self.without_gaps.take().unwrap_or(self.snapshot);
        self.lack.is_none().then_some(self)
    }

    /// The snapshot for a node that may have newer endpoints than the stored model. It only has the endpoints of the clusters
    /// that differ from that model, because the node waits for them.
    pub(super) fn without_model_source(&self, model: &Snapshot, settings: &Settings) -> Snapshot {
        let references = &*settings.references;
        let build = || {
            let (clusters, stored) = (
                set_of(&self.snapshot, &CLUSTER),
                set_of(&self.snapshot, &ENDPOINT),
            );
            let mut endpoints = stored.edit();
            let needed = |cluster: &Resource| {
                Vec::from_iter(cluster.facts(references).references_to(&ENDPOINT).cloned())
            };
            for name in clusters.iter().flat_map(needed) {
                endpoints.upsert(
                    Resource::pending(&ENDPOINT, name).expect("the name is that of a reference"),
                );
            }
            for name in clusters
                .diff_from(&set_of(model, &CLUSTER))
                .upserts()
                .iter()
                .flat_map(needed)
            {
                stored
                    .get(&name)
                    .into_iter()
                    .for_each(|resource| _ = endpoints.upsert(resource.clone()));
            }
            with_types(&self.snapshot, settings.types.iter())
                .with_sets([(ENDPOINT, endpoints.finish())])
        };
        self.without_model_source.get_or_init(build).clone()
    }

    /// Handles the names that stand for resources which a store left out. New nodes start without these resources.
    fn close_gaps(&mut self, archive: &Archive) {
        let (Some(model), Some(config)) = (archive.model(), archive.config(self.origin)) else {
            return;
        };
        let gaps = archive
            .types
            .iter()
            .filter(|url| set_of(&self.snapshot, url).has_pending());
        let gaps: Vec<_> = gaps.cloned().collect();
        for url in &gaps {
            let set = set_of(&self.snapshot, url);
            // Nodes with the model need no response for a type that is equal in it.
            let is_as_in_model = set.same_content(&set_of(&model.snapshot, url))
                && config.omitted.get(url) == model.omitted.get(url);
            if let Some(name) = set.pending().next().filter(|_| !is_as_in_model) {
                let resource = describe(url.as_str(), name);
                self.lack =
                    Some(format!("{resource} has an inline secret, so it was not stored").into());
            }
        }
        self.without_gaps = Some(without_types(&self.snapshot, &gaps));
        self.snapshot = self.snapshot.with_sets(gaps.into_iter().map(|url| {
            let set = set_of(&self.snapshot, &url);
            let mut edit = set.edit();
            set.pending().for_each(|name| _ = edit.remove(name));
            (url, edit.finish())
        }));
        self.content = archive.types.id(&self.snapshot);
    }
}

pub(super) fn has_secret(snapshot: &Snapshot, name: &str) -> bool {
    snapshot.lookup(&SECRET, name).present().is_some()
}

pub(super) fn needs_secret(resource: &Resource, secret: &str) -> String {
    let resource = describe(resource.type_url().as_str(), resource.name());
    format!("{resource} needs the secret {secret:?}, which the model no longer has")
}

/// The treatment of the invalid parts that have no replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeftOut {
    Withheld,
    /// For a node that may use an earlier version, see [`left_out`](super::left_out).
    Sent,
}

/// The variants in use. Streams share them, and therefore their differences and encoded responses.
#[derive(Debug, Default)]
pub(super) struct Variants {
    known: Vec<(Vec<(Finding, ConfigId)>, Variant)>,
    passing: Option<Snapshot>,
}

impl Variants {
    /// The variant of a configuration for a client version, or `None` if this replica does not have the configuration.
    pub(super) fn get(
        &mut self,
        id: ConfigId,
        client: &str,
        left_out: LeftOut,
        archive: &Archive,
        settings: &Settings,
    ) -> Option<Variant> {
        let quarantine = &archive.ledger.decisions().quarantine;
        let mut withheld = Vec::new();
        for suspect in quarantine.in_force(client, settings.quorum) {
            let is_sent = left_out == LeftOut::Sent && suspect.finding.replacement.is_none();
            if !is_sent && let Some(fallback) = suspect.fallback {
                withheld.push((suspect.finding.clone(), fallback));
            }
        }
        for (key, variant) in &self.known {
            if variant.origin == id && *key == withheld {
                return Some(variant.clone());
            }
        }
        let variant = build(id, &withheld, archive, settings)?;
        self.known.push((withheld, variant.clone()));
        Some(variant)
    }

    /// The types of the model that are not steered. Nodes that get them keep their configuration.
    pub(super) fn passing(&mut self, archive: &Archive) -> Option<Snapshot> {
        let model = &archive.model()?.snapshot;
        Some(
            self.passing
                .get_or_insert_with(|| without_types(model, &archive.types))
                .clone(),
        )
    }

    /// The model was `previous` before. A change of endpoints does not repeat the work on the quarantine.
    pub(super) fn model_changed(
        &mut self,
        previous: &Snapshot,
        model: &Snapshot,
        archive: &Archive,
        settings: &Settings,
    ) {
        let is_same = archive.types.iter().all(|url| {
            let id = |snapshot: &Snapshot| {
                snapshot
                    .set(url)
                    .filter(|set| set.entries_len() > 0)
                    .map(ResourceSet::id)
            };
            id(previous) == id(model) && previous.label(url) == model.label(url)
        });
        self.passing = None;
        self.known.retain(|(_, variant)| {
            is_same && variant.content != variant.origin && variant.without_gaps.is_none()
        });
        self.known
            .iter_mut()
            .for_each(|(_, variant)| variant.update(archive, settings));
    }
}

/// The variant of a configuration without the units of these findings. Each finding comes with the id of its fallback.
fn build(
    id: ConfigId,
    withheld: &[(Finding, ConfigId)],
    archive: &Archive,
    settings: &Settings,
) -> Option<Variant> {
    let model = &archive.model()?.snapshot;
    let origin = archive.filled(id)?;
    let references = &*settings.references;
    let mut config = origin.clone();
    let mut left_out = Vec::new();
    for findings in withheld.chunk_by(|(_, one), (_, other)| one == other) {
        // A quarantine steps aside if this replica lacks its replacements.
        let Some(fallback) = archive.filled(findings[0].1) else {
            continue;
        };
        let units = Units::new(&origin, &fallback, references);
        let mut parts = Vec::new();
        let mut removed = Vec::new();
        for (finding, _) in findings {
            let part = &finding.part;
            if part.version(&origin) != Some(finding.version) {
                continue;
            }
            let Some(unit) = units.fingerprint(part) else {
                continue;
            };
            // A unit that has grown since the votes could revert a change that the nodes have ACKed.
            let is_unit_of_votes = finding.unit.is_none_or(|voted| voted == unit);
            if !is_unit_of_votes || units.reaches_empty_backend(part, model) {
                continue;
            }
            parts.push(part.clone());
            if finding.replacement.is_none() {
                removed.extend(units.left_out_with(part));
            }
        }
        if parts.is_empty() {
            continue;
        }
        let next = withhold(&config, &fallback, parts, references);
        let lack = Variant::new(id, next.clone(), archive, settings).lack;
        if lack.is_none() {
            config = next;
            left_out.append(&mut removed);
        }
    }
    let mut variant = Variant::new(id, config, archive, settings);
    variant.left_out = left_out.into();
    if archive.types.id(&origin) != id {
        variant.close_gaps(archive);
    }
    Some(variant)
}
