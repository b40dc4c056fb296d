//! Finds a discovered filter whose extension configuration has a type outside of the filter's `type_urls`.
//!
//! Envoy NACKs such a configuration. Unless the filter has a default, each request or connection then fails.

mod read;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::internal::text::cut_chars;
use portolan_core::well_known::{
    CLUSTER, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST,
};
use portolan_core::{Name, Resource, Snapshot, TypeUrl};

use self::read::{DiscoveredFilter, EXTENSION_SOURCE, TYPE_URLS, filters_of, type_of};
use super::Rule;
use super::cache::Cache;
use crate::audience::is_grpc_listener;
use crate::change::EntryChange;
use crate::finding::FindingKey;
use crate::links::identified_by;
use crate::report::Store;
use crate::{Checks, Finding, FindingKind, Policy, Severity};

const TYPES_WITH_FILTERS: &[TypeUrl] = &[
    LISTENER,
    FILTER_CHAIN,
    CLUSTER,
    EXTENSION_CONFIG,
    ROUTE,
    SCOPED_ROUTE,
    VIRTUAL_HOST,
];

/// A longer name of a type is cut in a finding.
const MAX_TYPE_NAME: usize = 200;

/// The filters of each resource, which all groups share.
pub(crate) type FilterCache = Cache<Vec<DiscoveredFilter>>;

type DiscoveredKey = (TypeUrl, Name);

/// The discovered filters in the successive snapshots of a group.
#[derive(Debug, Default)]
pub(crate) struct DiscoveredFilters {
    /// Whether a snapshot has had an extension configuration. Most groups never have one, and read no resource for this check.
    is_active: bool,
    /// Only the resources with a filter.
    by_resource: BTreeMap<DiscoveredKey, Arc<Vec<DiscoveredFilter>>>,
}

impl DiscoveredFilters {
    /// Updates the findings in `store`, which must have forgotten those of the changed resources.
    pub(crate) fn update(
        &mut self,
        changes: &[EntryChange],
        next: &Snapshot,
        checks: &Checks,
        store: &mut Store,
    ) {
        let changed_configs = names_of_changed_configs(changes);
        if !self.is_active && changed_configs.is_empty() {
            return;
        }
        let Some(policy) = policy(checks) else {
            return;
        };
        let mut judge = FilterComparison {
            next,
            checks,
            policy,
            store,
        };
        if !self.is_active {
            // No earlier snapshot was read, so the unchanged resources are missing from the index too.
            self.is_active = true;
            for set in TYPES_WITH_FILTERS.iter().filter_map(|url| next.set(url)) {
                for resource in set.iter() {
                    self.add(resource, &mut judge);
                }
            }
            return;
        }
        for change in changes {
            if !TYPES_WITH_FILTERS.contains(&change.type_url) {
                continue;
            }
            self.by_resource
                .remove(&(change.type_url.clone(), change.name.clone()));
            if let Some(resource) = &change.new {
                self.add(resource, &mut judge);
            }
        }
        if changed_configs.is_empty() {
            return;
        }
        // A changed configuration also decides about the filters of unchanged resources.
        for (user, filters) in &self.by_resource {
            for (nth, filter) in filters.iter().enumerate() {
                if changed_configs.contains(&filter.name) {
                    judge.filter(user, nth, filter);
                }
            }
        }
    }

    fn add(&mut self, resource: &Resource, judge: &mut FilterComparison<'_>) {
        // gRPC requests no extension configurations.
        if is_grpc_listener(resource) {
            return;
        }
        let checks = judge.checks;
        let content = (resource.type_url().message_name(), resource.identity());
        let read = || filters_of(resource, &*checks.references);
        let Some(filters) = checks.discovered_filters.get(content, read) else {
            return;
        };
        let user = (resource.type_url().clone(), resource.name().clone());
        for (nth, filter) in filters.iter().enumerate() {
            judge.filter(&user, nth, filter);
        }
        self.by_resource.insert(user, filters);
    }
}

/// Compares filters with their configurations in one snapshot.
struct FilterComparison<'a> {
    next: &'a Snapshot,
    checks: &'a Checks,
    policy: Policy,
    store: &'a mut Store,
}

impl FilterComparison<'_> {
    /// Adds or removes the finding about the `nth` discovered filter of a resource.
    fn filter(&mut self, (type_url, name): &DiscoveredKey, nth: usize, filter: &DiscoveredFilter) {
        let key = FindingKey {
            type_url: type_url.clone(),
            name: name.clone(),
            kind: FindingKind::Structure,
            value: filter.name.to_string(),
            target: Some(EXTENSION_CONFIG),
            nth,
        };
        let Some(unlisted) = self.unlisted_type(filter) else {
            return self.store.remove(&key);
        };
        if self.checks.ignores_field(key.kind, &filter.path) {
            return;
        }
        self.store.put(Finding {
            key,
            severity: Severity::Error,
            path: filter.path.clone(),
            places: None,
            says: format!(
                "its TypedExtensionConfig has the type {unlisted:?}, which is not in type_urls"
            ),
            remedy: Some("add the type to type_urls, or publish a configuration of a listed type"),
            is_duplicate_claim: false,
            policy: self.policy,
        });
    }

    /// The type of the filter's configuration, if the filter does not accept it. A missing configuration has another finding.
    fn unlisted_type(&self, filter: &DiscoveredFilter) -> Option<String> {
        if self.checks.is_external(&EXTENSION_CONFIG, &filter.name) {
            return None;
        }
        let configs = identified_by(self.next, &EXTENSION_CONFIG, &filter.name);
        let body = configs.first()?.body();
        let published = type_of(&body)?;
        if filter.accepted_types.iter().any(|name| name == published) {
            return None;
        }
        Some(cut_chars(published, MAX_TYPE_NAME).to_owned())
    }
}

/// `None` if the checks do not look for these findings.
fn policy(checks: &Checks) -> Option<Policy> {
    let (validator, _) = checks.schema.as_ref()?;
    let own = validator.policy(EXTENSION_SOURCE, TYPE_URLS.0, Rule::Structure);
    let policy = own.unwrap_or_else(|| checks.policy(FindingKind::Structure));
    (policy != Policy::Ignore).then_some(policy)
}

/// The names and aliases of the extension configurations that were added, updated or removed.
fn names_of_changed_configs(changes: &[EntryChange]) -> BTreeSet<&Name> {
    let mut names = BTreeSet::new();
    for change in changes {
        if change.type_url != EXTENSION_CONFIG {
            continue;
        }
        for config in change.sides() {
            names.insert(config.name());
            names.extend(config.aliases());
        }
    }
    names
}
