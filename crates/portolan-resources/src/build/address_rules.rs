//! Chooses the address that the ranges in an RBAC filter match.

use portolan_core::internal::field_numbers::http_rbac;
use portolan_core::internal::protobuf;
use portolan_types::Any;
use portolan_types::envoy::config::rbac::v3::principal::{Identifier, Set};
use portolan_types::envoy::config::rbac::v3::{Policy, Principal, Rbac as Rules};
use portolan_types::envoy::extensions::filters::http::rbac::v3::Rbac;
use prost::Message as _;

use super::partial_messages::NetworkRbac;

/// `rules` and `shadow_rules`, which have these numbers in both the HTTP filter and the network filter.
const RULE_FIELDS: [u32; 2] = [http_rbac::RULES, http_rbac::SHADOW_RULES];

/// The address that a [`remote_range`](super::remote_range) matches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AddressOf {
    /// The other end of the TCP connection.
    Connection,
    /// The one that the connection manager determines. In a network filter, the one from the PROXY protocol.
    Client,
    /// As `Client`, and also for each `direct_remote_ip`, because a range that was resolved to `Connection` looks like one.
    ClientInsteadOfConnection,
}

/// Makes each range in an RBAC filter match one address, and returns whether the filter has changed. Other filters remain as they are.
pub(super) fn resolve_ranges(config: &mut Any, address: AddressOf) -> bool {
    if !config.is::<Rbac>() && !config.is::<NetworkRbac>() {
        return false;
    }
    // The other fields keep their bytes, because `NetworkRbac` lacks most of those that a patch can set.
    let mut resolved = Vec::with_capacity(config.value.len());
    for field in protobuf::fields(&config.value).encoded() {
        let Ok((number, value, encoded)) = field else {
            return false;
        };
        let rules = value.bytes().filter(|_| RULE_FIELDS.contains(&number));
        match rules.and_then(|rules| resolved_rules(rules, address)) {
            Some(rules) => prost::encoding::message::encode(number, &rules, &mut resolved),
            None => resolved.extend_from_slice(encoded),
        }
    }
    let has_changed = config.value != resolved;
    config.value = resolved.into();
    has_changed
}

/// `None` if nothing changes.
fn resolved_rules(encoded: &[u8], address: AddressOf) -> Option<Rules> {
    let original = Rules::decode(encoded).ok()?;
    let mut rules = original.clone();
    for policy in rules.policies.values_mut() {
        resolve_policy(policy, address);
    }
    (rules != original).then_some(rules)
}

pub(super) fn resolve_policy(policy: &mut Policy, address: AddressOf) {
    for principal in &mut policy.principals {
        resolve(principal, address);
    }
}

fn resolve(principal: &mut Principal, address: AddressOf) {
    if let Some(Identifier::AndIds(Set { ids })) = &principal.identifier
        && let [connection, client] = &ids[..]
        && let Some(Identifier::DirectRemoteIp(range)) = &connection.identifier
        && matches!(&client.identifier, Some(Identifier::RemoteIp(same)) if same == range)
    {
        *principal = match address {
            AddressOf::Connection => connection.clone(),
            AddressOf::Client | AddressOf::ClientInsteadOfConnection => client.clone(),
        };
    }
    match &mut principal.identifier {
        Some(Identifier::AndIds(set) | Identifier::OrIds(set)) => {
            set.ids.iter_mut().for_each(|id| resolve(id, address));
        }
        Some(Identifier::NotId(id)) => resolve(id, address),
        Some(Identifier::DirectRemoteIp(range))
            if address == AddressOf::ClientInsteadOfConnection =>
        {
            principal.identifier = Some(Identifier::RemoteIp(range.clone()));
        }
        _ => {}
    }
}
