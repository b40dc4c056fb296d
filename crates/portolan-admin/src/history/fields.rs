//! The fields that differ between two versions of a resource.

use std::collections::{BTreeSet, HashMap};

use serde_json::{Map, Value};

use crate::api::FieldChangeJson;

/// The number of listed fields of a resource.
const MAX_FIELDS: usize = 200;

/// The fields that differ between two messages in JSON, and the number of those past the limit.
#[must_use]
pub fn fields_between(before: &Value, after: &Value) -> (Vec<FieldChangeJson>, usize) {
    let found = Fields::between(before, after);
    (found.fields, found.omitted_fields)
}

#[derive(Debug, Default)]
pub(super) struct Fields {
    pub(super) fields: Vec<FieldChangeJson>,
    pub(super) omitted_fields: usize,
}

impl Fields {
    pub(super) fn between(before: &Value, after: &Value) -> Self {
        let mut fields = Self::default();
        fields.compare("", Some(before), Some(after));
        fields
    }

    /// The depth is limited by that of the protobuf decoder.
    fn compare(&mut self, path: &str, before: Option<&Value>, after: Option<&Value>) {
        match (before, after) {
            _ if before == after => {}
            (Some(Value::Object(before)), Some(Value::Object(after))) => {
                self.objects(path, before, after)
            }
            (Some(Value::Array(before)), Some(Value::Array(after))) => {
                match (names(before), names(after)) {
                    (Some(old), Some(new)) => self.named(path, [before, after], [old, new]),
                    _ => self.unnamed(path, before, after),
                }
            }
            _ if self.fields.len() == MAX_FIELDS => self.omitted_fields += 1,
            _ => self.fields.push(FieldChangeJson {
                path: path.to_owned(),
                before: before.cloned(),
                after: after.cloned(),
            }),
        }
    }

    fn objects(&mut self, path: &str, before: &Map<String, Value>, after: &Map<String, Value>) {
        let dot = if path.is_empty() { "" } else { "." };
        for key in before.keys().chain(after.keys()).collect::<BTreeSet<_>>() {
            self.compare(
                &format!("{path}{dot}{key}"),
                before.get(key),
                after.get(key),
            );
        }
    }

    /// Pairs the elements by their names. The order of routes and filters decides about requests, so a new element has its
    /// position in the path, and another order counts as a change.
    fn named(&mut self, path: &str, [before, after]: [&[Value]; 2], [old, new]: [Names<'_>; 2]) {
        let common = |list: &[Value], other: &Names<'_>| {
            let names = list
                .iter()
                .filter_map(name)
                .filter(|name| other.contains_key(name));
            Value::from(names.collect::<Vec<_>>().join(", "))
        };
        let (old_order, new_order) = (common(before, &new), common(after, &old));
        self.compare(
            &format!("{path} (order)"),
            Some(&old_order),
            Some(&new_order),
        );
        for (element, name) in before.iter().zip(before.iter().filter_map(name)) {
            self.compare(
                &format!("{path}[{name}]"),
                Some(element),
                new.get(name).copied(),
            );
        }
        for (at, element) in after.iter().enumerate() {
            if name(element).is_some_and(|name| !old.contains_key(name)) {
                self.compare(&format!("{path}[{at}]"), None, Some(element));
            }
        }
    }

    /// Pairs the elements by their positions, except for an equal end. One inserted element is then one change.
    fn unnamed(&mut self, path: &str, before: &[Value], after: &[Value]) {
        let ends = before.iter().rev().zip(after.iter().rev());
        let end = ends.take_while(|(old, new)| old == new).count();
        let (before, after) = (&before[..before.len() - end], &after[..after.len() - end]);
        for at in 0..before.len().max(after.len()) {
            self.compare(&format!("{path}[{at}]"), before.get(at), after.get(at));
        }
    }
}

type Names<'a> = HashMap<&'a str, &'a Value>;

/// The elements of a list by name, if each has its own.
fn names(list: &[Value]) -> Option<Names<'_>> {
    let named = list.iter().map(|element| Some((name(element)?, element)));
    named
        .collect::<Option<Names<'_>>>()
        .filter(|names| names.len() == list.len())
}

fn name(element: &Value) -> Option<&str> {
    element.get("name")?.as_str()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lines(before: &Value, after: &Value) -> Vec<String> {
        let fields = Fields::between(before, after).fields.into_iter();
        let line =
            |f: FieldChangeJson| format!("{}: {} > {}", f.path, json!(f.before), json!(f.after));
        fields.map(line).collect()
    }

    #[test]
    fn named_elements_are_paired_by_name_and_their_order_counts() {
        let before = json!({ "l": [{ "name": "a" }, { "name": "b", "n": 1 }, { "name": "c" }] });
        let after = json!({ "l": [{ "name": "d" }, { "name": "b", "n": 2 }, { "name": "a" }] });
        let expected = [
            r#"l (order): "a, b" > "b, a""#,
            "l[b].n: 1 > 2",
            r#"l[c]: {"name":"c"} > null"#,
            r#"l[0]: null > {"name":"d"}"#,
        ];
        assert_eq!(lines(&before, &after), expected);
    }

    #[test]
    fn one_inserted_element_without_a_name_is_one_change() {
        let (before, after) = (json!({ "l": [1, 2, 3] }), json!({ "l": [1, 9, 2, 3] }));
        assert_eq!(lines(&before, &after), ["l[1]: null > 9"]);
        assert_eq!(lines(&after, &before), ["l[1]: 9 > null"]);
    }

    #[test]
    fn fields_past_the_limit_are_counted() {
        let fields = Fields::between(&json!(vec![0; 300]), &json!(vec![1; 300]));
        assert_eq!((fields.fields.len(), fields.omitted_fields), (200, 100));
    }
}
