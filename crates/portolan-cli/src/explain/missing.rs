//! The resources that a configuration refers to and lacks.
//!
//! Many repositories have only a part of a configuration, so a missing resource is a warning. It is an error only if the file is a
//! bootstrap that gives Envoy no other source for the resource.

use portolan::consistency::{Finding, FindingKind, Severity};
use portolan::core::well_known::{CLUSTER, ENDPOINT, LISTENER};
use portolan::core::{Snapshot, TypeUrl};
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan_files::Printer;
use serde_json::Value;

use super::source::ConfigFiles;
use crate::findings::Found;
use crate::print::short;
use crate::proxies::Proxies;

/// The filter `on_demand`, its overrides and the TCP proxy name their source of clusters in these fields.
const ON_DEMAND_SOURCES: [&str; 2] = ["odcds", "odcds_config"];

/// A reference to a missing resource.
pub(super) struct Missing {
    /// The type and the name of that resource.
    pub(super) target: (TypeUrl, String),
    pub(super) found: Found,
}

/// Judges both sides of a plan by the same rules.
pub(super) struct MissingSearch<'a> {
    pub(super) sides: [&'a ConfigFiles; 2],
    pub(super) group: Option<&'a str>,
    pub(super) proxies: &'a Proxies,
}

impl MissingSearch<'_> {
    /// `findings` are those of `files`, which is one of the sides.
    pub(super) fn in_side(&self, files: &ConfigFiles, findings: &[Finding]) -> Vec<Missing> {
        let snapshot = files.snapshot(self.group);
        // With `--bootstrap`, the file is served to proxies that have another bootstrap.
        let bootstrap = files.bootstrap().filter(|_| !self.proxies.have_bootstrap());
        let lacks_cluster = findings
            .iter()
            .any(|finding| missing_type(finding) == Some(&CLUSTER));
        // A missing cluster is an error only if this bootstrap is all that Envoy has. `lacks_cluster` only saves the search.
        let needs_all_clusters = lacks_cluster
            && self.is_in_files(&CLUSTER)
            && bootstrap
                .as_ref()
                .is_some_and(|bootstrap| !discovers_clusters(bootstrap, snapshot));
        // Envoy dumps its endpoints only with `include_eds`.
        let omits_endpoints = files.is_dump() && !has_type(snapshot, &ENDPOINT);
        let mut all = Vec::new();
        for finding in findings {
            let Some(url) = missing_type(finding) else {
                continue;
            };
            if *url == ENDPOINT && omits_endpoints {
                continue;
            }
            let place = files.place(self.group, finding.type_url(), finding.name());
            let mut found = Found::of(finding, snapshot, place);
            if *url != CLUSTER || !needs_all_clusters {
                found.severity = Severity::Warning;
            }
            let target = (url.clone(), finding.value().to_owned());
            all.push(Missing { target, found });
        }
        if bootstrap.is_some() && !self.proxies.skips(FindingKind::Missing) {
            all.extend(self.static_resources(files));
        }
        all
    }

    /// Envoy looks only in its bootstrap for a secret without `sds_config`, and for the cluster of a `ConfigSource`.
    fn static_resources(&self, files: &ConfigFiles) -> Vec<Missing> {
        let ConfigFiles::File(content, merged) = files else {
            return Vec::new();
        };
        let mut all = Vec::new();
        for (place, reference) in content.local_references() {
            let (Some(url), Some(name), None) =
                (&reference.target, &reference.name, &reference.path)
            else {
                continue;
            };
            let is_in_file = merged.snapshot().lookup(url, name).present().is_some();
            if is_in_file || self.proxies.have_locally(url, Some(name)) {
                continue;
            }
            let severity = if self.is_in_files(url) {
                Severity::Error
            } else {
                Severity::Warning
            };
            let kind = short(url);
            let message = format!("there is no {kind} {name:?} in static_resources");
            let hint = format!("if clients get it from elsewhere, use --external {kind}={name}");
            let found = Found::new(severity, &FindingKind::Missing.to_string(), message);
            all.push(Missing {
                target: (url.clone(), name.clone()),
                found: found.at(place).with_hint(hint),
            });
        }
        all
    }

    /// A file with only the listeners of `static_resources` is a part of a bootstrap. Both sides count, because a change can delete
    /// the last cluster.
    fn is_in_files(&self, url: &TypeUrl) -> bool {
        self.sides
            .iter()
            .any(|side| has_type(side.snapshot(self.group), url))
    }
}

fn missing_type(finding: &Finding) -> Option<&TypeUrl> {
    finding
        .target()
        .filter(|_| finding.kind() == FindingKind::Missing)
}

fn has_type(snapshot: &Snapshot, url: &TypeUrl) -> bool {
    snapshot.set(url).is_some_and(|set| !set.is_empty())
}

/// Whether Envoy can get further clusters, through CDS or on demand.
fn discovers_clusters(bootstrap: &Bootstrap, snapshot: &Snapshot) -> bool {
    if let Some(sources) = &bootstrap.dynamic_resources
        && (sources.cds_config.is_some() || !sources.cds_resources_locator.is_empty())
    {
        return true;
    }
    let mut listeners = snapshot
        .set(&LISTENER)
        .into_iter()
        .flat_map(|set| set.iter());
    listeners.any(|listener| {
        let fields = Printer::new().json(LISTENER.as_str(), &listener.body());
        has_on_demand_source(&fields)
    })
}

/// Searches all levels, because a filter can be in a route, in another filter or in a `TypedStruct`.
fn has_on_demand_source(value: &Value) -> bool {
    match value {
        Value::Object(fields) => {
            ON_DEMAND_SOURCES
                .iter()
                .any(|name| fields.contains_key(*name))
                || fields.values().any(has_on_demand_source)
        }
        Value::Array(elements) => elements.iter().any(has_on_demand_source),
        _ => false,
    }
}
