//! Counts the endpoints that a snapshot loses.

use portolan_core::internal::LogPhrase;
use portolan_core::internal::field_numbers::{self, assignment, locality_endpoints};
use portolan_core::internal::protobuf;
use portolan_core::well_known::{ENDPOINT, LOCALITY_ENDPOINT};
use portolan_core::{Name, Resource, TypeUrl};

use crate::Proposal;
use crate::deletion_guard::remedy::Remedy;
use crate::resource_types::ENDPOINT_LIST;

/// The loss of endpoints that a [`MassDeletionGuard`](crate::MassDeletionGuard::with_max_endpoint_percent) denied: the
/// [reason](crate::GateError::reason) why the snapshot was not published.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "loss of endpoints denied: {}{}",
    self.summary(),
    self.remedy.advice(LogPhrase::ConfirmDeletion)
)]
pub struct EndpointLoss {
    held: usize,
    lost: usize,
    pub(super) remedy: Remedy,
}

impl EndpointLoss {
    /// Returns the loss if the group has at least `floor` endpoints and loses more than `max_percent` of them.
    pub(crate) fn above<G>(
        max_percent: u8,
        floor: usize,
        proposal: &Proposal<'_, G>,
    ) -> Option<Self> {
        let add = |(before, after), (_, was, is)| (before + was, after + is);
        let (before, after): (usize, usize) = changes(proposal).fold((0, 0), add);
        let lost = before.checked_sub(after).filter(|lost| *lost > 0)?;
        let sets = proposal.previous()?.sets();
        let sets = sets.filter(|(url, _)| has_endpoints(url));
        let mut held = 0_usize;
        for resource in sets.flat_map(|(_, set)| set.iter()) {
            held += count(resource);
            // Most losses are small, so the first resources decide.
            if lost.saturating_mul(100) <= held.saturating_mul(usize::from(max_percent)) {
                return None;
            }
        }
        let remedy = Remedy::Confirm;
        (held >= floor).then_some(Self { held, lost, remedy })
    }

    /// The number of published endpoints, in all clusters of the group.
    #[must_use]
    pub fn held(&self) -> usize {
        self.held
    }

    /// The number of endpoints in the denied snapshot.
    #[must_use]
    pub fn left(&self) -> usize {
        self.held.saturating_sub(self.lost)
    }

    pub(crate) fn summary(&self) -> String {
        let left = self.left();
        let held = self.held;
        format!("the snapshot leaves {left} of {held} endpoints")
    }
}

/// The changed resources with endpoints, each with their number before and after.
pub(crate) fn changes<'a, G>(
    proposal: &'a Proposal<'_, G>,
) -> impl Iterator<Item = (&'a Name, usize, usize)> {
    let differences = proposal.differences().iter();
    let differences = differences.filter(|difference| has_endpoints(&difference.type_url));
    differences.flat_map(|difference| {
        difference.before.iter().flat_map(|(before, diff)| {
            let after = &difference.after;
            // Clients keep the resource of a pending name.
            let known = diff.names().filter(|name| !after.is_pending(name));
            known.map(|name| {
                let [was, is] = [&*before, after].map(|set| set.get(name).map_or(0, count));
                (name, was, is)
            })
        })
    })
}

/// The number of endpoints in an assignment, in a list collection, or in a member of a glob collection.
pub(crate) fn count(resource: &Resource) -> usize {
    // `LbEndpointCollection.entries` has the same number.
    let entries =
        |list: &[u8]| protobuf::repeated(list, field_numbers::endpoint_list::LB_ENDPOINTS).count();
    let of_locality = |locality: &[u8]| {
        let nested: usize =
            protobuf::repeated(locality, locality_endpoints::LOAD_BALANCER_ENDPOINTS)
                .map(entries)
                .sum();
        nested + protobuf::repeated(locality, locality_endpoints::LB_ENDPOINTS).count()
    };
    let body = resource.body();
    match resource.type_url() {
        url if *url == ENDPOINT => protobuf::repeated(&body, assignment::ENDPOINTS)
            .map(of_locality)
            .sum(),
        url if *url == ENDPOINT_LIST => entries(&body),
        _ => 1,
    }
}

fn has_endpoints(type_url: &TypeUrl) -> bool {
    [&ENDPOINT, &LOCALITY_ENDPOINT, &ENDPOINT_LIST].contains(&type_url)
}
