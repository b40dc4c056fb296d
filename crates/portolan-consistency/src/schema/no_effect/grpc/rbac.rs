//! The rules for the policies of an RBAC filter (gRFC A41).

use portolan_core::internal::text::cut_chars;

use super::faults::{Faults, MessagePath};
use crate::schema::no_effect::fault::{Fault, MAX_NAME};
use crate::schema::no_effect::fields::{
    entry, header_test, permission, permissions, principal, principals, rbac_filter, rbac_policy,
    rbac_rules,
};
use crate::schema::structure::{Body, NamedField};
use crate::schema::walk::MAX_DEPTH;

/// The fields of a `Permission` or a `Principal` that lead to a test of a header.
struct Grammar {
    in_policy: NamedField,
    sets: [NamedField; 2],
    in_set: NamedField,
    negation: NamedField,
    header: NamedField,
}

const GRAMMARS: [Grammar; 2] = [
    Grammar {
        in_policy: rbac_policy::PERMISSIONS,
        sets: [permission::ALL, permission::ANY],
        in_set: permissions::RULES,
        negation: permission::NOT,
        header: permission::HEADER,
    },
    Grammar {
        in_policy: rbac_policy::PRINCIPALS,
        sets: [principal::ALL, principal::ANY],
        in_set: principals::IDS,
        negation: principal::NOT,
        header: principal::HEADER,
    },
];

/// gRPC does not read the shadow rules.
pub(super) fn check(filter: Body<'_>, place: MessagePath<'_>, faults: &mut Faults) {
    let rules = filter.message(rbac_filter::RULES).unwrap_or(Body::EMPTY);
    for pair in rules.all(rbac_rules::POLICIES) {
        let name = cut_chars(pair.text(entry::KEY), MAX_NAME);
        let policy = pair.message(entry::VALUE).unwrap_or(Body::EMPTY);
        check_policy(
            policy,
            format_args!("{place}rules.policies[{name:?}]."),
            faults,
        );
    }
}

fn check_policy(policy: Body<'_>, place: MessagePath<'_>, faults: &mut Faults) {
    faults.add_each_present(
        place,
        policy,
        &[rbac_policy::CONDITION, rbac_policy::CHECKED_CONDITION],
        "express the condition with permissions and principals",
    );
    for grammar in &GRAMMARS {
        for (at, rule) in policy.all(grammar.in_policy).enumerate() {
            let Some(name) = reserved_header(rule, grammar, MAX_DEPTH) else {
                continue;
            };
            let fault = Fault::new(
                "tests a header that gRPC hides from RBAC, so gRPC NACKs the policy",
                "test a header other than :scheme whose name does not start with grpc-",
            );
            let field = format!("{}[{at}]", grammar.in_policy.0);
            faults.add(place, &field, fault.with_value(name));
        }
    }
}

fn reserved_header<'a>(rule: Body<'a>, grammar: &Grammar, levels_left: usize) -> Option<&'a str> {
    if let Some(test) = rule.message(grammar.header) {
        let name = test.text(header_test::NAME);
        return (name.starts_with("grpc-") || name == ":scheme").then_some(name);
    }
    let levels_left = levels_left.checked_sub(1)?;
    let sets = grammar.sets.into_iter().filter_map(|set| rule.message(set));
    let members = sets.flat_map(|set| set.all(grammar.in_set));
    let mut inner = members.chain(rule.message(grammar.negation));
    inner.find_map(|inner| reserved_header(inner, grammar, levels_left))
}
