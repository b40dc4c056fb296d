use alloc::boxed::Box;
use alloc::vec::Vec;

use portolan_core::internal::Identity;
use portolan_core::{Name, Resource, ResourceFailure, Version};

use crate::subscription::Subscription;

/// The state of one name that differs from the set.
#[derive(Clone, Debug)]
pub(super) enum Exception {
    Nothing,
    Sent(Identity),
    /// A resource that has further identifiers.
    SentWithIdentifiers(Box<(Identity, Vec<Name>)>),
    /// The error that it does not exist.
    NotFound(Identity),
    /// Another error.
    Failed(Identity),
    /// The version that the client named in `initial_resource_versions`.
    Claimed(Version),
}

impl Exception {
    pub(super) fn sent(entry: &Resource) -> Self {
        let identity = entry.identity();
        if is_not_found(entry) {
            return Self::NotFound(identity);
        }
        if entry.failure().is_some() {
            return Self::Failed(identity);
        }
        let others: Vec<_> = entry.other_identifiers().cloned().collect();
        if others.is_empty() {
            Self::Sent(identity)
        } else {
            Self::SentWithIdentifiers(Box::new((identity, others)))
        }
    }

    pub(super) fn claim(&self) -> Option<&Version> {
        match self {
            Self::Claimed(version) => Some(version),
            _ => None,
        }
    }

    /// Whether the client has this version of the resource.
    pub(super) fn is(&self, resource: &Resource) -> bool {
        match self {
            Self::Sent(identity) | Self::Failed(identity) | Self::NotFound(identity) => {
                *identity == resource.identity()
            }
            Self::SentWithIdentifiers(sent) => sent.0 == resource.identity(),
            Self::Claimed(version) => version == resource.version(),
            Self::Nothing => false,
        }
    }

    /// Whether `is_named` holds of an identifier of the resource, as far as its identifiers are known.
    pub(super) fn matches(
        &self,
        name: &Name,
        now: &Subscription,
        is_named: impl Fn(&str) -> bool,
    ) -> bool {
        let by_other = || match self {
            _ if !now.is_by_identifier() => false,
            Self::SentWithIdentifiers(sent) => sent.1.iter().any(|other| is_named(other)),
            Self::Claimed(_) => name.glob().is_some_and(|glob| is_named(&glob)),
            Self::Sent(_) | Self::Failed(_) | Self::NotFound(_) | Self::Nothing => false,
        };
        is_named(name) || by_other()
    }
}

/// Whether the entry is the error that the resource does not exist, which is the same as a removal (C-367).
pub(super) fn is_not_found(entry: &Resource) -> bool {
    entry.failure().is_some_and(ResourceFailure::is_not_found)
}
