//! The names by which the rules of the JWT filter refer to its providers and requirements.

use std::collections::BTreeSet;

use portolan_core::internal::REDACTED;

use super::body::{Body, NamedField};
use super::formats::{ENTRY_KEY, ENTRY_VALUE};
use super::reporter::Reporter;
use super::urls;
use super::values::inline;

pub(super) const PROVIDERS: NamedField = NamedField("providers", 1);
pub(super) const RULES: NamedField = NamedField("rules", 2);
pub(super) const REQUIREMENT_MAP: NamedField = NamedField("requirement_map", 5);
pub(super) const REQUIRES: NamedField = NamedField("requires", 2);
pub(super) const REQUIREMENT_NAME: NamedField = NamedField("requirement_name", 3);
pub(super) const PROVIDER_NAME: NamedField = NamedField("provider_name", 1);
pub(super) const WITH_AUDIENCES: NamedField = NamedField("provider_and_audiences", 2);
pub(super) const LISTS: [NamedField; 2] =
    [NamedField("requires_any", 3), NamedField("requires_all", 4)];
pub(super) const REQUIREMENTS: NamedField = NamedField("requirements", 1);
pub(super) const REMOTE_JWKS: NamedField = NamedField("remote_jwks", 3);
pub(super) const LOCAL_JWKS: NamedField = NamedField("local_jwks", 4);
pub(super) const HTTP_URI: NamedField = NamedField("http_uri", 1);
pub(super) const URI: NamedField = NamedField("uri", 1);

/// The walk reports deeper requirements.
const MAX_DEPTH: usize = 50;

pub(super) fn authentication(filter: Body<'_>, reporter: &mut Reporter<'_>) {
    let keys =
        |map| -> BTreeSet<_> { filter.all(map).map(|entry| entry.text(ENTRY_KEY)).collect() };
    let providers = keys(PROVIDERS);
    let named = keys(REQUIREMENT_MAP);
    for (at, rule) in filter.all(RULES).enumerate() {
        if let Some(requirement) = rule.message(REQUIRES) {
            let path = format!("rules[{at}].requires");
            providers_exist(requirement, &path, 0, &providers, reporter);
        }
        let name = rule.text(REQUIREMENT_NAME);
        if rule.has(REQUIREMENT_NAME) && !named.contains(name) {
            let says = format!("{name:?} is not in requirement_map");
            let remedy = "use one of its keys, or add the requirement";
            reporter.envoy(format!("rules[{at}].requirement_name"), says, remedy);
        }
    }
    for entry in filter.all(REQUIREMENT_MAP) {
        let path = format!("requirement_map[{:.100?}]", entry.text(ENTRY_KEY));
        let requirement = entry.message(ENTRY_VALUE).unwrap_or(Body::EMPTY);
        providers_exist(requirement, &path, 0, &providers, reporter);
    }
}

fn providers_exist(
    requirement: Body<'_>,
    path: &str,
    depth: usize,
    providers: &BTreeSet<&str>,
    reporter: &mut Reporter<'_>,
) {
    let (holder, field) = match requirement.message(WITH_AUDIENCES) {
        Some(holder) => (holder, "provider_and_audiences.provider_name"),
        None => (requirement, PROVIDER_NAME.0),
    };
    let name = holder.text(PROVIDER_NAME);
    if holder.has(PROVIDER_NAME) && !providers.contains(name) {
        let says = format!("{name:?} is not in providers");
        let remedy = "use one of its keys, or add the provider";
        reporter.envoy(format!("{path}.{field}"), says, remedy);
    }
    if depth >= MAX_DEPTH {
        return;
    }
    for list in LISTS {
        let inner = requirement
            .all(list)
            .flat_map(|list| list.all(REQUIREMENTS));
        for (at, inner) in inner.enumerate() {
            let path = format!("{path}.{}.requirements[{at}]", list.0);
            providers_exist(inner, &path, depth + 1, providers, reporter);
        }
    }
}

pub(super) fn provider(provider: Body<'_>, reporter: &mut Reporter<'_>) {
    let keys = provider.message(LOCAL_JWKS).and_then(inline);
    let keys = keys.map(String::from_utf8_lossy);
    // A config dump has a placeholder here.
    let keys = keys.filter(|keys| !keys.is_empty() && keys != REDACTED);
    if keys.is_some_and(|keys| !keys.trim_start().starts_with('{') || !keys.contains("keys")) {
        let remedy = r#"use a JSON object of the form {"keys": [...]}"#;
        reporter.envoy(LOCAL_JWKS.0, "is not a JSON Web Key Set", remedy);
    }
    let remote = provider
        .message(REMOTE_JWKS)
        .and_then(|jwks| jwks.message(HTTP_URI));
    if let Some(remote) = remote.filter(|remote| remote.has(URI))
        && let Some((says, remedy)) = urls::fault(remote.text(URI))
    {
        reporter.envoy("remote_jwks.http_uri.uri", says, remedy);
    }
}
