//! Shows the fleet of a Portolan xDS control plane: which node runs what, since when, and why not the latest.
//!
//! [`Admin`] serves a page for people and JSON for tools. Both are read-only.
//!
//! | path | content |
//! |---|---|
//! | `/` | the page |
//! | `/api/v1/fleet` | all connected nodes with their states, and the [problems](#problems) that hold changes back |
//! | `/api/v1/nodes/{id}` | a node with its streams, types, NACKs and delays |
//! | `/api/v1/nodes/{id}/compare` | the resources that differ from those in the dump of a node, see [below](#comparison) |
//! | `/api/v1/groups` | the node groups with their last publication, and the title of their `problem` or `null` |
//! | `/api/v1/groups/{name}` | the resources of a group, its publications, which nodes have not ACKed them, its `problems`, and the `findings` of the checks |
//! | `/api/v1/groups/{name}/diff?from=5&to=7` | the difference between two publications |
//! | `/api/v1/steering` | the groups with a rollback, a rollout, a quarantine, a restored snapshot or an error of a store |
//! | `/api/v1/steering/{name}` | the same for one group, with its earlier configurations and last decisions |
//! | `/config_dump?node_id=ID` | the resources that a node was sent, as in Envoy's own admin interface |
//!
//! The client status discovery service (CSDS) has the same data for tools that speak gRPC.
//!
//! Names are in snake case, and times in UTC as in RFC 3339. An error has a status of 400 or above and the body
//! `{"error": "…"}`.
//!
//! # Nodes
//!
//! `/api/v1/fleet` has a `summary` with the number of nodes in each state. It lists the 10,000 most urgent `nodes`, and counts
//! the others as `omitted`. With the parameter `top`, it lists 100.
//!
//! | field of a node | meaning |
//! |---|---|
//! | `id`, `cluster`, `client` | the id, cluster and user agent that the node sent |
//! | `group` | its node group |
//! | `state`, `since`, `reason` | its [state](#states), the start of this state, and the reason unless it is `latest` |
//! | `types`, `late` | the number of subscribed types, and the types that are not on the latest version, if any |
//! | `publication` | the newest publication of this replica that the node ACKed, or `null` |
//! | `connected_at` | the start of its oldest stream |
//! | `replica` | the [replica](#replicas) of the node, unless it is this one |
//!
//! # States
//!
//! | state | meaning |
//! |---|---|
//! | `latest` | the client ACKed the newest publication |
//! | `behind` | an update was not sent yet, or the client has not answered it. `since` and `reason` have the details |
//! | `disconnected` | the client closed its last stream within the last ten minutes, and has not returned |
//! | `nacking` | the client NACKed a resource and keeps an earlier version |
//!
//! # Problems
//!
//! A node is `latest` if it has the newest publication, even if the newest model was not published. The fleet has the model
//! only if `problems` has no entries other than warnings. There is one entry for each cause, source and replica.
//! [`Admin::with_publish_status`] and [`Admin::with_steering`] provide them.
//!
//! | field of a problem | meaning |
//! |---|---|
//! | `cause` | the name of a [`Cause`](portolan_translator::Cause::name) or a [`HoldCause`](portolan_steering::HoldCause::name) |
//! | `title`, `next_step` | texts for people |
//! | `warning` | `true` if the cause withholds nothing |
//! | `source` | the name of the source, or `null` if the problem is not in a source |
//! | `groups`, `group_count` | the 20 groups that have had the problem longest, and the number of all |
//! | `reason`, `since` | the error and its start, for the first group. The JSON of a group has its own |
//! | `deletion` | the id for [`confirm_deletion_with_id`](portolan_translator::Publisher::confirm_deletion_with_id) of the first group, or `null` |
//! | `frozen` | whether all endpoints and secrets of a group are held back too; `null` if the cause does not affect them |
//! | `withheld`, `withheld_count` | the first five and the number of the assignments and secrets that do not pass a denial |
//! | `replica` | the [replica](#replicas) with the problem, or `null` for this one |
//!
//! # Changes
//!
//! To wait for a change, send the `ETag` of `/api/v1/fleet` as `If-None-Match` with the parameter `wait`, in seconds. The
//! server answers as soon as the fleet differs, at the latest after 25 seconds, and with status 304 if it does not. It
//! reads the status at most once per second, regardless of the number of requests.
//!
//! # Replicas
//!
//! With [`Admin::with_replicas`], each replica shows the whole fleet, and forwards requests about a node to the replica of
//! this node. The header `portolan-scope: replica` limits a request to the replica that receives it.
//!
//! In `/api/v1/fleet`, `other_replicas` has the `name` and the number of `nodes` of each other replica, and an `error` if it
//! is unreachable. A CSDS response ends with an entry for each unreachable replica. This entry has no `node`, and its
//! `client_scope` is `replica NAME is unreachable: REASON`.
//!
//! # Comparison
//!
//! To see whether an Envoy uses the resources that it was sent, send its own dump:
//!
//! ```sh
//! curl -s localhost:9901/config_dump?include_eds | curl -s --data-binary @- localhost:18001/api/v1/nodes/ID/compare
//! ```
//!
//! The response has the number of `equal` resources, and for each other one what was `sent` and what the node `has`. It leaves
//! out resources that the node has not ACKed, and compares endpoints by their addresses.

mod access;
mod admin;
mod client_status;
mod compare;
mod config_dump;
mod findings;
mod fleet;
mod groups;
mod nack;
mod names;
mod node;
mod page;
mod problems;
mod query;
mod replica;
mod reply;
mod secret;
mod steering;
mod time;
mod verdict;

pub use crate::admin::Admin;
pub use crate::replica::Replica;
