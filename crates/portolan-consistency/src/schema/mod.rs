//! Validates the fields of resources by the rules of the xDS APIs: lengths, ranges, patterns, required fields.
//!
//! The xDS APIs declare these rules as `validate.rules` annotations, and Envoy NACKs a resource that violates one. A
//! [`Validator`] finds the violations before the resource is sent. It reads the encoded message and all nested
//! messages, including those in an `Any` and in a `TypedStruct` of a known type. [`Checks::with_schema`](crate::Checks::with_schema) validates all resources
//! of a snapshot.
//!
//! Clients also check requirements that the schema does not declare: for instance, that the domains of virtual hosts
//! differ, that RE2 can read a regular expression, and that a key belongs to its certificate. A violation of such a requirement has the rule [`Structure`](Rule::Structure).
//!
//! The rules belong to the API version that `portolan-types` is generated from. For clients with another version,
//! change the policy of a rule ([`Validator::with_rule`]) or of a field ([`Validator::with_place`]).

mod cache;
mod composed;
pub(crate) mod discovered;
#[rustfmt::skip]
#[allow(
    clippy::all,
    non_upper_case_globals,
    reason = "generated code; statics have the names of the messages"
)]
mod generated;
pub(crate) mod grpc_fields;
mod location;
mod mark;
mod messages;
mod nested;
pub(crate) mod no_effect;
mod plan;
mod re2;
mod requirements;
mod rule;
mod structure;
mod typed_structs;
mod validator;
mod violation;
mod walk;
mod wire;

pub(crate) use mark::Mark;
pub use re2::RegexLimit;
pub use rule::Rule;
pub use validator::{UnknownPlace, Validator};
pub use violation::Violation;
