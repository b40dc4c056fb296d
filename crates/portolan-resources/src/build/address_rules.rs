//! Chooses the address that the ranges in an RBAC filter match.
//!
//! Until its connection manager is known, a [`remote_range`](super::remote_range) is a *pair* of `direct_remote_ip` and `remote_ip`. The
//! checks in `portolan-consistency` recognize that pair, and the doubled `remote_ip` of a [`forwarded_range`](super::forwarded_range).
//! A pair that matches either address doubles its `remote_ip` too.

use portolan_core::internal::field_numbers::http_rbac;
use portolan_core::internal::protobuf;
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::CidrRange;
use portolan_types::envoy::config::rbac::v3::principal::{Identifier, Set};
use portolan_types::envoy::config::rbac::v3::rbac::Action;
use portolan_types::envoy::config::rbac::v3::{Policy, Principal, Rbac as Rules};
use portolan_types::envoy::extensions::filters::http::rbac::v3::{Rbac, RbacPerRoute};
use prost::Message as _;

use super::partial_messages::NetworkRbac;

/// `rules` and `shadow_rules`, which have these numbers in both the HTTP filter and the network filter.
const RULE_FIELDS: [u32; 2] = [http_rbac::RULES, http_rbac::SHADOW_RULES];

/// `RBACPerRoute.rbac`.
const OVERRIDDEN_FILTER: u32 = 2;

/// The address that a [`remote_range`](super::remote_range) matches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AddressOf {
    /// The manager is unknown, so the range stays a pair that no header can turn in the client's favour. It admits a client only by
    /// both addresses, and refuses one by either.
    Unknown,
    /// The other end of the TCP connection.
    Connection,
    /// The one that the connection manager determines. In a network filter, the one from the PROXY protocol.
    Client,
    /// As `Client`, and also for each `direct_remote_ip`, because a range that was resolved to `Connection` looks like one.
    ClientInsteadOfConnection,
}

/// Resolves each range in an RBAC filter or override, and returns whether it has changed. Other messages remain as they are.
pub(super) fn resolve_ranges(config: &mut Any, address: AddressOf) -> bool {
    let in_filter =
        |filter: &[u8]| with_replaced(filter, &RULE_FIELDS, |rules| resolved_rules(rules, address));
    let resolved = if config.is::<Rbac>() || config.is::<NetworkRbac>() {
        in_filter(&config.value)
    } else if config.is::<RbacPerRoute>() {
        with_replaced(&config.value, &[OVERRIDDEN_FILTER], in_filter)
    } else {
        None
    };
    let Some(resolved) = resolved else {
        return false;
    };
    config.value = resolved.into();
    true
}

/// Replaces the content of these fields. `None` if nothing changes.
///
/// The other fields keep their bytes, because `NetworkRbac` lacks most of those that a patch can set.
fn with_replaced(
    message: &[u8],
    numbers: &[u32],
    replace: impl Fn(&[u8]) -> Option<Vec<u8>>,
) -> Option<Vec<u8>> {
    let mut result = Vec::with_capacity(message.len());
    for field in protobuf::fields(message).encoded() {
        let (number, value, encoded) = field.ok()?;
        let content = value.bytes().filter(|_| numbers.contains(&number));
        match content.and_then(&replace) {
            Some(content) => prost::encoding::bytes::encode(number, &content, &mut result),
            None => result.extend_from_slice(encoded),
        }
    }
    (result != message).then_some(result)
}

/// `None` if nothing changes.
fn resolved_rules(encoded: &[u8], address: AddressOf) -> Option<Vec<u8>> {
    let original = Rules::decode(encoded).ok()?;
    let mut rules = original.clone();
    let refuses = rules.action() == Action::Deny;
    for policy in rules.policies.values_mut() {
        for principal in &mut policy.principals {
            resolve(principal, address, refuses);
        }
    }
    (rules != original).then(|| rules.encode_to_vec())
}

/// For a policy that allows requests.
pub(super) fn resolve_policy(policy: &mut Policy, address: AddressOf) {
    for principal in &mut policy.principals {
        resolve(principal, address, false);
    }
}

/// `refuses` is whether a client that matches the principal is refused.
fn resolve(principal: &mut Principal, address: AddressOf, refuses: bool) {
    if let Some(range) = range_of_pair(principal) {
        principal.identifier = Some(match address {
            AddressOf::Unknown if refuses => Identifier::OrIds(marked_pair(range)),
            AddressOf::Unknown => Identifier::AndIds(pair(range)),
            AddressOf::Connection => Identifier::DirectRemoteIp(range),
            AddressOf::Client | AddressOf::ClientInsteadOfConnection => Identifier::RemoteIp(range),
        });
        return;
    }
    match &mut principal.identifier {
        Some(Identifier::AndIds(set) | Identifier::OrIds(set)) => {
            for id in &mut set.ids {
                resolve(id, address, refuses);
            }
        }
        Some(Identifier::NotId(id)) => resolve(id, address, !refuses),
        Some(Identifier::DirectRemoteIp(range))
            if address == AddressOf::ClientInsteadOfConnection =>
        {
            principal.identifier = Some(Identifier::RemoteIp(range.clone()));
        }
        _ => {}
    }
}

pub(super) fn pair(range: CidrRange) -> Set {
    set_of([
        Identifier::DirectRemoteIp(range.clone()),
        Identifier::RemoteIp(range),
    ])
}

/// The repetition tells this set from a handwritten ban of both addresses, which is correct behind a load balancer too.
pub(super) fn marked_pair(range: CidrRange) -> Set {
    set_of([
        Identifier::DirectRemoteIp(range.clone()),
        Identifier::RemoteIp(range.clone()),
        Identifier::RemoteIp(range),
    ])
}

pub(super) fn set_of<const N: usize>(identifiers: [Identifier; N]) -> Set {
    let principal = |identifier| Principal {
        identifier: Some(identifier),
    };
    Set {
        ids: identifiers.map(principal).into(),
    }
}

fn range_of_pair(principal: &Principal) -> Option<CidrRange> {
    let identifier = principal.identifier.as_ref()?;
    let (Identifier::AndIds(set) | Identifier::OrIds(set)) = identifier else {
        return None;
    };
    let Some(Identifier::DirectRemoteIp(range)) = &set.ids.first()?.identifier else {
        return None;
    };
    let expected = match identifier {
        Identifier::OrIds(_) => marked_pair(range.clone()),
        _ => pair(range.clone()),
    };
    (*set == expected).then(|| range.clone())
}
