//! Denies closing all hosts of a group, however few they are.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};

use portolan_analysis::pieces::Piece;
use portolan_core::Name;
use portolan_core::well_known::{LISTENER, ROUTE};

use super::grpc_servers::Counted;
use super::member_loss::MemberKind;
use super::remedy::Remedy;
use super::{Loss, MassDeletion, MassDeletionGuard};
use crate::{DeletionId, GateError, Proposal};

impl MassDeletionGuard {
    /// The error for a snapshot without an open virtual host or filter chain, if it has lost one of the `withdrawn` ones. These are
    /// still in the model, so their loss is not intended.
    pub(crate) fn denial_of_closing_all<G>(
        &self,
        proposal: &Proposal<'_, G>,
        withdrawn: &BTreeSet<Name>,
    ) -> Option<(GateError, DeletionId)> {
        let mut id = DefaultHasher::new();
        let mut losses = Vec::new();
        for kind in MemberKind::ALL {
            let lost = kind.lost(Counted::All, proposal);
            if lost.iter().any(|name| withdrawn.contains(name))
                && self.is_most(lost.len(), lost.len())
                && kind.leaves_none(proposal)
            {
                losses.push(Loss::of(kind.type_url(), lost.len(), &lost, &mut id));
            }
        }
        if losses.is_empty() {
            return None;
        }
        Loss::sort_by_type(&mut losses);
        let error = GateError::new(MassDeletion {
            losses,
            closes_hosts: true,
            remedy: Remedy::Confirm,
        });
        Some((error, DeletionId(id.finish())))
    }
}

/// Whether a new or changed resource has a closed host or chain.
pub(super) fn are_in<G>(proposal: &Proposal<'_, G>) -> bool {
    proposal.upserts().any(|resource| {
        let has_members = *resource.type_url() == ROUTE || *resource.type_url() == LISTENER;
        has_members && !Piece::closed_members(resource).is_empty()
    })
}
