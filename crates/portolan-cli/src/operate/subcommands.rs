//! The subcommands and their arguments.

use serde_json::{Value, json};

use super::action::{Action, ActionArgs};
use super::past_time::PastTime;
use super::{diff, status};
use crate::remote::RemoteArgs;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum OperatorCommand {
    /// Shows the problems of the fleet, the nodes that lack the latest version, and the last changes.
    ///
    /// Exit code: 0 if all connected nodes have the model; 1 after a NACK, with a node that is denied or is behind for 30 s, with an
    /// unreachable replica, with an expired certificate, if all nodes have disconnected, or if a problem such as a rollback holds
    /// a change back; 2 without an answer; 3 while a change or a rollout is on its way.
    Status {
        #[command(flatten)]
        args: status::StatusArgs,
        #[command(flatten)]
        remote: RemoteArgs,
    },
    /// Lists the configurations of a group, newest first, and then its timeline, with the last changes of endpoints and secrets.
    History {
        /// The node group.
        group: String,
        #[command(flatten)]
        remote: RemoteArgs,
    },
    /// Shows the fields that differ between two configurations of a group, and the connections that the change drains.
    ///
    /// Secrets are redacted. Name a configuration by its id, the first digits of it, its label, or one of three words: `model` is
    /// the newest one, `served` the one that the nodes get, and `previous` the last earlier one that all nodes had. If the nodes
    /// do not get the model, `previous` is `served`.
    Diff {
        #[command(flatten)]
        args: diff::DiffArgs,
        #[command(flatten)]
        remote: RemoteArgs,
    },
    /// Sends an earlier configuration to a group or to the whole fleet. Endpoints and secrets still follow the source.
    Rollback {
        #[command(flatten)]
        groups: Groups,
        #[command(flatten)]
        args: RollbackArgs,
        #[command(flatten)]
        common: Common,
    },
    /// Ends a rollback. The nodes get what is in the source, even if it still has the mistake.
    Release(FromSource),
    /// Publishes a mass deletion or a loss of endpoints that the guard has denied.
    Confirm {
        #[command(flatten)]
        groups: Groups,
        /// Confirm only the deletion with this id, which `portolan status` shows.
        #[arg(long, value_name = "ID")]
        id: Option<String>,
        #[command(flatten)]
        common: Common,
    },
    /// Stops a rollout, and rolls its canaries back until the next change of the source. `rollback` lasts longer.
    CancelRollout(ForGroups),
    /// Skips the remaining steps and checks of a rollout.
    CompleteRollout(FromSource),
    /// Sends quarantined resources again, for example after a missing file was installed on the nodes.
    ReleaseQuarantine(ForGroups),
    /// Sends routes and removals that safe transitions delay. Requests can fail.
    EndDelays(ForNodes),
    /// Sends NACKed resources again unchanged, for example after a port became free.
    ResendNacked(ForNodes),
}

/// The work of a subcommand.
pub(super) enum Task {
    Status(status::StatusArgs),
    History(String),
    Diff(diff::DiffArgs),
    Act(Action),
}

impl OperatorCommand {
    pub(super) fn split(self) -> (RemoteArgs, Task) {
        let mut at = None;
        let (route, body, common) = match self {
            Self::Status { args, remote } => return (remote, Task::Status(args)),
            Self::History { group, remote } => return (remote, Task::History(group)),
            Self::Diff { args, remote } => return (remote, Task::Diff(args)),
            Self::Rollback {
                groups,
                args,
                common,
            } => {
                at = args.at;
                ("rollback", args.add_to(groups.body()), common)
            }
            Self::Confirm { groups, id, common } => {
                let mut body = groups.body();
                body["expect"] = id.into();
                ("confirm-deletion", body, common)
            }
            Self::Release(args) => args.for_route("release"),
            Self::CancelRollout(args) => args.for_route("cancel-rollout"),
            Self::CompleteRollout(args) => args.for_route("complete-rollout"),
            Self::ReleaseQuarantine(args) => args.for_route("release-quarantine"),
            Self::EndDelays(args) => args.for_route("end-delays"),
            Self::ResendNacked(args) => args.for_route("resend-nacked"),
        };
        let action = Action {
            route,
            body,
            at,
            args: common.action,
        };
        (common.remote, Task::Act(action))
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct Common {
    #[command(flatten)]
    action: ActionArgs,
    #[command(flatten)]
    remote: RemoteArgs,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(crate) struct Groups {
    /// The node group.
    group: Option<String>,
    /// All groups.
    #[arg(long)]
    all: bool,
}

impl Groups {
    fn body(self) -> Value {
        json!({ "group": self.group, "all": self.all })
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct ForGroups {
    #[command(flatten)]
    groups: Groups,
    #[command(flatten)]
    common: Common,
}

impl ForGroups {
    fn for_route(self, route: &'static str) -> (&'static str, Value, Common) {
        (route, self.groups.body(), self.common)
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct FromSource {
    #[command(flatten)]
    groups: Groups,
    /// Act although the source of the group is invalid or denied. The nodes then get its last valid state.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    common: Common,
}

impl FromSource {
    fn for_route(self, route: &'static str) -> (&'static str, Value, Common) {
        let mut body = self.groups.body();
        (body["read_source"], body["force"]) = (true.into(), self.force.into());
        (route, body, self.common)
    }
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct Nodes {
    /// The node group.
    group: Option<String>,
    /// Only the node with this id.
    #[arg(long, value_name = "ID")]
    node: Option<String>,
    /// All nodes.
    #[arg(long)]
    all: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ForNodes {
    #[command(flatten)]
    nodes: Nodes,
    #[command(flatten)]
    common: Common,
}

impl ForNodes {
    fn for_route(self, route: &'static str) -> (&'static str, Value, Common) {
        let Nodes { group, node, all } = self.nodes;
        (
            route,
            json!({ "group": group, "node": node, "all": all }),
            self.common,
        )
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct RollbackArgs {
    /// The configuration, as for `portolan diff`; with --all, a label. Default for a group: `previous`.
    #[arg(long, value_name = "CONFIGURATION")]
    to: Option<String>,
    /// With --all: the state at this time, such as 2026-01-31T14:05:00Z, or this long ago, such as 15m.
    #[arg(long, value_name = "TIME", value_parser = PastTime::parse, conflicts_with_all = ["to", "group"])]
    at: Option<PastTime>,
    /// The end of the rollback: `portolan release`, or also the next change of the configuration.
    #[arg(long, value_name = "END", value_enum, default_value_t = Until::Released)]
    until: Until,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Until {
    Released,
    ModelChanges,
}

impl RollbackArgs {
    fn add_to(self, mut body: Value) -> Value {
        body["to"] = self.to.into();
        body["until"] = match self.until {
            Until::Released => "released",
            Until::ModelChanges => "model_changes",
        }
        .into();
        body
    }
}
