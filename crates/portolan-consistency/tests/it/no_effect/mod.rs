//! Settings that clients ACK, and that do not work.

mod access;
mod address_ranges;
mod changes;
mod grpc;
mod health_checks;
mod members;
mod overrides;
mod parts;
mod priority_groups;
mod reselection;
mod rules;
mod unmatched;

use portolan_consistency::schema::Validator;
use portolan_consistency::{Checks, FindingKind, Policy};

use self::parts::*;
use crate::world::snapshot;

#[test]
fn an_override_before_its_filter_changes_no_result_without_a_policy() {
    let early = snapshot([listener(""), overriding("cors", CORS_POLICY), web("")]);
    let report = all_checks().check(&early);
    assert!(report.is_clean() && !report.is_denied(), "{report}");
    assert_eq!(report.findings(), []);
    assert_eq!(report.advisories()[0].kind(), FindingKind::NoEffect);
    assert!(report.advisories()[0].remedy().is_some());

    let others = Checks::strict().with_schema(Validator::new());
    assert_eq!(others.check(&early).advisories(), []);
}

#[test]
fn a_policy_turns_advisories_into_findings() {
    let early = snapshot([listener(""), overriding("cors", CORS_POLICY), web("")]);
    for checks in [all_checks(), Checks::strict()] {
        for (policy, count) in [(Policy::Ignore, 0), (Policy::Warn, 1), (Policy::Deny, 1)] {
            let report = checks
                .clone()
                .with_policy(FindingKind::NoEffect, policy)
                .check(&early);
            assert_eq!(report.advisories(), []);
            assert_eq!(report.count(FindingKind::NoEffect), count);
            assert_eq!(report.is_denied(), policy == Policy::Deny);
        }
    }
}
