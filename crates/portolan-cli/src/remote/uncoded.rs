//! The codes that a control plane up to 0.1.3 does not send. Only this file reads the English of an answer, because the texts of
//! these releases can no longer change.

use portolan::admin::api::{NamedReason, WAITS_FOR_SECRETS};
use serde_json::Value;

/// The code of a waiting node.
pub(crate) fn waiting_node(node: &NamedReason) -> Option<&'static str> {
    let waits_for_secrets = node.reason.starts_with("waits for the source of SDS");
    waits_for_secrets.then_some(WAITS_FOR_SECRETS)
}

/// The code of a step in the way of a request.
pub(crate) fn step(step: &Value) -> Option<&'static str> {
    match step["label"].as_str()? {
        "virtual host" => Some("virtual_host"),
        "skipped" => Some("skipped"),
        "near miss" => Some("near_miss"),
        _ => None,
    }
}
