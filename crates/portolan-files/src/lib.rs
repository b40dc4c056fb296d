//! Reads xDS resources from JSON and YAML files, patches messages with such text, and writes the bootstraps of clients.
//!
//! # Patching
//! [`FieldsExt`] sets any field of a message from YAML as it stands in Envoy's manual, or from [`json!`]. [`typed_config`] reads
//! the configuration of any extension, without its Rust type.
//!
//! # Reading
//! A [`Reader`] accepts what tools and control planes write, and returns [`Resource`](portolan_core::Resource)s with
//! their [`Place`]s:
//!
//! | document | resources |
//! |---|---|
//! | a message in the protobuf JSON format with its `@type`, or a list of them | these messages |
//! | the same without `@type` | these messages, if [`Reader::with_default_type`] sets their type |
//! | a discovery response, SotW or delta | its `resources` |
//! | a bootstrap | its `static_resources` |
//! | a config dump, also as `egctl` prints it, or a client status response (CSDS) | the active resources |
//!
//! A file that Envoy accepts has the values that Envoy reads from it, or it gets an error or a warning with the place and
//! the cause. In YAML, for instance, `0644` is octal, `on` is true, and `1.10` is a string. A file can also have several
//! documents. Equal content has equal bytes, so that a file that is read again has equal versions.
//!
//! [`merge`] makes a snapshot of several files.
//!
//! # Writing
//! [`SubscriptionFiles`] writes a snapshot as the files that Envoy follows without a control plane.
//!
//! [`to_yaml`] writes a message in the form that Envoy reads, for example its
//! [`bootstrap`](portolan_resources::build::bootstrap). A [`GrpcBootstrap`] is the same for gRPC clients.
//!
//! [`to_json`] and [`from_json`] convert single messages for other programs.
//!
//! [`Printer`] shows resources as JSON without their secrets.
//!
//! # Limits
//! The reader does not validate resources. Use the crate `portolan-consistency`. It does not read encoded messages.

mod abridge;
mod config_sources;
mod document;
mod egctl;
mod encode;
mod extensions;
mod foreign;
mod free_texts;
mod grpc_bootstrap;
mod json;
mod local_references;
mod locate;
mod merge;
mod misplaced;
mod parse;
mod partial_schema;
mod patch;
mod place;
mod placeholders;
mod printer;
mod problem;
mod readable;
mod reader;
mod redact;
mod schema;
mod subscription;
mod tree;
mod unknown_names;
mod write;

pub use grpc_bootstrap::{GrpcBootstrap, GrpcServer};
pub use json::{InvalidJson, from_json, to_json};
pub use merge::{Merged, merge};
pub use patch::{FieldsExt, PatchError, typed_config};
pub use place::Place;
pub use printer::Printer;
pub use problem::Problem;
pub use readable::WriteError;
pub use reader::{Content, ReadError, Reader};
pub use schema::{InvalidDescriptors, UnknownType};
/// The library of the values that [`FieldsExt::with_fields`] takes, in the version that the API uses.
#[doc(no_inline)]
pub use serde_json::{self, json};
pub use subscription::{FileFormat, SubscriptionError, SubscriptionFiles, Written};
pub use write::to_yaml;

/// Items for the other crates of Portolan. They are not part of the API, and can change in each release.
#[doc(hidden)]
pub mod internal {
    pub use crate::abridge::abridge;
    pub use crate::extensions::missing_extensions;
    pub use crate::free_texts::{ClassifiedJson, ClassifiedText};
    pub use crate::json::check_values;
    pub use crate::local_references::LocalReference;
    pub use crate::merge::is_repetition;
    pub use crate::patch::PatchCache;
    pub use crate::reader::on_one_thread;
    pub use crate::redact::secret_values;
    pub use crate::subscription::WriterLock;
}
