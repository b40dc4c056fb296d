//! Keeps a release and the completion of a rollout from sending a model that is older than the source.

use std::time::Duration;

use portolan_steering::{GroupStatus, HoldCause};
use tokio::time::timeout;

use super::CommandContext;
use super::request::Arguments;
use crate::diagnoses::DiagnosisKind;
use crate::reply::Problem;

/// How long a command waits for the model sources, and then for their translation. Their sum must stay well below the CLI's
/// `COMMAND_TIMEOUT`.
const MAX_READ: Duration = Duration::from_secs(15);
const MAX_TRANSLATION: Duration = Duration::from_secs(30);

impl CommandContext {
    /// Waits until the groups have each change that was in the source before this call. Returns a warning if that takes too long.
    pub(super) async fn read_source(&self) -> Option<String> {
        let mut is_late = false;
        if let Some(status) = &self.fleet.origins.publishing {
            is_late |= timeout(MAX_READ, status.sources_read()).await.is_err();
        }
        if let Some(publisher) = self
            .commands
            .as_ref()
            .and_then(|commands| commands.confirm.as_ref())
        {
            is_late |= timeout(MAX_TRANSLATION, publisher.flush()).await.is_err();
        }
        if !is_late {
            return None;
        }

        Some("the source was not read in time, so its last changes may be missing".to_owned())
    }

    /// Refuses a command if the model of one of its groups is older than the source. Otherwise returns the warnings.
    pub(super) fn check_models(
        &self,
        arguments: &Arguments,
        groups: &[GroupStatus],
    ) -> Result<Vec<String>, Problem> {
        let diagnoses = self.fleet.origins.diagnoses();
        let unavailable = diagnoses
            .iter()
            .filter(|diagnosis| diagnosis.kind == DiagnosisKind::Unavailable);
        let mut warnings: Vec<_> = unavailable
            .map(|diagnosis| {
                format!(
                    "the source is unavailable, so its last changes may be missing: {}",
                    diagnosis.reason
                )
            })
            .collect();
        let diagnoses: Vec<_> = diagnoses
            .iter()
            .filter(|diagnosis| diagnosis.kind.outdates_model())
            .collect();
        let outdated = groups.iter().find_map(|group| {
            let name = &group.name;
            if let Some(diagnosis) = diagnoses.iter().find(|diagnosis| diagnosis.concerns(name)) {
                let title = diagnosis.kind.advice().0;
                let reason = &diagnosis.reason;
                return Some(format!(
                    "group {name:?} lacks the last change of the source. {title}: {reason}"
                ));
            }
            // The loop does not translate a group without nodes. With --all, such a group must not block the others.
            let is_awaited = group
                .holds
                .iter()
                .any(|hold| hold.cause == HoldCause::Restored);
            if group.is_restored && !is_awaited && !arguments.all {
                Some(format!(
                    "group {name:?} has no nodes, so its model may be older than the source"
                ))
            } else {
                None
            }
        });
        match outdated {
            Some(reason) if arguments.read_source && !arguments.force => {
                let text = format!("nothing happened, because {reason}");
                return Err(Problem::conflict(text).with_code("model_outdated"));
            }
            reason => warnings.extend(reason),
        }
        Ok(warnings)
    }
}
