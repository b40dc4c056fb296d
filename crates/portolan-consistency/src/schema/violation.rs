use std::fmt;

use super::Rule;
use crate::Policy;

/// A violation of a validation rule.
///
/// Its `Display` output has the path to the field and the requirement. It does not contain strings or `bytes` from the
/// message, which may be secrets; the exceptions are map keys in the path and, for the rule [`Structure`](Rule::Structure),
/// names and addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub(super) path: String,
    pub(super) rule: Rule,
    pub(super) message: &'static str,
    pub(super) field: &'static str,
    pub(super) says: String,
    pub(super) remedy: Option<&'static str>,
    pub(super) policy: Option<Policy>,
    pub(super) is_warning: bool,
    /// Whether a further field, which a newer Envoy can have, can resolve it.
    pub(super) is_lack: bool,
    /// See [`Finding::is_duplicate_claim`](crate::Finding::is_duplicate_claim).
    pub(crate) is_duplicate_claim: bool,
}

impl Violation {
    /// The path to the field, as in [`Reference::path`](portolan_core::Reference::path):
    /// `load_assignment.endpoints[0].lb_endpoints[1].load_balancing_weight`. The type of a message replaces the name of
    /// the `Any` field that contains it: `transport_socket.upstream_tls_context.sni`. Empty if the violation is about
    /// the whole message.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// The violated rule.
    #[must_use]
    pub fn rule(&self) -> Rule {
        self.rule
    }

    /// The full name of the field or oneof that has the rule: `envoy.config.cluster.v3.Cluster.name`. The name of the
    /// message for a violation of [`Rule::Structure`] or [`Rule::GrpcStructure`]. Empty if the violation is about the
    /// whole message.
    #[must_use]
    pub fn field(&self) -> String {
        match (self.message, self.field) {
            (message, "") => message.to_owned(),
            (message, field) => format!("{message}.{field}"),
        }
    }

    /// The requirement, such as `must be more than 0s, and is 0s`.
    #[must_use]
    pub fn says(&self) -> &str {
        &self.says
    }

    /// How to correct the resource. `None` if the requirement already contains the correction.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        self.remedy
    }

    /// The policy that the [`Validator`](super::Validator) has for this rule or field, if any.
    #[must_use]
    pub fn policy(&self) -> Option<Policy> {
        self.policy
    }

    /// Whether the effect depends on the proxy or on the date.
    pub(crate) fn is_warning(&self) -> bool {
        self.is_warning
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            return f.write_str(&self.says);
        }
        write!(f, "{}: {}", self.path, self.says)
    }
}
