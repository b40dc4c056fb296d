//! The nodes that lack an extension which the configuration of their group uses.
//!
//! Envoy's list of its extensions is incomplete, so only a table of fields counts as a use. The search runs when an operator reads the
//! status, so the warning has no metric. It misses a configuration that only canaries have, and sources other than the snapshot cache.
//!
//! Filters with `is_optional` and the parts of matchers do not count. gRPC clients list no extensions, so they get no warning.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use portolan_core::internal::{ValueId, lock};
use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT, RUNTIME, SECRET};
use portolan_core::{Name, ResourceSet, TypeUrl};
use portolan_files::internal::missing_extensions;
use portolan_server::internal::{ExtensionCohort, ExtensionTypes};

use super::{Diagnosis, DiagnosisKind, Origins};
use crate::type_names::type_name;

/// These types have no extension points, and change most often.
const WITHOUT_EXTENSIONS: [TypeUrl; 4] = [ENDPOINT, LOCALITY_ENDPOINT, RUNTIME, SECRET];

/// The number of missing extensions that the diagnoses of a cohort name for each type. A problem shows no more reasons.
const MAX_MISSING: usize = 5;

/// The types of the missing extensions, each with the first resource that needs it.
type Lacks = Arc<[(String, Name)]>;

/// The result for each set and list of extensions that the last call has seen, so that only a changed set is searched.
#[derive(Debug, Default)]
pub(super) struct ExtensionDiagnoses(Mutex<HashMap<(ValueId, u64), Lacks>>);

impl ExtensionDiagnoses {
    pub(super) fn diagnoses(&self, origins: &Origins) -> Vec<Diagnosis> {
        let cohorts = origins.xds.status().extension_cohorts();
        let Some(store) = origins.groups.as_ref().filter(|_| !cohorts.is_empty()) else {
            return Vec::new();
        };
        let snapshots: HashMap<_, _> = store.snapshots().into_iter().collect();
        let known = lock(&self.0).clone();
        let mut seen = HashMap::new();
        let mut diagnoses = Vec::new();
        for cohort in &cohorts {
            let snapshot = snapshots.get(&*cohort.group);
            let sets = snapshot.iter().flat_map(|snapshot| snapshot.sets());
            for (url, set) in sets.filter(|(url, _)| !WITHOUT_EXTENSIONS.contains(url)) {
                let key = (set.id(), cohort.types.id());
                let search = || search(set, &cohort.types);
                let lacks = seen
                    .entry(key)
                    .or_insert_with(|| known.get(&key).cloned().unwrap_or_else(search));
                diagnoses.extend(
                    lacks
                        .iter()
                        .map(|lack| diagnosis(origins, cohort, url, lack)),
                );
            }
        }
        *lock(&self.0) = seen;
        if !diagnoses.is_empty() {
            // A diagnosis is not older than the configuration that has it.
            let groups = store.groups();
            let times = groups.iter().filter_map(|group| {
                Some((&*group.name, group.configuration(None)?.1.published()?))
            });
            let times: HashMap<_, _> = times.collect();
            for diagnosis in &mut diagnoses {
                let published = diagnosis
                    .group
                    .as_deref()
                    .and_then(|group| times.get(group));
                diagnosis.since =
                    published.map_or(diagnosis.since, |published| diagnosis.since.max(*published));
            }
        }
        diagnoses
    }
}

fn search(set: &ResourceSet, types: &ExtensionTypes) -> Lacks {
    let mut lacks = BTreeMap::new();
    for resource in set.iter() {
        for extension in missing_extensions(resource, &|name| types.contains(name)) {
            let first = || resource.name().clone();
            lacks.entry(extension).or_insert_with(first);
        }
    }
    lacks.into_iter().take(MAX_MISSING).collect()
}

fn diagnosis(
    origins: &Origins,
    cohort: &ExtensionCohort,
    url: &TypeUrl,
    (extension, resource): &(String, Name),
) -> Diagnosis {
    let status = origins.xds.status().node(&cohort.first_node);
    let version = status
        .as_ref()
        .map(|status| status.node().user_agent_version());
    let version = version.filter(|version| !version.is_empty());
    let version = version.map_or_else(String::new, |version| format!(" (version {version})"));
    let lack = match cohort.nodes - 1 {
        0 => "lacks".to_owned(),
        1 => "and 1 more node lack".to_owned(),
        more => format!("and {more} more nodes lack"),
    };
    let node = &cohort.first_node;
    let kind = type_name(url);
    let resource = resource.as_str();
    let reason = format!("{node:?}{version} {lack} {extension}, which {kind} {resource:?} uses");
    let kind = DiagnosisKind::MissingExtension;
    Diagnosis::new(kind, "missing_extension", &reason, cohort.since).in_group(&cohort.group)
}
