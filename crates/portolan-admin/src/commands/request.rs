//! The name and the body of a command.

use portolan_core::internal::LogLimit;
use portolan_core::internal::text::cut_chars;
use portolan_steering::{Steering, Until};
use serde::Deserialize;

use crate::reply::Problem;

const MAX_AUTHOR: usize = 100;
const MAX_REASON: usize = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Command {
    Rollback,
    Release,
    CancelRollout,
    CompleteRollout,
    ReleaseQuarantine,
    ConfirmDeletion,
    EndDelays,
    ResendNacked,
}

impl Command {
    const ALL: [Self; 8] = [
        Self::Rollback,
        Self::Release,
        Self::CancelRollout,
        Self::CompleteRollout,
        Self::ReleaseQuarantine,
        Self::ConfirmDeletion,
        Self::EndDelays,
        Self::ResendNacked,
    ];

    pub(super) fn named(name: &str) -> Result<Self, Problem> {
        let found = Self::ALL.into_iter().find(|command| command.name() == name);
        found.ok_or_else(|| {
            let names = Self::ALL.map(Self::name).join(", ");
            Problem::not_found(format!("there is no such command; use one of {names}"))
        })
    }

    /// Whether the command sends the model to nodes that do not have it.
    pub(super) fn sends_model(self) -> bool {
        matches!(self, Self::Release | Self::CompleteRollout)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Rollback => "rollback",
            Self::Release => "release",
            Self::CancelRollout => "cancel-rollout",
            Self::CompleteRollout => "complete-rollout",
            Self::ReleaseQuarantine => "release-quarantine",
            Self::ConfirmDeletion => "confirm-deletion",
            Self::EndDelays => "end-delays",
            Self::ResendNacked => "resend-nacked",
        }
    }
}

/// A misspelt `dry_run` must not cause a change, so unknown fields are errors.
#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Arguments {
    pub(super) group: Option<String>,
    pub(super) node: Option<String>,
    pub(super) all: bool,
    /// An entry of the group's history. With `all`, a label.
    pub(super) to: Option<String>,
    pub(super) time: Option<String>,
    pub(super) until: Option<Until>,
    /// The `expect` of a dry run.
    pub(super) expect: Option<String>,
    pub(super) dry_run: bool,
    /// Lets the source be read first, and refuses the command while a group lacks its content.
    pub(super) read_source: bool,
    /// Ends that refusal.
    pub(super) force: bool,
    author: Option<String>,
    reason: Option<String>,
}

impl Arguments {
    pub(super) fn parse(command: Command, body: &[u8]) -> Result<Self, Problem> {
        if !body.trim_ascii_start().starts_with(b"{") {
            return Err(Problem::invalid("the body must be a JSON object"));
        }
        let arguments = serde_json::from_slice::<Self>(body);
        let arguments = arguments
            .map_err(|error| Problem::invalid(format!("invalid body: {}", LogLimit::cut(error))))?;
        match arguments.fault(command) {
            Some(fault) => Err(Problem::invalid(fault)),
            None => Ok(arguments),
        }
    }

    /// The first rule that the fields break. A field that the command would ignore is an error, like an unknown one.
    fn fault(&self, command: Command) -> Option<&'static str> {
        let targets = [self.group.is_some(), self.node.is_some(), self.all];
        let is_for_streams = matches!(command, Command::EndDelays | Command::ResendNacked);
        let has_rollback_fields = self.to.is_some() || self.time.is_some() || self.until.is_some();
        if targets.into_iter().filter(|is_set| *is_set).count() != 1 {
            Some("a command needs exactly one of `group`, `node` and `all`")
        } else if self.node.is_some() && !is_for_streams {
            Some("only end-delays and resend-nacked take a `node`")
        } else if has_rollback_fields && command != Command::Rollback {
            Some("only rollback takes `to`, `time` and `until`")
        } else if (self.read_source || self.force) && !command.sends_model() {
            Some("only release and complete-rollout take `read_source` and `force`")
        } else if self.time.is_some() && (self.to.is_some() || !self.all) {
            Some("`time` needs `all`, and excludes `to`")
        } else if command == Command::ConfirmDeletion && !self.dry_run && self.expect.is_none() {
            Some("a confirmation needs the id of the deletion as `expect`; a dry run returns it")
        } else {
            None
        }
    }

    /// Whether the command covers this group.
    pub(super) fn covers(&self, group: &str) -> bool {
        self.all || self.group.as_deref() == Some(group)
    }

    pub(super) fn describe_target(&self) -> String {
        match (&self.group, &self.node) {
            (Some(group), _) => format!("group {:?}", LogLimit::cut(group)),
            (_, Some(node)) => format!("node {:?}", LogLimit::cut(node)),
            _ => "the fleet".to_owned(),
        }
    }
}

/// The author and the reason of a command.
#[derive(Clone, Debug)]
pub(super) struct Signature {
    pub(super) author: String,
    pub(super) reason: String,
}

impl Signature {
    /// A handle that stores the signature with its decisions.
    pub(super) fn sign(&self, steering: &Steering) -> Steering {
        steering.on_behalf_of(&self.author, &self.reason)
    }

    /// The name from a hook replaces the one that the client claims.
    pub(super) fn new(verified: Option<String>, arguments: &Arguments) -> Result<Self, Problem> {
        let checked = |field: &str, text: &Option<String>, max: usize| {
            let text = text.as_deref().unwrap_or_default().trim();
            if (1..=max).contains(&text.chars().count()) {
                Ok(text.to_owned())
            } else {
                Err(Problem::invalid(format!(
                    "the {field} must have 1 to {max} characters"
                )))
            }
        };
        Ok(Self {
            author: match verified {
                Some(name) => cut_chars(&name, MAX_AUTHOR).to_owned(),
                None => checked("author", &arguments.author, MAX_AUTHOR)?,
            },
            reason: checked("reason", &arguments.reason, MAX_REASON)?,
        })
    }
}
