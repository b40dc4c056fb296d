//! The ACKs and NACKs of each configuration.

use super::Archive;
use crate::archive::timeline::AckSummary;
use crate::configuration::{Config, ConfigId};

impl Archive {
    pub(crate) fn answers_to(&self, config: ConfigId) -> Option<&AckSummary> {
        self.answers.iter().find(|known| known.config == config)
    }

    /// A node has answered `content`, which it got for `config`. Returns whether that is news.
    pub(crate) fn note_answer(
        &mut self,
        config: ConfigId,
        content: ConfigId,
        is_nack: bool,
    ) -> bool {
        let Some(answers) = self.answers_to_mut(config) else {
            return false;
        };
        let before = *answers;
        if is_nack {
            answers.has_nack = true;
            answers.last_nacked = Some(content);
        } else {
            answers.has_ack = true;
        }
        *answers != before
    }

    /// The nodes get `sent_instead` for this configuration, or else all of it. Returns whether that is news.
    pub(crate) fn note_sent_instead(
        &mut self,
        config: ConfigId,
        sent_instead: Option<Config>,
    ) -> bool {
        let id = sent_instead.as_ref().map(|known| known.id);
        let Some(answers) = self.answers_to_mut(config) else {
            return false;
        };
        if answers.sent_instead == id {
            return false;
        }
        answers.sent_instead = id;
        if id.is_none() {
            // After the release of a quarantine, the nodes answer the whole configuration anew.
            answers.has_nack = false;
        }
        self.update_copies(sent_instead);
        true
    }

    /// Adds the entry of a model that is not in the history yet. A model that returns keeps its answers.
    pub(super) fn start_answers(&mut self, model: ConfigId, has_nodes: bool) {
        let is_new = self.config(model).is_none();
        // The source can adopt the replacement of a quarantine, which the nodes already run.
        let all = self.answers.iter();
        let replaced = Vec::from_iter(all.filter(|known| known.sent_instead == Some(model)));
        let has_nack = replaced.iter().any(|known| known.is_nacked());
        let has_ack = replaced
            .iter()
            .any(|summary| summary.has_ack || !summary.is_nacked());
        let is_adopted = !replaced.is_empty() && self.answers_to(model).is_none();
        if !is_new && !is_adopted {
            return;
        }
        self.answers.retain(|known| known.config != model);
        self.answers.push(AckSummary {
            config: model,
            has_ack,
            has_nack,
            sent_instead: None,
            last_nacked: None,
            had_no_nodes: !has_nodes,
        });
    }

    fn answers_to_mut(&mut self, config: ConfigId) -> Option<&mut AckSummary> {
        self.answers.iter_mut().find(|known| known.config == config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_adopted_replacement_keeps_its_nack() {
        let whole = ConfigId(1);
        let replacement = ConfigId(2);
        for nacked in [whole, replacement] {
            let mut archive = Archive::default();
            archive.start_answers(whole, true);
            archive.answers[0].sent_instead = Some(replacement);
            archive.note_answer(whole, nacked, true);
            archive.start_answers(replacement, true);
            let adopted = archive.answers_to(replacement).unwrap();
            assert_eq!(adopted.is_nacked(), nacked == replacement);
            assert_eq!(adopted.has_ack, nacked == whole);
        }
    }
}
