//! Validates a `TypedStruct` of a known type as that type.
//!
//! People use this form for fields that are newer than our schema. So an unknown name is only a warning, and so is each
//! lack of a field that the unknown one can replace. In an access rule, an unknown enum name and a misspelt field are errors,
//! because Envoy fails open.

use portolan_resources::reflect::{StructFault, StructProblem, convert_typed_structs};

use super::grpc_fields::without_unread;
use super::walk::walk;
use super::{Rule, Validator, Violation};
use crate::Policy;
use crate::audience::Audience;

/// The place of the problems for [`Validator::with_place`].
const TYPED_STRUCT: &str = "xds.type.v3.TypedStruct";

pub(super) fn validate(
    validator: &Validator,
    audience: Audience,
    type_url: &str,
    bytes: &[u8],
    warns: bool,
) -> Vec<Violation> {
    let Some(converted) = convert_typed_structs(type_url, bytes) else {
        return walk(validator, audience, type_url, bytes, warns);
    };
    let violations = |problems: &[StructProblem]| {
        Vec::from_iter(
            problems
                .iter()
                .filter_map(|problem| violation_of(problem, validator)),
        )
    };
    let mut found = violations(&converted.problems);
    if audience != Audience::Envoy && !found.is_empty() {
        let read = convert_typed_structs(type_url, &without_unread(audience, type_url, bytes));
        found = read.map_or_else(Vec::new, |read| violations(&read.problems));
    }
    for mut violation in walk(validator, audience, type_url, &converted.body, warns) {
        // The converted message lacks each field with a problem, which must not count a second time.
        if converted
            .problems
            .iter()
            .any(|own| own.path == violation.path)
        {
            continue;
        }
        if converted
            .problems
            .iter()
            .any(|own| can_resolve(own, &violation))
        {
            violation.is_warning = true;
        }
        found.push(violation);
    }
    let mut errors = 0;
    found.retain(|violation| {
        if violation.is_warning {
            return warns;
        }
        errors += 1;
        errors <= validator.most
    });
    found
}

fn violation_of(problem: &StructProblem, validator: &Validator) -> Option<Violation> {
    let policy = validator.policy(TYPED_STRUCT, "", Rule::Structure);
    if policy == Some(Policy::Ignore) {
        return None;
    }
    let newer = "correct the name, unless it is newer than these checks and your Envoy has it";
    let (says, remedy) = match problem.fault {
        StructFault::UnknownField => (
            "is no field that the checks know in this TypedStruct",
            newer,
        ),
        StructFault::MisspeltAccessField => (
            "looks like a misspelt field; Envoy would ignore it, which can admit any client",
            newer,
        ),
        StructFault::UnknownValue => ("has a value that the checks do not know", newer),
        StructFault::UnknownAccessValue => (
            "has a value that the checks do not know; Envoy would use the default instead, which can admit any client",
            newer,
        ),
        StructFault::UnknownType => (
            "is no type that the checks know, and Envoy rejects a TypedStruct with a type that it lacks",
            "correct the type; if your Envoy lacks it, write this part as a TypedStruct too",
        ),
        StructFault::BothNames => (
            "is set under both of its names, and Envoy takes either value",
            "remove one of them",
        ),
        StructFault::Invalid(says) => (says, "Envoy reads a TypedStruct as the type that it names"),
    };
    Some(Violation {
        path: problem.path.clone(),
        rule: Rule::Structure,
        message: TYPED_STRUCT,
        field: "",
        says: says.to_owned(),
        remedy: Some(remedy),
        policy,
        is_warning: !problem.fault.is_error(),
        is_lack: false,
        is_duplicate_claim: false,
    })
}

/// An unknown field can give what its own message lacks. A check can report the lack at that message, or at one of its fields.
fn can_resolve(problem: &StructProblem, violation: &Violation) -> bool {
    let holder = parent(&problem.path);
    problem.fault == StructFault::UnknownField
        && violation.is_lack
        && (holder == parent(&violation.path) || holder == violation.path)
}

/// The path of the message that has the field. The last step of a problem is a name without a dot.
fn parent(path: &str) -> &str {
    path.rsplit_once('.').map_or("", |(parent, _)| parent)
}
