//! The resources and limits that the proxies have from elsewhere: `--external` and `--bootstrap`. They decide about the checks.

use std::path::Path;
use std::sync::Arc;

use portolan::consistency::schema::{RegexLimit, Validator};
use portolan::consistency::{Checks, FindingKind, Policy};
use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, SECRET};
use portolan::envoy_gate::EnvoyGate;
use portolan::resources::EnvoyReferences;
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan::types::envoy::config::bootstrap::v3::bootstrap::StaticResources;
use portolan::types::envoy::config::bootstrap::v3::runtime_layer::LayerSpecifier;
use portolan::types::envoy::extensions::transport_sockets::tls::v3::Secret;
use portolan::types::prost_types::Struct;
use portolan::types::prost_types::value::Kind;
use portolan_files::{Content, Reader};

use crate::terminal::escape;

/// The name of the control plane's cluster in the output of `portolan bootstrap`.
pub(crate) const SERVER: &str = "control_plane";

const REGEX_LIMIT: &str = "re2.max_program_size.error_level";

/// A resource that clients get from elsewhere. Without a name: all resources of the type.
pub(crate) type External = (TypeUrl, Option<String>);

/// A kind of finding that the operator has turned off. With a name: only at the fields of this name.
pub(crate) type SkippedCheck = (FindingKind, Option<String>);

#[derive(Clone, Debug)]
pub(crate) struct Proxies {
    external: Vec<External>,
    /// The bootstrap that `--bootstrap` names.
    bootstrap: Option<Arc<Bootstrap>>,
    /// The sections of a checked file. Its static resources are the served ones.
    sections: Option<Bootstrap>,
    skipped_checks: Vec<SkippedCheck>,
}

impl Proxies {
    pub(crate) fn new(
        mut external: Vec<External>,
        bootstrap: Option<Arc<Bootstrap>>,
        skipped_checks: Vec<SkippedCheck>,
    ) -> Self {
        for own in bootstrap
            .iter()
            .flat_map(|bootstrap| &bootstrap.static_resources)
        {
            let clusters = own.clusters.iter().map(|cluster| (CLUSTER, &cluster.name));
            let secrets = own.secrets.iter().map(|secret| (SECRET, &secret.name));
            for (url, name) in clusters.chain(secrets) {
                external.push((url, Some(name.clone())));
            }
        }
        Self {
            external,
            bootstrap,
            sections: None,
            skipped_checks,
        }
    }

    /// Without `--bootstrap`, takes the settings of the first file that is a bootstrap.
    pub(crate) fn or_sections_of(mut self, contents: &[Content]) -> Self {
        if self.bootstrap.is_none() {
            self.sections = contents.iter().find_map(Content::bootstrap);
            self.sections
                .iter_mut()
                .for_each(|sections| sections.static_resources = None);
        }
        self
    }

    pub(crate) fn external(&self) -> &[External] {
        &self.external
    }

    /// Whether `--bootstrap` names their bootstrap.
    pub(crate) fn have_bootstrap(&self) -> bool {
        self.bootstrap.is_some()
    }

    /// Whether `--skip-check` turns off all checks of this kind.
    pub(crate) fn skips(&self, kind: FindingKind) -> bool {
        self.skipped_checks.contains(&(kind, None))
    }

    /// Whether the proxies have this resource without the control plane. Without a name: all resources of the type.
    pub(crate) fn have_locally(&self, url: &TypeUrl, name: Option<&str>) -> bool {
        let mut external = self.external.iter();
        external.any(|(own, only)| own == url && (only.is_none() || only.as_deref() == name))
            || (*url == CLUSTER && name.is_some_and(|name| self.have_static_cluster(name)))
    }

    /// Whether the bootstrap has a cluster of this name, so that Envoy ignores a served one.
    pub(crate) fn have_static_cluster(&self, name: &str) -> bool {
        if self.bootstrap.is_none() {
            return name == SERVER;
        }
        self.own()
            .is_some_and(|own| own.clusters.iter().any(|cluster| cluster.name == name))
    }

    /// Whether the bootstrap has a listener of this name, so that Envoy ACKs a served one and ignores it.
    pub(crate) fn have_static_listener(&self, name: &str) -> bool {
        self.own()
            .is_some_and(|own| own.listeners.iter().any(|listener| listener.name == name))
    }

    /// The secret of this name in the bootstrap. Envoy uses it for each reference without `sds_config`.
    pub(crate) fn static_secret(&self, name: &str) -> Option<&Secret> {
        self.own()?
            .secrets
            .iter()
            .find(|secret| secret.name == name)
    }

    /// The static resources of `--bootstrap`.
    fn own(&self) -> Option<&StaticResources> {
        self.bootstrap.as_ref()?.static_resources.as_ref()
    }

    /// The checks of the publish loop, for the log and the fleet page. The files have passed [all checks](Self::checks) before.
    pub(crate) fn publication_checks(&self) -> Checks {
        // `--external Cluster` means that the proxies have further clusters, and not that the files have none.
        self.reference_checks()
            .with_policy(FindingKind::ServedElsewhere, Policy::Ignore)
    }

    fn reference_checks(&self) -> Checks {
        let mut checks = Checks::new(EnvoyReferences::default());
        for (url, name) in &self.external {
            checks = match name {
                Some(name) => checks.with_external(url.clone(), [name.as_str()]),
                None => checks.with_external_type(url.clone()),
            };
        }
        // A static listener reads served routes and clusters, so no group of these proxies is gRPC-only.
        if self.own().is_some_and(|own| !own.listeners.is_empty()) {
            checks = checks.with_further_listeners();
        }
        checks
    }

    /// The checks that `check`, `serve` and `export` share.
    pub(crate) fn checks(&self) -> Checks {
        // A served file is not the bootstrap of its proxies, so Envoy's default does not follow from it.
        let limit = match &self.bootstrap {
            Some(bootstrap) => regex_limit(bootstrap, Some(RegexLimit::ENVOY_DEFAULT)),
            None => self
                .sections
                .as_ref()
                .and_then(|sections| regex_limit(sections, None)),
        };
        let mut validator = Validator::new();
        if let Some(limit) = limit {
            validator = validator.with_regex_limit(limit);
        }
        if !self.skipped_checks.is_empty() {
            // Otherwise the skipped violations could use up the limit of a resource, and hide a real one.
            validator = validator.with_most(usize::MAX);
        }
        let mut checks = self
            .reference_checks()
            .with_schema(validator)
            .with_policy(FindingKind::NoEffect, Policy::Warn)
            .with_most_shown(usize::MAX);
        for (kind, field) in &self.skipped_checks {
            checks = match field {
                Some(field) => checks.with_ignored_field(*kind, field),
                None => checks.with_policy(*kind, Policy::Ignore),
            };
        }
        checks
    }

    pub(crate) fn gate(&self, binary: &Path) -> EnvoyGate {
        let clusters = self.external.iter().filter(|(url, _)| *url == CLUSTER);
        let clusters = clusters.filter_map(|(_, name)| name.clone());
        let gate = clusters.fold(EnvoyGate::new(binary), EnvoyGate::with_cluster);
        let bootstrap = self.bootstrap.as_deref().or(self.sections.as_ref());
        bootstrap.into_iter().fold(gate, EnvoyGate::with_bootstrap)
    }
}

/// Reads a file that must be a bootstrap.
pub(crate) fn read_bootstrap(path: &str) -> Result<(Content, Bootstrap), String> {
    let content = Reader::new().read_file(path);
    let content = content.map_err(|error| escape(&error.to_string()))?;
    let bootstrap = content
        .bootstrap()
        .ok_or("the file is not a bootstrap of Envoy")?;
    Ok((content, bootstrap))
}

/// The limit in the last layer that has one. `None` if a later layer, which is not in the bootstrap, can have another.
fn regex_limit(bootstrap: &Bootstrap, default: Option<RegexLimit>) -> Option<RegexLimit> {
    let layers = bootstrap
        .layered_runtime
        .iter()
        .flat_map(|runtime| &runtime.layers);
    layers.fold(default, |limit, layer| match &layer.layer_specifier {
        Some(LayerSpecifier::StaticLayer(values)) => {
            number(values, REGEX_LIMIT).map(RegexLimit::new).or(limit)
        }
        Some(LayerSpecifier::AdminLayer(_)) | None => limit,
        Some(_) => None,
    })
}

/// A runtime value. Each dot of its key can also be a level of nesting.
fn number(values: &Struct, key: &str) -> Option<u32> {
    values.fields.iter().find_map(|(name, value)| {
        match (key.strip_prefix(name.as_str())?, value.kind.as_ref()?) {
            ("", Kind::NumberValue(number)) => Some(*number as u32),
            ("", Kind::StringValue(text)) => text.parse::<f64>().ok().map(|number| number as u32),
            (rest, Kind::StructValue(inner)) => number(inner, rest.strip_prefix('.')?),
            _ => None,
        }
    })
}

#[cfg(test)]
mod tests {
    use portolan::prelude::*;

    use super::{Arc, Bootstrap, FindingKind, Policy, Proxies};

    #[test]
    fn a_bootstrap_listener_puts_grpc_routes_under_the_rules_for_envoy() -> Result<(), BoxError> {
        let unnamed = build::virtual_host("", ["*"], []);
        let mut out = Snapshot::builder();
        out.add(&build::api_listener(
            "api",
            &build::http_connection_manager("routes"),
        ))?
        .add(&build::route_configuration("routes", [unnamed]))?;
        let snapshot = out.build();
        let is_denied = |listeners| {
            let mut bootstrap = Bootstrap::default();
            bootstrap.static_resources.get_or_insert_default().listeners = listeners;
            let checks = Proxies::new(Vec::new(), Some(Arc::new(bootstrap)), Vec::new()).checks();
            checks
                .with_policy(FindingKind::Schema, Policy::Deny)
                .check(&snapshot)
                .is_denied()
        };
        assert!(!is_denied(Vec::new()));
        let listener = build::http_listener("in", "127.0.0.1:80".parse()?, "routes");
        assert!(is_denied(vec![listener]));
        Ok(())
    }
}
