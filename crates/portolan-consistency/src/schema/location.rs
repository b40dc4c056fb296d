use std::fmt::{self, Write as _};

use portolan_core::internal::protobuf::Value;
use portolan_core::internal::text::cut_chars;

use super::plan::Message;

/// The current position of the walk: a linked list from the innermost field to the root.
#[derive(Clone, Copy)]
pub(super) struct Location<'a> {
    pub(super) before: Option<&'a Self>,
    step: Step<'a>,
    pub(super) depth: usize,
    /// The depth for a protobuf parser. It counts map entries, and starts again in each `Any`.
    pub(super) parser_depth: usize,
    /// The full name of the message and the name of its field.
    pub(super) field: (&'static str, &'static str),
}

#[derive(Clone, Copy)]
pub(super) enum Step<'a> {
    Start,
    Field(&'static str),
    Element(&'static str, usize),
    Entry(&'static str, Value<'a>),
    /// A message in an `Any`. The path has its type instead of the field name.
    Typed(&'static Message),
}

impl<'a> Location<'a> {
    pub(super) const START: Self = Location {
        before: None,
        step: Step::Start,
        depth: 0,
        parser_depth: 0,
        field: ("", ""),
    };

    pub(super) fn at(
        &'a self,
        plan: &'static Message,
        field: &'static str,
        step: Step<'a>,
    ) -> Self {
        Location {
            before: Some(self),
            step,
            depth: self.depth + 1,
            parser_depth: self.parser_depth + 1,
            field: (plan.name, field),
        }
    }

    /// The same position, with the message itself as the place of the rule.
    pub(super) fn at_message(&self, plan: &'static Message) -> Self {
        Location {
            field: (plan.name, ""),
            ..*self
        }
    }

    /// The position of the key or value of a map entry. The value has the path of its entry: `bucket["a"]`.
    pub(super) fn at_part(&'a self, field: &'static str) -> Self {
        let step = match field {
            "key" => Step::Field(field),
            _ => self.step,
        };
        let before = match field {
            "key" => Some(self),
            _ => self.before,
        };
        Location {
            before,
            step,
            parser_depth: self.parser_depth + 1,
            ..*self
        }
    }

    pub(super) fn at_typed(&'a self, plan: &'static Message) -> Self {
        let before = match self.step {
            Step::Field(_) => self.before,
            _ => Some(self),
        };
        Location {
            before,
            step: Step::Typed(plan),
            parser_depth: 0,
            ..*self
        }
    }

    /// Whether an enclosing `Any` has a message whose full name starts with this text.
    pub(super) fn is_inside(&self, package: &str) -> bool {
        self.enclosing_anys()
            .any(|(message, _)| message.starts_with(package))
    }

    /// The full name of the message in each enclosing `Any`, and its position. The innermost comes first.
    pub(super) fn enclosing_anys(&self) -> impl Iterator<Item = (&'static str, &Self)> {
        let enclosing = std::iter::successors(Some(self), |location| location.before);
        enclosing.filter_map(|location| match location.step {
            Step::Typed(message) => Some((message.name, location)),
            _ => None,
        })
    }

    /// `load_assignment.endpoints[0].lb_endpoints[1].load_balancing_weight`
    pub(super) fn path(&self) -> String {
        let mut steps = vec![self.step];
        let mut location = self;
        while let Some(before) = location.before {
            steps.push(before.step);
            location = before;
        }
        let mut path = String::new();
        for step in steps.into_iter().rev() {
            if !path.is_empty() {
                path.push('.');
            }
            let written = match step {
                Step::Start => Ok(()),
                Step::Field(name) => path.write_str(name),
                Step::Element(name, at) => write!(path, "{name}[{at}]"),
                Step::Entry(name, key) => write_entry(&mut path, name, key),
                Step::Typed(message) => snake_case(message.name, &mut path),
            };
            written.expect("writing to a String cannot fail");
        }
        path
    }
}

/// Writes a map entry with its key, which is cut to 100 characters.
fn write_entry(path: &mut String, name: &str, key: Value<'_>) -> fmt::Result {
    match key {
        Value::Bytes(key) => {
            let key = String::from_utf8_lossy(key);
            write!(path, "{name}[{:?}]", cut_chars(&key, 100))
        }
        Value::Varint(key) | Value::Fixed64(key) => write!(path, "{name}[{key}]"),
        Value::Fixed32(key) => write!(path, "{name}[{key}]"),
        Value::Group => write!(path, "{name}[?]"),
    }
}

/// Writes the last part of a full name in snake case: `UpstreamTlsContext` as `upstream_tls_context`.
fn snake_case(full_name: &str, out: &mut String) -> fmt::Result {
    let short = full_name.rsplit('.').next().unwrap_or(full_name);
    let mut after_lower = false;
    for letter in short.chars() {
        let is_upper = letter.is_ascii_uppercase();
        if is_upper && after_lower {
            out.write_char('_')?;
        }
        out.write_char(letter.to_ascii_lowercase())?;
        after_lower = !is_upper;
    }
    Ok(())
}
