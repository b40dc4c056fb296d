//! The difference between two configurations or publications.

use std::fmt;

use portolan_steering::ConfigId;
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Debug, Deserialize, Serialize)]
pub struct DifferenceJson {
    pub from: DifferenceEnd,
    pub to: DifferenceEnd,
    #[serde(default)]
    pub omitted: usize,
    pub changes: Vec<ResourceChangeJson>,
    /// `None` from an earlier release.
    pub drains: Option<Vec<DrainJson>>,
    #[serde(default)]
    pub omitted_drains: usize,
    /// The affected requests, with the feature `explain`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests: Option<Value>,
    /// Names the changed resources of the types that the comparison does not cover.
    pub also_changed: Option<String>,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(untagged)]
pub enum DifferenceEnd {
    Publication(u64),
    Configuration(ConfigId),
}

impl fmt::Display for DifferenceEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Publication(number) => number.fmt(f),
            Self::Configuration(id) => id.fmt(f),
        }
    }
}

#[derive(Debug, Deserialize, Serialize)]
pub struct ResourceChangeJson {
    #[serde(rename = "type")]
    pub type_name: String,
    pub name: String,
    /// `added`, `changed` or `removed`.
    pub change: String,
    pub before: Option<Value>,
    pub after: Option<Value>,
    /// Whether the unchanged list elements in `before` and `after` have only their names.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub abridged: bool,
    /// `None` from an earlier release.
    pub fields: Option<Vec<FieldChangeJson>>,
    #[serde(default)]
    pub omitted_fields: usize,
}

/// A field that was added, changed or removed, or a list whose elements have another order.
#[derive(Debug, Deserialize, Serialize)]
pub struct FieldChangeJson<T = Value> {
    /// For example `virtual_hosts[shop].routes[0].route.cluster`.
    pub path: String,
    pub before: Option<T>,
    pub after: Option<T>,
}

#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct DrainJson {
    /// `None` for a filter chain that is a resource of its own.
    pub listener: Option<String>,
    /// The name or the position. `None` for the whole listener.
    pub filter_chain: Option<String>,
}
