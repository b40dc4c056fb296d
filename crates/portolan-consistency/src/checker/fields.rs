//! Turns the violations in a resource's fields into findings.

use portolan_core::Resource;

use super::{Checker, key};
use crate::audience::{Audience, GRPC_POLICY};
use crate::finding::FindingKey;
use crate::schema::{Rule, Validator};
use crate::way_out::is_about_regex_size;
use crate::{Finding, FindingKind, Policy, Severity};

impl Checker {
    pub(super) fn check_fields(&mut self, resource: &Resource) {
        let Some((validator, mark)) = &self.checks.schema else {
            return;
        };
        if !resource.is_resource() || resource.is_valid_for(mark.for_envoy) {
            return;
        }
        let audience = self.grpc_only.strictest_audience_of(resource);
        if resource.is_valid_for(mark.number(audience)) {
            return;
        }
        let validate = |validator: &Validator| match audience {
            Audience::EnvoyDecoder => validator.of_shared_api_listener(resource),
            _ => validator.of_resource(resource, audience, *mark),
        };
        let mut violations = validate(validator);
        if self.holds_pieces && validator.may_have_stopped_at(&violations) {
            // Each further round would validate the whole resource again.
            violations = validate(&Validator::clone(validator).with_most(usize::MAX));
        }
        // Each group must read these references, so the resource does not count as done.
        let reader = &*self.checks.references;
        let has_struct_references = self.struct_references.add(resource, reader);
        // Each group with these checks skips a marked resource, so a resource with a mere warning must stay unmarked too.
        if violations.is_empty() && !has_struct_references {
            resource.set_valid_for(mark.number(audience));
        }
        for (nth, violation) in violations.into_iter().enumerate() {
            let is_grpc_policy = violation.remedy() == Some(GRPC_POLICY);
            let is_warning = violation.is_warning()
                || (is_grpc_policy && self.grpc_only.tolerates_grpc_policy());
            let (kind, severity) = match violation.rule() {
                _ if is_warning => (FindingKind::Structure, Severity::Warning),
                Rule::Structure => (FindingKind::Structure, Severity::Error),
                Rule::GrpcStructure => (FindingKind::Structure, Severity::Warning),
                _ => (FindingKind::Schema, Severity::Error),
            };
            let policy = violation
                .policy()
                .unwrap_or_else(|| self.checks.policy_of(kind, severity));
            // The proxies may accept the resource, so no policy denies it.
            let policy = match policy {
                Policy::Deny if is_warning => Policy::Warn,
                policy => policy,
            };
            // An exception for the syntax of one expression must not lift the size limit of all.
            let is_excepted = self.checks.ignores_field(kind, violation.path())
                && !is_about_regex_size(violation.remedy());
            if policy != Policy::Ignore && !is_excepted {
                let key = FindingKey {
                    nth,
                    ..key(resource, kind, "")
                };
                self.store.put(Finding {
                    key,
                    severity,
                    path: violation.path().to_owned(),
                    places: None,
                    says: violation.says().to_owned(),
                    remedy: violation.remedy(),
                    is_duplicate_claim: violation.is_duplicate_claim,
                    policy,
                });
            }
        }
    }
}
