//! The quarantine of a group on one replica.
//!
//! A change has 100 virtual hosts, of which `blog` is invalid, and all ten nodes of the group NACK it.
//!
//! 1. Up to six nodes, twice the quorum, get probes until they have found `blog`, see [`searches`].
//! 2. Each of them [votes](self::votes) against this version of `blog`, which makes it a *suspect* in the decisions.
//! 3. With the third vote, all nodes get a [variant](super::state::variants) with the 99 valid hosts and the previous `blog`.
//! 4. The next model corrects `blog`, which [ends the quarantine](self::corrections).

pub(super) mod corrections;
pub(super) mod probing;
pub(super) mod searches;
pub(super) mod second_try;
pub(super) mod votes;

use std::collections::BTreeSet;
use std::time::Duration;

use super::choices::arrivals::Arrivals;
use super::reports::notices::{Notice, update_notice};
use super::state::GroupState;
use crate::configuration::{Config, ConfigId};
use crate::quarantine::{Finding, Suspect};

/// The knowledge of this process about the quarantine. The suspects are in the decisions, and each search is in its stream.
#[derive(Debug, Default)]
pub(crate) struct GroupQuarantine {
    /// Set while a stream searches. It is the `Probing` hold, and keeps the driver's passes running, so that a search can time out.
    search_notice: Notice,
    /// The suspects that only other replicas still need, as of the last read. They cause no hold, and `retire_corrected` retires them.
    corrected_here: Vec<Finding>,
}

impl GroupQuarantine {
    /// Continues and starts searches, and uses their results.
    pub(crate) fn advance(
        &mut self,
        state: &mut GroupState,
        arrivals: &mut Arrivals,
        now: Duration,
    ) {
        if !state.settings.quarantines {
            return;
        }
        let searching_voters = searches::advance_all(state, arrivals, now);
        let text = searching_voters.first().map(|node| {
            format!(
                "NACKing nodes such as {node:?} get parts of the change, to find the invalid one"
            )
        });
        update_notice(&mut self.search_notice, text, state.settings.clock.time());
        votes::count_acks(state);
        second_try::advance(state);
    }

    pub(crate) fn search_notice(&self) -> &Notice {
        &self.search_notice
    }

    /// Retires the suspects that neither the model nor the served configuration has.
    pub(crate) fn retire_corrected(&mut self, state: &mut GroupState) {
        let corrected_before = std::mem::take(&mut self.corrected_here);
        corrections::retire_unused(state, &corrected_before);
    }

    /// Finds the suspects that only remain for other replicas. They are no holds of this one.
    pub(crate) fn note_corrected(&mut self, state: &GroupState) {
        self.corrected_here.clear();
        for suspect in &state.decisions().quarantine.0 {
            if suspect.is_restored && !corrections::is_in_use(state, suspect) {
                self.corrected_here.push(suspect.finding.clone());
            }
        }
    }

    /// The client versions of the voters from which a suspect is withheld.
    pub(crate) fn protected_clients(
        &self,
        state: &GroupState,
        suspect: &Suspect,
    ) -> BTreeSet<String> {
        let mut clients = BTreeSet::new();
        if self.corrected_here.contains(&suspect.finding) {
            return clients;
        }
        let quarantine = &state.decisions().quarantine;
        for client in suspect.voters.values() {
            if quarantine.applies_to(suspect, client, state.settings.quorum) {
                clients.insert(client.clone());
            }
        }
        clients
    }
}

/// Keeps the served configuration without its quarantined pieces for a later rollback, see [`GroupState::sent_instead_of`].
pub(crate) fn archive_served_variant(state: &mut GroupState, served: ConfigId) {
    let Some(answers) = state.archive.answers_to(served) else {
        return;
    };
    let archived = answers.sent_instead;
    // `None` if the nodes get the whole configuration.
    let mut reduced = None;
    if state.has_quarantine() {
        match state.default_variant(served) {
            Some(variant) if variant.content != served => reduced = Some(variant),
            Some(_) => {}
            None => return,
        }
    }
    if reduced.as_ref().map(|variant| variant.content) == archived {
        return;
    }
    let archive = &state.archive;
    let (Some(config), Some(whole)) = (archive.config(served), archive.filled(served)) else {
        return;
    };
    let mut sent = None;
    if let Some(variant) = reduced {
        let types = &state.settings.types;
        // The content also differs if a store left resources out. The nodes never had that content.
        if types.id(&whole) != served {
            return;
        }
        sent = Some(Config {
            label: None,
            trust: config.trust.clone(),
            ..types.config(variant.snapshot, config.since)
        });
    }
    state.is_unsaved |= state.archive.note_sent_instead(served, sent);
}
