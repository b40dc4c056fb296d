//! The clusters that both configurations have, with other settings or endpoints. Their requests take the same way through
//! Envoy, and can still reach another backend or none.

use std::collections::{BTreeMap, HashSet};

use portolan_core::internal::field_numbers::{cluster, eds_cluster_config};
use portolan_core::internal::protobuf;
use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_core::{Name, Resource, Snapshot};
use portolan_types::envoy::config::cluster::v3::Cluster;
use prost::Message as _;

use super::ImpactSearch;
use super::inputs::reader_of;
use super::reach::changed_names;
use crate::Explanation;
use crate::evaluate::inputs::Part;
use crate::model::readers::has_opaque_part;
use crate::model::sight::Sight;
use crate::model::unmodelled::{UnmodelledFields, name_fields};

const MAX_NAMED: usize = 20;

/// The settings that choose an endpoint or connect to it. No filter of the cluster is among them.
const ABOUT_ENDPOINTS: [&str; 13] = [
    "circuit_breakers",
    "common_lb_config",
    "connect_timeout",
    "dns_lookup_family",
    "eds_cluster_config",
    "health_checks",
    "lb_policy",
    "lb_subset_config",
    "load_assignment",
    "load_balancing_policy",
    "outlier_detection",
    "transport_socket",
    "transport_socket_matches",
];

impl ImpactSearch<'_> {
    pub(super) fn note_readers_of_metadata(&self, ways: [&Explanation; 2]) {
        for cluster in &ways[1].clusters {
            if self.other_metadata.contains(cluster)
                && let Some(reader) = reader_of(ways, Part::Chain, Sight::Settings)
            {
                let mut readers = self.metadata_readers.borrow_mut();
                readers
                    .entry(cluster.clone())
                    .or_insert_with(|| reader.to_owned());
            }
        }
    }

    /// An upstream filter can deny requests as any other filter does, so its change must not pass as one of a cluster's settings.
    pub(super) fn note_filters_of_clusters(&mut self) {
        for (cluster, reader) in self.metadata_readers.take() {
            self.gap(format!(
                "cluster {cluster} has other metadata, which {reader} can read"
            ));
        }
        let [old, new] = self.sides.map(|side| &side.snapshot);
        for name in changed_names(old, new, &CLUSTER) {
            let sides = [old, new].map(|side| side.lookup(&CLUSTER, &name).present());
            if let [Some(before), Some(after)] = sides
                && (has_opaque_part(before) || has_opaque_part(after))
            {
                let mut fields = changed_settings(before, after);
                fields.retain(|field| !ABOUT_ENDPOINTS.contains(field));
                if !fields.is_empty() {
                    let fields = fields.join(", ");
                    self.gap(format!(
                        "cluster {name} has a filter or another extension, and a change whose effect is not compared: {fields}"
                    ));
                }
            }
        }
    }
}

pub(super) fn with_other_metadata(old: &Snapshot, new: &Snapshot) -> HashSet<String> {
    let mut names = HashSet::new();
    for name in changed_names(old, new, &CLUSTER) {
        let sides = [old, new].map(|side| side.lookup(&CLUSTER, &name).present());
        if let [Some(before), Some(after)] = sides
            && protobuf::repeated(&before.body(), cluster::METADATA).ne(protobuf::repeated(&after.body(), cluster::METADATA))
            // The entries of a map can have any order.
            && changed_settings(before, after).contains(&"metadata")
        {
            names.insert(name.to_string());
        }
    }
    names
}

/// A line for each changed cluster, such as `web: connect_timeout, endpoints`. The last line can count the rest.
pub(super) fn describe(old: &Snapshot, new: &Snapshot) -> Vec<String> {
    let mut changed = BTreeMap::<Name, Vec<&'static str>>::new();
    for name in changed_names(old, new, &CLUSTER) {
        let sides = [old, new].map(|side| side.lookup(&CLUSTER, &name).present());
        if let [Some(before), Some(after)] = sides
            && before.body() != after.body()
        {
            changed.insert(name, changed_settings(before, after));
        }
    }
    let assignments: HashSet<_> = changed_names(old, new, &ENDPOINT).into_iter().collect();
    if !assignments.is_empty()
        && let Some(clusters) = new.set(&CLUSTER)
    {
        for cluster in clusters.iter() {
            let existed = old.lookup(&CLUSTER, cluster.name()).present().is_some();
            if existed && assignment_of(cluster).is_some_and(|name| assignments.contains(&name)) {
                let fields = changed.entry(cluster.name().clone()).or_default();
                fields.push("endpoints");
            }
        }
    }
    let mut lines = Vec::new();
    for (name, fields) in changed.iter().take(MAX_NAMED) {
        lines.push(format!("{name}: {}", fields.join(", ")));
    }
    if changed.len() > MAX_NAMED {
        lines.push(format!("and {} more", changed.len() - MAX_NAMED));
    }
    lines
}

/// The name of the cluster's `ClusterLoadAssignment`. `None` without EDS.
pub(super) fn assignment_of(cluster: &Resource) -> Option<Name> {
    let body = cluster.body();
    let eds = protobuf::repeated(&body, cluster::EDS_CLUSTER_CONFIG).last()?;
    match protobuf::repeated(eds, eds_cluster_config::SERVICE_NAME).last() {
        None | Some([]) => Some(cluster.name().clone()),
        Some(name) => Some(Name::from(str::from_utf8(name).ok()?)),
    }
}

fn changed_settings(before: &Resource, after: &Resource) -> Vec<&'static str> {
    let mut fields = settings(before).differences(&settings(after));
    if fields.is_empty() && before.body() != after.body() {
        // The difference is in a field that is newer than the generated message.
        fields.push("other settings");
    }
    fields
}

fn settings(resource: &Resource) -> UnmodelledFields {
    let mut cluster = Cluster::decode(resource.body()).unwrap_or_default();
    let mut settings = UnmodelledFields::default();
    name_fields!(settings, cluster as Cluster:
        cluster_discovery_type, load_assignment, eds_cluster_config, transport_socket, transport_socket_matches,
        connect_timeout, lb_policy, load_balancing_policy, lb_subset_config, common_lb_config, health_checks,
        circuit_breakers, outlier_detection, typed_extension_protocol_options, dns_lookup_family, filters, metadata);
    settings.add("other settings", &cluster.encode_to_vec());
    settings
}
