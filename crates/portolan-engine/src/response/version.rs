//! The version of a response.
//!
//! In SotW a type has one version for all clients. If a client received the resources that it subscribed to by name, and then
//! reconnects with a wildcard, that version must not prove that it has all resources. So a response to a wildcard has a marked
//! version. The caller's labels are sent unmarked, and never prove anything.

use portolan_core::{ResourceSet, Snapshot, TypeUrl, Version};

use crate::Variant;
use crate::subscription::Subscription;

const MARK: &str = "*";

/// The version of a response with resources of this snapshot: the caller's label, or else the version of the content.
pub(crate) fn of(url: &TypeUrl, subscription: &Subscription, snapshot: &Snapshot) -> Version {
    let shown = snapshot.version_info(url);
    let is_marked = subscription.variant() == Variant::Sotw && subscription.is_pure_wildcard();
    match snapshot.set(url) {
        Some(set) if is_marked && shown == *set.version() => {
            Version::from([set.version().as_str(), MARK].concat())
        }
        _ => shown,
    }
}

/// The version of the set that a client ACKed with a response of this version.
pub(crate) fn of_set(version: &str) -> &str {
    version.trim_suffix(MARK)
}

/// Whether a client that ACKed `version` has all of `set`.
pub(super) fn proves_all(version: &str, set: &ResourceSet) -> bool {
    version.strip_suffix(MARK) == Some(set.version().as_str())
}
