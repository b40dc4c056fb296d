//! Converts between encoded messages and the types of the session and the source.

#[cfg(feature = "load-reports")]
pub(crate) mod load_report;
mod node;
mod repeated_names;
mod request;
mod request_reader;
mod response;

pub(crate) use node::{NodeWatch, parse_node};
pub(crate) use request::{Bounds, Inbound};
pub(crate) use request_reader::Requests;
pub(crate) use response::{Framed, frame};
