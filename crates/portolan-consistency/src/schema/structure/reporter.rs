use crate::schema::Rule;

/// Receives the problems of a message.
pub(in crate::schema) struct Reporter<'a> {
    /// Whether the message is a whole resource, not a part of one.
    pub(in crate::schema) is_resource: bool,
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
}

impl Reporter<'_> {
    /// Reports a problem for which Envoy rejects the resource.
    pub(super) fn envoy(
        &mut self,
        path: impl Into<String>,
        says: impl Into<String>,
        remedy: &'static str,
    ) {
        self.report(Rule::Structure, path.into(), says.into(), remedy);
    }

    /// Reports a problem for which only gRPC clients reject the resource.
    pub(super) fn grpc(
        &mut self,
        path: impl Into<String>,
        says: impl Into<String>,
        remedy: &'static str,
    ) {
        self.report(Rule::GrpcStructure, path.into(), says.into(), remedy);
    }

    pub(super) fn report(&mut self, rule: Rule, path: String, says: String, remedy: &'static str) {
        (self.report)(Problem {
            rule,
            path,
            says,
            remedy,
        });
    }
}
