//! The record from which the server decides on the [repairs](super::repairs) after a NACKed secret.

use alloc::collections::{BTreeSet, VecDeque};

use portolan_core::{Name, Reference, TypeUrl};

use crate::Nonce;

/// The corrections that may concern the NACKed resources of one type, oldest first.
pub(crate) type Corrections = VecDeque<Correction>;

/// Secrets or extension configurations that the client has NACKed, and then ACKed in another version.
#[derive(Clone, Debug)]
pub(crate) struct Correction {
    pub(super) type_url: TypeUrl,
    pub(super) names: BTreeSet<Name>,
    /// The ACKed response. The client has validated all later ones with the new versions.
    pub(super) nonce: Nonce,
}

impl Correction {
    pub(super) fn concerns(&self, reference: &Reference) -> bool {
        *reference.target() == self.type_url && self.names.contains(reference.name())
    }
}
