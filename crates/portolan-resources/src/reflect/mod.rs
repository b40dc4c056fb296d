//! Reads encoded resources with the descriptors of Envoy's API, for the checks and the evaluator.

mod fields;
mod json;
mod newer_fields;
mod problem;
pub mod quoted;
mod scalar;
mod schema;
mod sensitive;
mod typed_struct;

pub use self::fields::{NamedField, named_fields};
pub use self::json::UNREAD_FIELD;
pub use self::newer_fields::{NewerField, newer_fields};
pub use self::problem::{StructFault, StructProblem};
pub use self::sensitive::is_sensitive_field;
pub use self::typed_struct::{
    Converted, HTTP_FILTERS, TWO_TYPES, convert_typed_structs, two_types,
    with_typed_structs_converted,
};
