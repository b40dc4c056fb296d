use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use portolan_core::{Name, Resource};
use portolan_engine::ErrorDetail;

use crate::fixture::{Body, word};

/// Which resources a client rejects.
#[derive(Clone)]
pub(super) struct Validator(Arc<dyn Fn(&Resource) -> bool + Send + Sync>);

impl Default for Validator {
    /// Rejects fixtures that are marked as bad.
    fn default() -> Self {
        Self::rejecting(|resource| Body::parse(&resource.body()).has(word::BAD))
    }
}

impl Validator {
    pub(super) fn rejecting(rejects: impl Fn(&Resource) -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(rejects))
    }

    /// Also rejects a resource that validates its clusters, and names one that is not `known`.
    pub(super) fn with_clusters(&self, known: BTreeSet<Name>) -> Self {
        let inner = self.clone();
        Self::rejecting(move |resource| {
            let body = Body::parse(&resource.body());
            let names_unknown = body.values(word::TO).any(|name| !known.contains(name));
            inner.rejects(resource) || (body.has(word::VALIDATES) && names_unknown)
        })
    }

    pub(super) fn rejects(&self, resource: &Resource) -> bool {
        (self.0)(resource) || is_garbled(resource)
    }

    /// The error of the NACK for a response with these resources; `None` if all are valid.
    pub(super) fn validate<'a>(
        &self,
        code: i32,
        resources: impl Iterator<Item = &'a Resource>,
    ) -> Option<ErrorDetail> {
        let bad: Vec<_> = resources
            .filter(|r| self.rejects(r))
            .map(|r| r.name().as_str())
            .collect();
        let message = || format!("cannot apply {}", bad.join(", "));
        (!bad.is_empty()).then(|| ErrorDetail::new(code, message()))
    }
}

/// Whether the resource cannot be decoded. A client that decodes a whole response before it applies any of it then
/// applies nothing.
pub(super) fn is_garbled(resource: &Resource) -> bool {
    Body::parse(&resource.body()).has(word::GARBLED)
}

impl fmt::Debug for Validator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Validator")
    }
}
