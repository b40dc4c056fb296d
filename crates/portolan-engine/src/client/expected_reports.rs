//! Decides whether the memory of a node id's previous stream describes the client that connects.
//!
//! Suppose a stream ends after the client ACKed the clusters `v1`, while `v2` is in flight. The same process will report `v1` or `v2`.
//! A client that reports `v3` has been at another replica since, or is another proxy with the same id. A client that reports no
//! version has restarted. In both cases the server forgets the transition of that stream.

use alloc::vec::Vec;
use core::hash::BuildHasher;

use bytes::Bytes;
use foldhash::quality::FixedState;
use portolan_core::{Name, TypeUrl};

use super::TypeState;
use crate::Variant;
use crate::message::Request;

/// Most names that are remembered one by one. If there are more, no version of the type is trusted. `reconnect.rs` uses it for unACKed
/// names.
pub(super) const MAX_NAMES: usize = 64;

/// The versions that a client can report in its first requests if it continues a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ExpectedReports(Vec<(TypeUrl, Expected)>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Expected {
    /// SotW: the [hashes](hash_version) of the version in the client's last request, and of the responses in flight.
    OneOf(Vec<u64>),
    /// Delta: the sum of the hashes of all names and versions, except for the sorted names that the client may list in any way.
    Resources { sum: u64, uncertain: Vec<Name> },
}

/// The result of comparing one request with the previous stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReconnectMatch {
    Confirms,
    Contradicts,
    /// The request proves nothing.
    Open,
}

impl ExpectedReports {
    /// Takes the report for a type from this stream. If the stream knows nothing about the type, that of the previous one remains.
    ///
    /// `unacked` has the names whose versions are not trusted, or is `None` for all names.
    pub(super) fn update(&mut self, state: &TypeState, unacked: Option<&[&Name]>) {
        // Transitions do not depend on unordered types, and the versions of types with false ACKs can have marks.
        if state.resource_type.unordered() || state.nacked.false_acks.is_some() {
            return;
        }
        let expected = match state.subscription.variant() {
            Variant::Sotw => Some(Expected::sotw(state)),
            // The client has been sent nothing of this type, so its next report will be the same.
            Variant::Delta if state.delivered.base().is_none() => return,
            Variant::Delta => Expected::delta(state, unacked),
        };
        self.0.retain(|(url, _)| url != state.url());
        if let Some(expected) = expected {
            self.0.push((state.url().clone(), expected));
        }
    }

    /// Compares a request with the previous stream, if it is the first one for its type.
    pub(crate) fn compare(&self, requested: &[TypeState], request: &Request) -> ReconnectMatch {
        let type_url = match request {
            Request::Sotw(request) => request.type_url.as_str(),
            Request::Delta(request) => request.type_url.as_str(),
        };
        let Some((url, expected)) = self.0.iter().find(|(url, _)| url.as_str() == type_url) else {
            return ReconnectMatch::Open;
        };
        if requested.iter().any(|state| state.url() == url) {
            return ReconnectMatch::Open;
        }
        let fits = match (expected, request) {
            (Expected::OneOf(versions), Request::Sotw(request)) => {
                versions.contains(&hash_version(&request.version))
            }
            (Expected::Resources { sum, uncertain }, Request::Delta(request)) => {
                sum_of_claims(&request.initial_versions, uncertain) == *sum
            }
            _ => false,
        };
        if !fits {
            ReconnectMatch::Contradicts
        } else if request.has_versions() {
            ReconnectMatch::Confirms
        } else {
            // A new process reports no version either.
            ReconnectMatch::Open
        }
    }

    /// The approximate size in memory, in bytes.
    pub(crate) fn size(&self) -> usize {
        let mut size = 0;
        for (url, expected) in &self.0 {
            size += size_of::<(TypeUrl, Expected)>() + url.as_str().len();
            size += match expected {
                Expected::OneOf(versions) => size_of_val(versions.as_slice()),
                Expected::Resources { uncertain, .. } => uncertain
                    .iter()
                    .map(|name| size_of::<Name>() + name.len())
                    .sum(),
            };
        }
        size
    }
}

impl Expected {
    fn sotw(state: &TypeState) -> Self {
        let in_flight = state
            .in_flight
            .versions()
            .map(|version| hash_version(version.as_str()));
        Self::OneOf(in_flight.chain([state.reported_version]).collect())
    }

    /// Returns `None` if the server cannot predict the client's list.
    fn delta(state: &TypeState, unacked: Option<&[&Name]>) -> Option<Self> {
        // The last change of a subscription by name may have been lost with the stream.
        if !state.subscription.is_pure_wildcard() {
            return None;
        }
        let sent = state.delivered.base()?;
        let mut uncertain =
            Vec::from_iter(state.delivered.exceptions().take(MAX_NAMES + 1).cloned());
        uncertain.extend(unacked?.iter().copied().cloned());
        uncertain.sort_unstable();
        uncertain.dedup();
        if uncertain.len() > MAX_NAMES {
            return None;
        }
        let mut sum = 0_u64;
        for resource in sent.iter() {
            if state.subscription.covers(resource)
                && uncertain.binary_search(resource.name()).is_err()
            {
                let hash = hash_claim(
                    resource.name().as_bytes(),
                    resource.version().as_str().as_bytes(),
                );
                sum = sum.wrapping_add(hash);
            }
        }
        Some(Self::Resources { sum, uncertain })
    }
}

/// A client that crafts a collision only affects its own stream.
pub(crate) fn hash_version(version: &str) -> u64 {
    FixedState::default().hash_one(version)
}

fn hash_claim(name: &[u8], version: &[u8]) -> u64 {
    FixedState::default().hash_one((name, version))
}

fn sum_of_claims(claims: &[(Bytes, Bytes)], uncertain: &[Name]) -> u64 {
    let mut sum = 0_u64;
    for (name, version) in claims {
        let is_uncertain = uncertain
            .binary_search_by(|other| other.as_bytes().cmp(name))
            .is_ok();
        if !is_uncertain {
            sum = sum.wrapping_add(hash_claim(name, version));
        }
    }
    sum
}
