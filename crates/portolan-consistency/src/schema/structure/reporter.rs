use portolan_core::well_known::VIRTUAL_HOST;

use crate::schema::location::Location;
use crate::schema::{RegexLimit, Rule};

/// Receives the problems of a message.
pub(in crate::schema) struct Reporter<'a> {
    /// Whether the message is a whole resource, not a part of one.
    pub(in crate::schema) is_resource: bool,
    /// The full name of the message.
    pub(in crate::schema) message: &'static str,
    /// The position of the field that has the message.
    pub(in crate::schema) location: &'a Location<'a>,
    /// The full name of the message that has this one in a field.
    pub(in crate::schema) parent: &'static str,
    /// Whether [warnings](Self::warn) have a reader. Otherwise a check can skip their work.
    pub(in crate::schema) warns: bool,
    pub(in crate::schema) regex_limit: Option<RegexLimit>,
    /// False if only gRPC reads the resource. The walk drops the problems at fields that gRPC does not read, so a check needs this only
    /// where gRPC reads the field and has another rule.
    pub(in crate::schema) is_for_envoy: bool,
    pub(in crate::schema) report: &'a mut dyn FnMut(Problem),
}

/// Fields that do not fit together.
#[derive(Debug)]
pub(in crate::schema) struct Problem {
    pub(in crate::schema) rule: Rule,
    /// The path from the message to the field. Empty: the message itself.
    pub(in crate::schema) path: String,
    pub(in crate::schema) says: String,
    pub(in crate::schema) remedy: &'static str,
    pub(in crate::schema) is_warning: bool,
    /// Whether a further field, which a newer Envoy can have, can resolve the problem.
    pub(in crate::schema) is_lack: bool,
    /// See [`Finding::is_duplicate_claim`](crate::Finding::is_duplicate_claim).
    pub(in crate::schema) is_duplicate_claim: bool,
}

impl Problem {
    /// An error that no further field can resolve.
    fn new(path: String, says: String, remedy: &'static str) -> Self {
        Self {
            rule: Rule::Structure,
            path,
            says,
            remedy,
            is_warning: false,
            is_lack: false,
            is_duplicate_claim: false,
        }
    }
}

impl Reporter<'_> {
    /// Reports a problem for which Envoy rejects the resource.
    pub(super) fn envoy(
        &mut self,
        path: impl Into<String>,
        says: impl Into<String>,
        remedy: &'static str,
    ) {
        (self.report)(Problem::new(path.into(), says.into(), remedy));
    }

    /// As [`envoy`](Self::envoy), for a message that has none of the fields that can give something.
    pub(super) fn lack(
        &mut self,
        path: impl Into<String>,
        says: impl Into<String>,
        remedy: &'static str,
    ) {
        (self.report)(Problem {
            is_lack: true,
            ..Problem::new(path.into(), says.into(), remedy)
        });
    }

    /// As [`envoy`](Self::envoy), for a virtual host or filter chain of the message that repeats a domain or a match.
    pub(super) fn duplicate_claim(&mut self, path: String, says: String, remedy: &'static str) {
        // Inline routes are part of one filter chain, and a host from VHDS has no members.
        let is_between_members = self.is_resource && self.message != VIRTUAL_HOST.message_name();
        (self.report)(Problem {
            is_duplicate_claim: is_between_members,
            ..Problem::new(path, says, remedy)
        });
    }

    /// Reports a problem whose effect depends on the proxy's bootstrap or version, or on the date.
    pub(super) fn warn(&mut self, path: &str, says: String, remedy: &'static str) {
        (self.report)(Problem {
            is_warning: true,
            ..Problem::new(path.to_owned(), says, remedy)
        });
    }

    /// Reports a problem for which only gRPC clients reject the resource.
    pub(super) fn grpc(
        &mut self,
        path: impl Into<String>,
        says: impl Into<String>,
        remedy: &'static str,
    ) {
        (self.report)(Problem {
            rule: Rule::GrpcStructure,
            ..Problem::new(path.into(), says.into(), remedy)
        });
    }
}
