//! Converts between encoded messages and the types of the session and the source.

mod fields;
#[cfg(feature = "load-reports")]
pub(crate) mod load_report;
mod node;
mod repeated;
mod request;
mod requests;
mod response;
mod spare;
mod unread;

pub(crate) use node::{NodeWatch, parse_node};
pub use request::RequestError;
pub(crate) use request::{Bounds, Inbound};
pub(crate) use requests::Requests;
pub(crate) use response::{Framed, frame};
pub(crate) use unread::UnreadBudget;
