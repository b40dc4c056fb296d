//! The resources that a client NACKed, and the reasons.

use std::time::SystemTime;

use portolan_consistency::schema::{Validator, Violation};
use portolan_server::{HeldResource, HoldingState, Holdings, RejectionStatus};
use serde::Serialize;

/// The number of listed resources of NACKed responses.
const MAX_RESOURCES: usize = 100;
/// The number of resources whose fields are checked. The server isolates the invalid resource, so there are few.
const MAX_CHECKED: usize = 10;

/// The last NACK of a resource that the client still rejects.
#[derive(Serialize)]
pub(crate) struct Nack {
    version: String,
    code: i32,
    message: String,
    #[serde(with = "crate::time")]
    since: SystemTime,
    /// The resources of NACKed responses. At least one of them is invalid.
    resources: Vec<String>,
    /// Fields of these resources that break a rule of the schema.
    findings: Vec<Finding>,
}

impl Nack {
    pub(crate) fn of(rejection: &RejectionStatus, holdings: Option<&Holdings>) -> Self {
        let held = holdings.into_iter().flat_map(|held| &held.resources);
        let nacked = held.filter(|held| held.state == HoldingState::Nacked);
        let names = nacked.clone().take(MAX_RESOURCES);
        Self {
            version: rejection.version().to_string(),
            code: rejection.code(),
            message: trimmed(rejection.message()).to_owned(),
            since: rejection.since(),
            resources: names.map(|held| held.name.to_string()).collect(),
            findings: nacked.take(MAX_CHECKED).flat_map(Finding::all).collect(),
        }
    }
}

/// Envoy ends some messages with a line break, which the engine has escaped.
pub(crate) fn trimmed(message: &str) -> &str {
    message.trim_end_matches("\\n")
}

#[derive(Serialize)]
struct Finding {
    resource: String,
    field: String,
    text: String,
}

impl Finding {
    fn all(held: &HeldResource) -> Vec<Self> {
        let Some(resource) = &held.resource else {
            return Vec::new();
        };
        let finding = |violation: Violation| Self {
            resource: held.name.to_string(),
            field: violation.path().to_owned(),
            text: violation.says().to_owned(),
        };
        let url = resource.type_url().as_str();
        let violations = Validator::new().validate(url, &resource.body());
        violations.into_iter().map(finding).collect()
    }
}
