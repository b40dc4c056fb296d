//! The record from which the server decides on [repairs](super::repairs).

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

use portolan_core::{Reference, TypeUrl};

use super::ResponseNames;
use crate::Nonce;

/// The corrections that may concern the NACKed resources of one type, oldest first.
pub(crate) type Corrections = VecDeque<Correction>;

#[derive(Clone, Debug)]
pub(crate) struct Correction {
    pub(super) arrival: Arrival,
    /// The client has validated all responses after this one with the arrived resources.
    pub(super) nonce: Nonce,
}

/// Resources whose absence may have caused a NACK of their users, and that the client now has: new clusters, or corrected secrets
/// or extension configurations.
#[derive(Clone, Debug)]
pub struct Arrival {
    type_url: TypeUrl,
    names: Arc<[ResponseNames]>,
}

impl Arrival {
    /// Returns `None` without names.
    pub(super) fn new(type_url: &TypeUrl, mut names: Vec<ResponseNames>) -> Option<Self> {
        names.retain(|names| names.len() > 0);
        if names.is_empty() {
            return None;
        }
        Some(Self {
            type_url: type_url.clone(),
            names: names.into(),
        })
    }

    pub(super) fn type_url(&self) -> &TypeUrl {
        &self.type_url
    }

    pub(super) fn concerns(&self, reference: &Reference) -> bool {
        let mut names = self.names.iter();
        *reference.target() == self.type_url && names.any(|names| names.contains(reference.name()))
    }
}
