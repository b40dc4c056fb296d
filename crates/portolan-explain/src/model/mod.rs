//! Envoy's configuration in the form that evaluation and search need. Each part is decoded at its first use.

pub(crate) mod chain;
pub(crate) mod chain_index;
pub(crate) mod filter_use;
pub(crate) mod filter_work;
pub(crate) mod filters;
pub(crate) mod health_check;
pub(crate) mod intake;
pub(crate) mod listener;
pub(crate) mod listener_index;
pub(crate) mod manager;
pub(crate) mod opaque;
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
    name.strip_prefix("envoy.extensions.").unwrap_or(name)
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
