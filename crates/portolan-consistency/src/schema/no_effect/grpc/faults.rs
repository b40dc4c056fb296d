//! Collects the faults of one resource.

use std::fmt;

use crate::schema::no_effect::fault::Fault;
use crate::schema::structure::{Body, NamedField};

/// The path from a resource to a message, with a final dot unless it is empty. Only a fault pays for its text.
pub(super) type MessagePath<'a> = fmt::Arguments<'a>;

/// Faults with the paths to their fields.
#[derive(Clone, Debug, Default)]
pub(super) struct Faults {
    /// gRPC NACKs these, fails calls, or skips a verification. It does not matter whether Envoy shares the resource.
    pub(super) always: Vec<(String, Fault)>,
    /// gRPC ignores these settings, which is a fault only if no Envoy reads them.
    pub(super) without_envoy: Vec<(String, Fault)>,
}

impl Faults {
    pub(super) fn add(&mut self, place: MessagePath<'_>, field: &str, fault: Fault) {
        self.always.push((format!("{place}{field}"), fault));
    }

    pub(super) fn add_ignored(&mut self, place: MessagePath<'_>, field: &str, fault: Fault) {
        self.without_envoy.push((format!("{place}{field}"), fault));
    }

    /// Adds a field for which gRPC NACKs the resource.
    pub(super) fn add_unsupported(
        &mut self,
        place: MessagePath<'_>,
        field: NamedField,
        remedy: &'static str,
    ) {
        let fault = Fault::new("gRPC does not support this field, and NACKs it", remedy);
        self.add(place, field.0, fault);
    }

    /// Adds those of these unsupported fields that a message has.
    pub(super) fn add_each_present(
        &mut self,
        place: MessagePath<'_>,
        message: Body<'_>,
        fields: &[NamedField],
        remedy: &'static str,
    ) {
        for &field in fields {
            if message.has(field) {
                self.add_unsupported(place, field, remedy);
            }
        }
    }

    /// Adds the faults of a virtual host, with its name.
    pub(super) fn add_of_host(&mut self, place: MessagePath<'_>, part: &Self, host: &str) {
        let moved = |(path, fault): &(String, Fault)| {
            (format!("{place}{path}"), fault.clone().in_host(host))
        };
        self.always.extend(part.always.iter().map(moved));
        self.without_envoy
            .extend(part.without_envoy.iter().map(moved));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.always.is_empty() && self.without_envoy.is_empty()
    }
}
