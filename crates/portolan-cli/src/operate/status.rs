//! `portolan status`: reads the state of the fleet, and judges it.

use portolan::admin::api::{GroupProblemsJson, NodeStreamsJson, ProgressJson};

use super::overview::{FleetOverview, own_rollout};
use super::{Exit, status_text};
use crate::print::print_json;
use crate::remote::{Failure, Remote, encode};

/// The number of listed nodes, groups and rollouts without `--long`.
const MAX_ROWS: usize = 20;

#[derive(Debug, clap::Args)]
pub(crate) struct StatusArgs {
    /// Only this node group.
    group: Option<String>,
    /// Only this node, with the state of each type and its last step aside.
    #[arg(long, value_name = "ID", conflicts_with = "group")]
    node: Option<String>,
    /// List all nodes and groups, instead of the 20 most urgent or recent ones.
    #[arg(long)]
    long: bool,
}

pub(super) async fn run(
    args: StatusArgs,
    remote: &mut Remote,
    json: bool,
) -> Result<Exit, Failure> {
    let mut status = FleetOverview::read(remote).await?;
    let mut group = args.group;
    if let Some(id) = &args.node {
        let node: NodeStreamsJson = remote.read(&format!("nodes/{}", encode(id))).await?;
        status.types = node
            .streams
            .into_iter()
            .flat_map(|stream| stream.types)
            .collect();
        status.unmatched = node.unmatched;
        status.fleet.nodes.retain(|listed| listed.id == **id);
        status.recount();
        group = node.group;
    }
    if let Some(group) = &group {
        let details = remote.read(&format!("groups/{}", encode(group))).await;
        let details: GroupProblemsJson = match details {
            // A node can be in a group without a publication.
            Err(_) if args.node.is_some() => GroupProblemsJson::default(),
            details => details?,
        };
        status.narrow(group, details.problems);
        let steering = remote.read(&format!("steering/{}", encode(group))).await;
        status.rollouts = steering.into_iter().filter_map(own_rollout).collect();
        // The notes of the fleet name only some of their groups.
        let path = format!("progress?group={}", encode(group));
        let progress: ProgressJson = remote.read(&path).await?;
        status.fleet.notes = progress.notes;
    }
    let exit = status.judge();
    status.state = match exit {
        Exit::Good => "ok",
        Exit::Open => "changing",
        _ => "attention",
    };
    let max = if args.long { usize::MAX } else { MAX_ROWS };
    if json {
        print_json(&status);
    } else {
        status_text::describe(&status, exit, max, remote).print();
    }
    Ok(exit)
}
