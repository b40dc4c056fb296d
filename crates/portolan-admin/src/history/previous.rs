//! The default target of a rollback.
//!
//! The fleet has had `v1`, `v2` and `bad`. The source of one replica has skipped `v2`, and that of another one is stuck at `v1`. Both
//! must choose `v2`. The rules therefore read the periods and the model that the replicas share, and not the entries of this replica.

use portolan_steering::ConfigId;
use portolan_steering::internal::ConfigAckStatus;

use super::{Entry, History, MIN_PREFIX};
use crate::reply::Problem;

impl History {
    /// The newest model of all replicas.
    pub(crate) fn newest_model(&self) -> ConfigId {
        self.other_model.unwrap_or_else(|| self.model().json.id)
    }

    /// The last earlier configuration that all nodes had. If nodes lack the model, they still have that one. A repeated
    /// rollback therefore does not go further back by accident.
    pub(super) fn previous(&self) -> Result<&Entry, Problem> {
        if let Some(kept) = self.kept_by_most()? {
            return Ok(kept);
        }
        let model = self.newest_model();
        let mut earlier = self.entries.iter().filter(|entry| entry.json.id != model);
        // Without steering, all nodes had each entry.
        if let Some(served) = earlier.find(|entry| entry.json.served || !self.steered) {
            return Ok(served);
        }
        let Some(best) = self.best_before(model) else {
            let group = &self.name;
            return Err(Problem::not_found(format!(
                "group {group:?} has no earlier configuration on this replica that all its nodes had"
            )));
        };
        let mut entries = self.entries.iter();
        let by_stand_in = || entries.find(|entry| entry.stand_in() == Some(best));
        let entry = self.entry(best).or_else(by_stand_in);
        entry.ok_or_else(|| self.lacks_content(best))
    }

    /// Among the configurations that all nodes were assigned: tested ones first, then those without a NACK, then the most recent one.
    fn best_before(&self, model: ConfigId) -> Option<ConfigId> {
        // A node that NACKs all recent configurations must not send the group back to the time before them.
        let is_nack_lasting = self
            .ack_statuses
            .iter()
            .any(|past| past.id == model && past.has_nack);
        let rank = |past: &ConfigAckStatus| {
            // For the nodes, the removal of a quarantined change from the source changes nothing.
            let is_model = past.id == model || past.stand_in == Some(model);
            let is_entry = self.entry(past.id).is_some();
            if is_model || past.is_denied || !(is_entry || past.is_in_record) {
                return None;
            }
            let is_nacked = past.has_nack && !is_nack_lasting;
            // On a standby, the last ACK can be much older than the configurations that the nodes have had since.
            let is_untested = !past.has_ack && !past.had_no_nodes;
            Some(((is_untested, is_nacked, past.periods_ago?), past.id))
        };
        let ranked = self.ack_statuses.iter().filter_map(rank);
        Some(ranked.min_by_key(|(rank, _)| *rank)?.1)
    }

    /// The configuration in the record whose id starts with this text.
    pub(super) fn served_elsewhere(&self, start: &str) -> Option<ConfigId> {
        let shared = self.ack_statuses.iter().filter(|past| past.is_in_record);
        let mut ids = shared.map(|past| past.id);
        ids.find(|id| start.len() >= MIN_PREFIX && id.to_string().starts_with(start))
    }

    pub(super) fn lacks_content(&self, id: ConfigId) -> Problem {
        let mut text = format!(
            "all nodes of group {:?} have had {id}, but this replica lacks its content; run the command on a replica whose `portolan history` lists it",
            self.name
        );
        if let Some(names) = &self.other_replicas {
            text += &format!(". The other replicas are {names}");
        }
        Problem::not_found(text)
    }
}
