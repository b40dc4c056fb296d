//! Shows the fleet of a Portolan xDS control plane: the version of each node, and the reason why a node lacks the latest one.
//!
//! [`Admin`] serves a page for people, and JSON and the client status discovery service (CSDS) for tools. With [`Commands`], it
//! also takes the commands of operators, such as a rollback. The command `portolan` is a client for the JSON and the commands.
//!
//! | path | content |
//! |---|---|
//! | `/` | the page |
//! | `/api/v1/fleet` | all connected nodes with their states, and the problems that hold changes back |
//! | `/api/v1/nodes/{id}` | a node with its streams, types, NACKs and delays |
//! | `/api/v1/groups`, `/api/v1/groups/{name}` | the node groups, with their resources and publications |
//! | `/api/v1/groups/{name}/history` | the configurations of a group; below it, the difference between two of them |
//! | `/api/v1/steering`, `/api/v1/steering/{name}` | rollbacks, rollouts and quarantines |
//! | `/api/v1/commands` | the last commands; below it, the command routes |
//! | `/config_dump?node_id=ID` | the resources that a node was sent, as in Envoy's own admin interface |
//!
//! The page `docs/reference/http-api.md` in the repository has all routes, with their parameters and fields.

mod admin;
#[doc(hidden)]
pub mod api;
mod client_status;
mod commands;
mod compare;
mod config_dump;
mod diagnoses;
mod findings;
mod fleet;
mod groups;
mod history;
mod http_server;
mod nack;
mod node;
mod page;
mod panics;
mod progress;
mod query;
mod read_access;
mod replica;
mod reply;
mod secret_summary;
mod sign_in;
mod steering;
mod time;
mod token;
mod type_names;
mod unmatched_names;
mod verdict;
mod wrong_port;

/// The version of axum whose `Router` [`Admin::routes`] returns.
pub use axum;

pub use crate::admin::Admin;
pub use crate::client_status::ClientStatusService;
pub use crate::commands::{Caller, Commands};
pub use crate::replica::Replica;
pub use crate::token::{Token, TokenError};

/// Items for the other crates of Portolan. They are not part of the API, and can change in each release.
#[doc(hidden)]
pub mod internal {
    pub use crate::history::{drains_between, fields_between};
    pub use crate::http_server::serve_http;
}
