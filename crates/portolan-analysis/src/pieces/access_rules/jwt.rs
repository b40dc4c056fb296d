//! Finds the requirements of a shared JWT filter that a change affects. Tenants often have one provider and one requirement each.

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::internal::protobuf;

use super::settings::Requirements;
use crate::references::schema::access::jwt::{
    FILTER_STATE_RULES, LISTED, PROVIDER_AND_AUDIENCES, PROVIDER_NAME, PROVIDERS, REQUIREMENTS,
    REQUIRES_ALL, REQUIRES_ANY, RULE_REQUIREMENT_NAME, RULE_REQUIRES, RULES, STAT_PREFIX,
};
use crate::wire;

/// The fields of a map entry.
const KEY: u32 = 1;
const VALUE: u32 = 2;

/// The names of the changed requirements. `None` if the change can affect a host that names none of them.
pub(super) fn changed_requirements(old: &[u8], new: &[u8]) -> Option<Requirements> {
    let separate = [PROVIDERS.1, REQUIREMENTS.1, STAT_PREFIX.1];
    if wire::take(old, &separate)?.0 != wire::take(new, &separate)?.0 {
        return None;
    }
    let providers = changed_keys(&entries(old, PROVIDERS.1)?, &entries(new, PROVIDERS.1)?);
    let requirements = entries(new, REQUIREMENTS.1)?;
    let mut changed = changed_keys(&entries(old, REQUIREMENTS.1)?, &requirements);
    for (name, requirement) in &requirements {
        if uses_any(requirement, &providers)? {
            changed.insert(name);
        }
    }

    // The filter's own rules apply to the requests of all hosts.
    let has_state_rules = protobuf::repeated(new, FILTER_STATE_RULES.1).count() > 0;
    if has_state_rules && !providers.is_empty() {
        return None;
    }
    for rule in protobuf::repeated(new, RULES.1) {
        let name = wire::get_bytes(rule, RULE_REQUIREMENT_NAME.1).ok()?;
        let requirement = wire::get_bytes(rule, RULE_REQUIRES.1).ok()?;
        if name.is_some_and(|name| changed.contains(name))
            || uses_any(requirement.unwrap_or_default(), &providers)?
        {
            return None;
        }
    }
    Some(changed.into_iter().map(<[u8]>::to_vec).collect())
}

/// Whether a host or a route configuration may name this requirement.
///
/// An override can be in a route, a weighted cluster or a match tree, and can be wrapped or a `TypedStruct`. For that reason, any string with this
/// value counts.
pub(super) fn may_use(message: &[u8], requirement: &[u8]) -> bool {
    let mut field = Vec::new();
    wire::put_bytes(KEY, requirement, &mut field);
    // The first byte has the number of the field.
    let length_and_name = &field[1..];
    let mut windows = message.windows(length_and_name.len());
    windows.any(|window| window == length_and_name)
}

/// Whether the result of a requirement can depend on one of these providers.
fn uses_any(requirement: &[u8], providers: &BTreeSet<&[u8]>) -> Option<bool> {
    let mut ahead = vec![requirement];
    while let Some(requirement) = ahead.pop() {
        for field in protobuf::fields(requirement) {
            let (number, value) = field.ok()?;
            let value = value.bytes()?;
            let is_used = if number == PROVIDER_NAME.1 {
                providers.contains(value)
            } else if number == PROVIDER_AND_AUDIENCES.1 {
                protobuf::repeated(value, PROVIDER_NAME.1).any(|name| providers.contains(name))
            } else if number == REQUIRES_ANY.1 || number == REQUIRES_ALL.1 {
                ahead.extend(protobuf::repeated(value, LISTED.1));
                false
            } else {
                // `allow_missing` and `allow_missing_or_failed` can verify a token of any provider.
                !providers.is_empty()
            };
            if is_used {
                return Some(true);
            }
        }
    }
    Some(false)
}

fn entries(filter: &[u8], map: u32) -> Option<BTreeMap<&[u8], &[u8]>> {
    let mut entries = BTreeMap::new();
    for entry in protobuf::repeated(filter, map) {
        let key = wire::get_bytes(entry, KEY).ok()?;
        let value = wire::get_bytes(entry, VALUE).ok()?;
        entries.insert(key.unwrap_or_default(), value.unwrap_or_default());
    }
    Some(entries)
}

fn changed_keys<'a>(
    old: &BTreeMap<&'a [u8], &[u8]>,
    new: &BTreeMap<&'a [u8], &[u8]>,
) -> BTreeSet<&'a [u8]> {
    let keys = old.keys().chain(new.keys()).copied();
    keys.filter(|key| old.get(key) != new.get(key)).collect()
}
