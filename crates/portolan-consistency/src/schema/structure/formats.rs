//! Format strings, in which Envoy replaces commands such as `%REQ(x-user)%`.

use super::body::{Body, NamedField};
use super::commands::{OF_EXTENSIONS, Parameters, parameters_of, similar_to};
use super::reporter::Reporter;
use super::values::INLINE_STRING;

pub(super) const HEADER_VALUE: NamedField = NamedField("value", 2);
pub(super) const TEXT_FORMAT: NamedField = NamedField("text_format", 1);
pub(super) const JSON_FORMAT: NamedField = NamedField("json_format", 2);
pub(super) const TEXT_FORMAT_SOURCE: NamedField = NamedField("text_format_source", 5);
pub(super) const FORMATTERS: NamedField = NamedField("formatters", 6);
pub(super) const STRUCT_FIELDS: NamedField = NamedField("fields", 1);
pub(super) const HEADER: NamedField = NamedField("header", 1);
pub(super) const ENTRY_KEY: NamedField = NamedField("key", 1);
pub(super) const ENTRY_VALUE: NamedField = NamedField("value", 2);
pub(super) const STRING_VALUE: NamedField = NamedField("string_value", 3);
pub(super) const STRUCT_VALUE: NamedField = NamedField("struct_value", 5);
pub(super) const LIST_VALUE: NamedField = NamedField("list_value", 6);
pub(super) const LIST_VALUES: NamedField = NamedField("values", 1);

/// The messages whose added headers are format strings. Others send their values as they are.
pub(super) const FORMATTED_HEADERS: [&str; 9] = [
    "envoy.config.route.v3.Route",
    "envoy.config.route.v3.VirtualHost",
    "envoy.config.route.v3.RouteConfiguration",
    "envoy.config.route.v3.WeightedCluster.ClusterWeight",
    "envoy.config.common.mutation_rules.v3.HeaderMutation",
    "envoy.config.core.v3.HealthCheck.GrpcHealthCheck",
    "envoy.config.core.v3.HealthCheck.HttpHealthCheck",
    "envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit",
    "envoy.extensions.filters.network.http_connection_manager.v3.ResponseMapper",
];

/// The walk reports deeper values.
const MAX_JSON_DEPTH: usize = 50;

/// The commands that a format string can use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Commands {
    BuiltIn,
    /// Extensions add commands, or replace the built-in ones.
    Any,
}

pub(super) fn header(option: Body<'_>, reporter: &mut Reporter<'_>) {
    let value = option
        .message(HEADER)
        .map_or("", |header| header.text(HEADER_VALUE));
    if value.contains('%') && FORMATTED_HEADERS.contains(&reporter.parent) {
        check(value, "header.value", Commands::BuiltIn, reporter);
    }
}

pub(super) fn substitution(format: Body<'_>, reporter: &mut Reporter<'_>) {
    let commands = if format.has(FORMATTERS) {
        Commands::Any
    } else {
        Commands::BuiltIn
    };
    check(format.text(TEXT_FORMAT), TEXT_FORMAT.0, commands, reporter);
    if let Some(source) = format.message(TEXT_FORMAT_SOURCE) {
        let path = "text_format_source.inline_string";
        check(source.text(INLINE_STRING), path, commands, reporter);
    }
    let entries = format
        .all(JSON_FORMAT)
        .flat_map(|object| object.all(STRUCT_FIELDS));
    for entry in entries {
        let path = format!("json_format[{:.100?}]", entry.text(ENTRY_KEY));
        let mut found = |text: &str| check(text, &path, commands, reporter);
        for value in entry.all(ENTRY_VALUE) {
            strings(value, 0, &mut found);
        }
    }
}

/// Visits the strings in a JSON value.
fn strings(value: Body<'_>, depth: usize, found: &mut dyn FnMut(&str)) {
    found(value.text(STRING_VALUE));
    if depth >= MAX_JSON_DEPTH {
        return;
    }
    let entries = value
        .all(STRUCT_VALUE)
        .flat_map(|object| object.all(STRUCT_FIELDS));
    let elements = value.all(LIST_VALUE).flat_map(|list| list.all(LIST_VALUES));
    let inner = entries
        .flat_map(|entry| entry.all(ENTRY_VALUE))
        .chain(elements);
    for value in inner {
        strings(value, depth + 1, found);
    }
}

/// Reports the first fault. A header can be a credential, so a message has no text of it except the name of a command.
pub(super) fn check(format: &str, path: &str, commands: Commands, reporter: &mut Reporter<'_>) {
    let mut rest = format;
    while let Some((_, after)) = rest.split_once('%') {
        if let Some(after) = after.strip_prefix('%') {
            rest = after;
            continue;
        }
        // An extension can have a command that looks like `%C3%`.
        let command = Command::parse(after)
            .filter(|command| commands == Commands::Any || !command.is_percent_encoding());
        let Some(command) = command else {
            let column = format[..format.len() - after.len()].chars().count();
            let says = format!(
                "has a % that starts no command such as %REQ(x-user)%, at character {column}"
            );
            return reporter.envoy(path, says, "write %% for a percent sign");
        };
        if commands == Commands::BuiltIn && !command.is_usable(path, reporter) {
            return;
        }
        rest = command.rest;
    }
}

/// `NAME(parameters):length%`, of which the parameters and the length are optional.
struct Command<'a> {
    name: &'a str,
    parameters: &'a str,
    has_length: bool,
    rest: &'a str,
}

impl<'a> Command<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let is_name =
            |char: char| char.is_ascii_uppercase() || char.is_ascii_digit() || char == '_';
        let after = text.trim_start_matches(is_name);
        let name = &text[..text.len() - after.len()];
        if name.is_empty() {
            return None;
        }
        let Some(inner) = after.strip_prefix('(') else {
            return Self::with_ending(name, "", after);
        };
        // Parameters can contain parentheses. They end at the first one that ends the command.
        for (at, _) in inner.match_indices(')') {
            if let Some(command) = Self::with_ending(name, &inner[..at], &inner[at + 1..]) {
                return Some(command);
            }
        }
        None
    }

    /// Returns `None` unless `end` starts with `%` or `:length%`.
    fn with_ending(name: &'a str, parameters: &'a str, mut end: &'a str) -> Option<Self> {
        let is_digit = |char: char| char.is_ascii_digit();
        let mut has_length = false;
        if let Some(length) = end.strip_prefix(':')
            && length.starts_with(is_digit)
        {
            has_length = true;
            end = length.trim_start_matches(is_digit);
        }
        Some(Self {
            name,
            parameters,
            has_length,
            rest: end.strip_prefix('%')?,
        })
    }

    /// Whether this is the start of `%C3%A9`.
    fn is_percent_encoding(&self) -> bool {
        let digits = self.name.as_bytes().get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
            && (self.name.len() == 2 || self.name.contains(|char: char| char.is_ascii_digit()))
            && parameters_of(self.name).is_none()
    }

    fn is_usable(&self, path: &str, reporter: &mut Reporter<'_>) -> bool {
        let name = self.name;
        let (says, remedy) = match parameters_of(name) {
            Some(Parameters::None) if self.has_length || !self.parameters.is_empty() => (
                format!("has the command {name}, which takes no parameters and no length"),
                "remove them",
            ),
            Some(Parameters::Required) if self.parameters.is_empty() => (
                format!("has the command {name} without its parameters"),
                "add them in parentheses, as in %REQ(x-user)%",
            ),
            Some(_) => return true,
            None if is_of_extension(name, reporter) => return true,
            None => {
                let remedy = "use a command of Envoy's access logs, or write %% for a percent sign";
                let Some(similar) = similar_to(name) else {
                    // A newer Envoy, or one with other extensions, may have it.
                    let says = format!("has the command {name:.60}, which Envoy 1.40 rejects");
                    reporter.warn(path, says, remedy);
                    return true;
                };
                (
                    format!("has the unknown command {name}; did you mean {similar}?"),
                    remedy,
                )
            }
        };
        reporter.envoy(path, says, remedy);
        false
    }
}

fn is_of_extension(command: &str, reporter: &Reporter<'_>) -> bool {
    OF_EXTENSIONS.iter().any(|(package, commands)| {
        commands.split(' ').any(|own| own == command) && reporter.location.is_inside(package)
    })
}
