//! Envoy's configuration in the form that evaluation and search need. Each part is decoded at its first use.
//!
//! A request meets these parts in this order:
//!
//! | file | models |
//! |---|---|
//! | `listener_index.rs` | the listeners by socket and by name |
//! | `listener.rs`, `chain_index.rs` | a listener's addresses, and the choice of a filter chain |
//! | `chain.rs` | a chain's transport socket, and the network filter that takes the connection |
//! | `manager.rs` | an HTTP connection manager, and the source of its routes |
//! | `intake.rs`, `path.rs` | the changes to a request before a route is chosen, and the normalization of its path |
//! | `scopes.rs` | the choice of a route configuration by headers |
//! | `table.rs`, `vhds.rs` | the virtual hosts by domain and their routes, and the hosts from VHDS |
//! | `rule.rs` | the `match` of a route, as conditions that hold, fail or are unknown |
//! | `text.rs`, `regex.rs` | the tests of one text, and the syntax of RE2 |
//! | `literals.rs`, `outline.rs` | the routes by a text that their requests contain, and such texts in a regular expression |
//! | `filters.rs` | the HTTP filters that run for a route, and those that can change it |
//! | `health_check.rs` | the filter that answers some requests before the router |
//!
//! The other files decide whether a change can open a path, although the route is the same:
//!
//! | file | question |
//! |---|---|
//! | `filter_use.rs` | Does a filter guard this request, or does it only run? |
//! | `filter_work.rs` | Does an enabled filter, such as JWT or RBAC, do anything on this route? |
//! | `sight.rs` | Which inputs can a filter read besides its own configuration? |
//! | `opaque.rs` | Which parts of a message can read anything of a request? |
//! | `readers.rs` | Which of those parts does a request pass besides its filters? |
//! | `tuning.rs` | Which fields of a listener open no path, so that `plan` reports them as `settings`? |
//! | `unmodelled.rs` | Which fields remain, so that `plan` reports their changes as gaps? |

pub(crate) mod chain;
pub(crate) mod chain_index;
pub(crate) mod filter_use;
pub(crate) mod filter_work;
pub(crate) mod filters;
pub(crate) mod health_check;
pub(crate) mod intake;
pub(crate) mod listener;
pub(crate) mod listener_index;
pub(crate) mod literals;
pub(crate) mod manager;
pub(crate) mod opaque;
pub(crate) mod outline;
pub(crate) mod path;
pub(crate) mod readers;
pub(crate) mod regex;
pub(crate) mod rule;
pub(crate) mod scopes;
pub(crate) mod sight;
pub(crate) mod table;
pub(crate) mod text;
pub(crate) mod tuning;
pub(crate) mod unmodelled;
pub(crate) mod vhds;

use std::fmt::Display;
use std::hash::{DefaultHasher, Hash, Hasher as _};

use portolan_core::Resource;
use portolan_core::internal::protobuf;
use portolan_types::Any;
use serde::Serialize;

/// A field of a resource. The path has the form of a consistency finding, so that the command finds its line.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub(crate) struct FieldPlace {
    #[serde(rename = "type")]
    pub(crate) type_url: String,
    pub(crate) name: String,
    pub(crate) path: String,
}

impl FieldPlace {
    pub(crate) fn of(resource: &Resource) -> Self {
        Self {
            type_url: resource.type_url().as_str().to_owned(),
            name: resource.name().to_string(),
            path: String::new(),
        }
    }

    pub(crate) fn field(&self, field: impl Display) -> Self {
        let dot = if self.path.is_empty() { "" } else { "." };
        Self {
            type_url: self.type_url.clone(),
            name: self.name.clone(),
            path: format!("{}{dot}{field}", self.path),
        }
    }
}

/// For comparisons within this process.
pub(crate) fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The name of the message, without `envoy.extensions.`.
pub(crate) fn extension_type(config: &Any) -> &str {
    let name = config.type_url.rsplit('/').next().unwrap_or_default();
    name.trim_prefix("envoy.extensions.")
}

/// The name of an HTTP filter's message, from its package on. Empty for another extension.
pub(crate) fn http_type(config: &Any) -> &str {
    extension_type(config)
        .strip_prefix("filters.http.")
        .unwrap_or_default()
}

/// The name of the message, or of the one that a `TypedStruct` stands for. Files have private types only in that form.
pub(crate) fn private_type(config: &Any) -> &str {
    let name = extension_type(config);
    if !["xds.type.v3.TypedStruct", "udpa.type.v1.TypedStruct"].contains(&name) {
        return name;
    }
    let url = protobuf::repeated(&config.value, 1)
        .last()
        .unwrap_or_default();
    let url = str::from_utf8(url).unwrap_or_default();
    url.rsplit('/').next().unwrap_or_default()
}
