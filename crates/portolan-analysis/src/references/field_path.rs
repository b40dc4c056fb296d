//! Writes the path of a field, such as `filter_chains[0].filters[1].http_connection_manager.rds.route_config_name`.
//!
//! Each route of each sidecar gets a path in each change, so the usual steps avoid the machinery of `format!`.

use std::fmt::Write as _;

use portolan_core::internal::WrittenPath;

use crate::references::schema::Message;

/// A part of a path.
#[derive(Clone, Copy)]
pub(crate) enum Step<'a> {
    Field(&'static str),
    /// A repeated field, and an index in it.
    Element(&'static str, usize),
    /// A map, and a key in it.
    Entry(&'static str, &'a str),
    /// A message in an `Any`, which appears in the path with its type.
    Typed(&'static Message),
}

/// Appends the path of these steps and of the field `leaf` to `text`, unless the leaf is the whole path.
pub(crate) fn write(
    way: &[Step<'_>],
    leaf: Option<&'static str>,
    text: &mut String,
) -> WrittenPath {
    if let ([], Some(leaf)) = (way, leaf) {
        return WrittenPath::Constant(leaf);
    }
    let start = text.len();
    for step in way.iter().copied().chain(leaf.map(Step::Field)) {
        if text.len() > start {
            text.push('.');
        }
        match step {
            Step::Field(name) => text.push_str(name),
            Step::Element(name, index) => {
                text.push_str(name);
                text.push('[');
                push_number(index, text);
                text.push(']');
            }
            Step::Entry(name, key) => {
                write!(text, "{name}[{key:?}]").expect("a text takes all that is written to it");
            }
            Step::Typed(message) => push_snake_case(message.name, text),
        }
    }
    WrittenPath::Appended
}

fn push_number(number: usize, text: &mut String) {
    if number >= 10 {
        push_number(number / 10, text);
    }
    text.push(char::from(b'0' + (number % 10) as u8));
}

/// Appends the last part of a full name in snake case.
fn push_snake_case(full_name: &str, text: &mut String) {
    let name = match full_name.rsplit_once('.') {
        Some((_, name)) => name,
        None => full_name,
    };
    let mut previous_is_lower = false;
    for letter in name.chars() {
        if letter.is_ascii_uppercase() && previous_is_lower {
            text.push('_');
        }
        previous_is_lower = !letter.is_ascii_uppercase();
        text.push(letter.to_ascii_lowercase());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_appended_behind_another_one_with_any_index() {
        for index in (0..1_100).chain([usize::MAX]) {
            let mut text = "other".to_owned();
            write(&[Step::Element("routes", index)], Some("name"), &mut text);
            assert_eq!(text, format!("otherroutes[{index}].name"));
        }
    }
}
