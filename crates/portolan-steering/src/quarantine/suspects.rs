//! The votes against pieces, which the replicas share.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::stored_piece::StoredPiece;
use crate::configuration::ConfigId;
use crate::status::event::EventKind;

/// At this limit, a new suspect evicts the oldest one without a quorum, or else is ignored. It also limits the retired findings.
pub(crate) const MAX_SUSPECTS: usize = 64;
/// The voters of a suspect in addition to the quorum, and the client versions that ACKed it.
const MAX_NAMES: usize = 16;
/// The invalid pieces that one search finds, and the suspects that only one voter supports.
pub(super) const MAX_PER_NODE: usize = 16;

/// The shared state of the quarantine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Quarantine(pub(crate) Vec<Suspect>);

/// A version of a piece that nodes NACK. Votes only add up if all fields are equal, so a new field splits the votes of two releases.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Finding {
    #[serde(rename = "part")]
    pub(crate) piece: StoredPiece,
    pub(crate) version: u64,
    /// The version that they ACK instead. Voters must agree on it, so that one client cannot choose it for the group.
    pub(crate) replacement: Option<u64>,
    /// The [fingerprint](super::units::Units::fingerprint) of the pieces that are withheld with it. Earlier releases stored none.
    #[serde(default)]
    pub(crate) unit: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Suspect {
    pub(crate) finding: Finding,
    pub(crate) error: String,
    /// Another changed virtual host that no probe could separate from the piece. The error can belong to either.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tied_to: Option<String>,
    /// The client version of each voter.
    pub(crate) voters: BTreeMap<String, String>,
    /// The number of nodes that ACKed the piece, by client version: the highest count of one replica, which never decreases.
    pub(crate) acked: BTreeMap<String, usize>,
    /// The configuration with the replacement. Set when the voters are a quorum.
    pub(crate) fallback: Option<ConfigId>,
    /// The time of the quorum. Only a quorum after the start of a NACKed rollout repeats that rollout.
    #[serde(default)]
    pub(crate) since: Option<SystemTime>,
    /// The fallback of the first voter. Only the replica of this voter has the configuration.
    #[serde(default)]
    pub(crate) proposed: Option<ConfigId>,
    /// Set if the quorum includes the nodes of other groups.
    #[serde(default)]
    pub(crate) shared: Option<SharedQuorum>,
    /// Whether some replica has a corrected model, and another one has restored the suspect.
    #[serde(default)]
    pub(crate) is_restored: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SharedQuorum {
    pub(crate) voters: BTreeSet<String>,
    /// The number of earlier releases of such quorums. The next one ends this quarantine.
    #[serde(rename = "pardons")]
    pub(crate) earlier_releases: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum QuarantineChange {
    Vote(Box<Vote>),
    /// This many nodes with this client version ACKed the piece on one replica.
    Acked(Finding, String, usize),
    Release(Finding),
    /// The voters are a quorum together with those of other groups.
    Confirm(Finding, SharedQuorum),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Vote {
    pub(crate) finding: Finding,
    pub(crate) voter: String,
    pub(crate) client: String,
    pub(crate) error: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) tied_to: Option<String>,
    pub(crate) fallback: ConfigId,
    pub(crate) quorum: usize,
}

impl Quarantine {
    pub(crate) fn fallbacks(&self) -> impl Iterator<Item = ConfigId> {
        self.0.iter().filter_map(|suspect| suspect.fallback)
    }

    /// The suspects that are withheld from nodes with this client version, oldest first.
    pub(crate) fn in_force<'a>(
        &'a self,
        client: &'a str,
        quorum: usize,
    ) -> impl Iterator<Item = &'a Suspect> {
        self.0
            .iter()
            .filter(move |suspect| self.applies_to(suspect, client, quorum))
    }

    pub(crate) fn applies_to(&self, suspect: &Suspect, client: &str, quorum: usize) -> bool {
        // New nodes vote to leave a piece out. That must not delete the version that another node still uses.
        let uses_older = |other: &Suspect| {
            let own = &suspect.finding;
            let other = &other.finding;
            other.replacement.is_some() && other.version == own.version && other.piece == own.piece
        };
        suspect.fallback.is_some()
            && suspect.is_nacked_by(client, quorum)
            && (suspect.finding.replacement.is_some() || !self.0.iter().any(uses_older))
    }

    pub(crate) fn apply(
        &mut self,
        change: &QuarantineChange,
        at: SystemTime,
    ) -> Vec<(EventKind, String)> {
        let event = match change {
            QuarantineChange::Vote(vote) => self.vote(vote, at),
            QuarantineChange::Acked(finding, client, nodes) => {
                if let Some(at) = self
                    .position(finding)
                    .filter(|at| self.0[*at].lacks_acks(client, *nodes))
                {
                    self.0[at].acked.insert(client.clone(), *nodes);
                }
                None
            }
            QuarantineChange::Confirm(finding, quorum) => {
                let suspect = self.position(finding).map(|at| &mut self.0[at]);
                if let Some(suspect) = suspect
                    && suspect.awaits_quorum()
                {
                    suspect.fallback = suspect.proposed;
                    suspect.since = Some(at);
                    suspect.shared = Some(quorum.clone());
                    let text =
                        format!("quarantined {}, which other groups NACK too", finding.piece);
                    Some((EventKind::Quarantined, text))
                } else {
                    None
                }
            }
            QuarantineChange::Release(finding) => {
                let fallback = self
                    .position(finding)
                    .and_then(|at| self.0.remove(at).fallback);
                fallback.map(|_| {
                    (
                        EventKind::QuarantineEnded,
                        format!("released {}", finding.piece),
                    )
                })
            }
        };
        event.into_iter().collect()
    }

    /// Adds a retired suspect again, unless the quarantine is full or has a newer quorum for it.
    pub(crate) fn restore(&mut self, suspect: &Suspect) -> Option<(EventKind, String)> {
        let finding = &suspect.finding;
        self.0
            .retain(|known| known.finding != *finding || known.fallback.is_some());
        if self.0.len() >= MAX_SUSPECTS || self.position(finding).is_some() {
            return None;
        }
        self.0.push(Suspect {
            is_restored: true,
            ..suspect.clone()
        });
        let piece = &finding.piece;
        let text = format!("{piece} stays quarantined until all replicas have the correction");
        Some((EventKind::Quarantined, text))
    }

    fn vote(&mut self, vote: &Vote, time: SystemTime) -> Option<(EventKind, String)> {
        let at = self.position(&vote.finding).or_else(|| self.add(vote))?;
        let suspect = &mut self.0[at];
        if suspect.voters.len() < vote.quorum.saturating_add(MAX_NAMES) {
            suspect
                .voters
                .insert(vote.voter.clone(), vote.client.clone());
        }
        if suspect.fallback.is_some()
            || suspect.voters.len() < vote.quorum
            || !suspect.is_nacked_by(&vote.client, vote.quorum)
        {
            return None;
        }
        suspect.fallback = Some(vote.fallback);
        suspect.since = Some(time);
        Some((
            EventKind::Quarantined,
            format!("quarantined {}", vote.finding.piece),
        ))
    }

    fn add(&mut self, vote: &Vote) -> Option<usize> {
        let is_own = |suspect: &&Suspect| {
            suspect.fallback.is_none() && suspect.voters.keys().eq([&vote.voter])
        };
        if self.0.iter().filter(is_own).count() >= MAX_PER_NODE {
            return None;
        }
        if self.0.len() >= MAX_SUSPECTS {
            let oldest = self
                .0
                .iter()
                .position(|suspect| suspect.fallback.is_none())?;
            self.0.remove(oldest);
        }
        self.0.push(Suspect {
            finding: vote.finding.clone(),
            error: vote.error.clone(),
            tied_to: vote.tied_to.clone(),
            voters: BTreeMap::new(),
            acked: BTreeMap::new(),
            fallback: None,
            since: None,
            proposed: Some(vote.fallback),
            shared: None,
            is_restored: false,
        });
        Some(self.0.len() - 1)
    }

    fn position(&self, finding: &Finding) -> Option<usize> {
        self.0
            .iter()
            .position(|suspect| suspect.finding == *finding)
    }
}

impl Suspect {
    /// Whether the votes of other groups can still count. They do not outvote an ACK in this group.
    pub(crate) fn awaits_quorum(&self) -> bool {
        self.fallback.is_none() && self.proposed.is_some() && self.acked.is_empty()
    }

    /// Nodes that ACK outvote those with the same client version, whose NACKs then have a local cause.
    fn is_nacked_by(&self, client: &str, quorum: usize) -> bool {
        let votes = self
            .voters
            .values()
            .filter(|voted| *voted == client)
            .count();
        match self.acked.get(client) {
            Some(acked) => votes >= quorum && votes > *acked,
            None => votes > 0 || self.acked.is_empty(),
        }
    }

    /// Whether [`QuarantineChange::Acked`] would have an effect.
    pub(crate) fn lacks_acks(&self, client: &str, nodes: usize) -> bool {
        self.acked
            .get(client)
            .map_or(self.acked.len() < MAX_NAMES, |known| *known < nodes)
    }
}
