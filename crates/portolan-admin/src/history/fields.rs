//! The fields that differ between two versions of a resource.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use portolan_files::internal::ClassifiedJson;

use super::tree::Tree;
use crate::api::FieldChangeJson;

/// The number of listed fields of a resource.
const MAX_FIELDS: usize = 200;

/// The fields that differ between two messages, and the number of those past the limit. The paths contain no secret key or name.
#[must_use]
pub fn fields_between(
    before: &ClassifiedJson,
    after: &ClassifiedJson,
) -> (Vec<FieldChangeJson<ClassifiedJson>>, usize) {
    let found = Fields::between(before, after);
    (found.fields, found.omitted_fields)
}

#[derive(Debug)]
pub(super) struct Fields<T> {
    pub(super) fields: Vec<FieldChangeJson<T>>,
    pub(super) omitted_fields: usize,
}

impl<T: Tree> Fields<T> {
    pub(super) fn between(before: &T, after: &T) -> Self {
        let mut fields = Self::default();
        fields.compare("", Some(before), Some(after));
        fields
    }

    /// The depth is limited by that of the protobuf decoder.
    fn compare(&mut self, path: &str, before: Option<&T>, after: Option<&T>) {
        if before == after {
            return;
        }
        if let (Some(before), Some(after)) = (before.and_then(T::fields), after.and_then(T::fields))
        {
            self.objects(path, &before, &after);
        } else if let (Some(before), Some(after)) =
            (before.and_then(T::elements), after.and_then(T::elements))
        {
            match (names(before), names(after)) {
                (Some(old), Some(new)) => self.named(path, [before, after], [old, new]),
                _ => self.unnamed(path, before, after),
            }
        } else if self.fields.len() == MAX_FIELDS {
            self.omitted_fields += 1;
        } else {
            self.fields.push(FieldChangeJson {
                path: path.to_owned(),
                before: before.cloned(),
                after: after.cloned(),
            });
        }
    }

    fn objects(
        &mut self,
        path: &str,
        before: &BTreeMap<&T::Text, &T>,
        after: &BTreeMap<&T::Text, &T>,
    ) {
        let dot = if path.is_empty() { "" } else { "." };
        for key in before
            .keys()
            .chain(after.keys())
            .copied()
            .collect::<BTreeSet<_>>()
        {
            self.compare(
                &format!("{path}{dot}{key}"),
                before.get(key).copied(),
                after.get(key).copied(),
            );
        }
    }

    /// Pairs the elements by their names. The order of routes and filters decides about requests, so a new element has its
    /// position in the path, and another order counts as a change.
    fn named(&mut self, path: &str, [before, after]: [&[T]; 2], [old, new]: [Names<'_, T>; 2]) {
        let common = |list: &[T], other: &Names<'_, T>| {
            let names = list
                .iter()
                .filter_map(T::name)
                .filter(|name| other.contains_key(*name));
            T::joined(&names.collect::<Vec<_>>())
        };
        let (old_order, new_order) = (common(before, &new), common(after, &old));
        self.compare(
            &format!("{path} (order)"),
            Some(&old_order),
            Some(&new_order),
        );
        for (element, name) in before.iter().zip(before.iter().filter_map(T::name)) {
            self.compare(
                &format!("{path}[{name}]"),
                Some(element),
                new.get(name).copied(),
            );
        }
        for (at, element) in after.iter().enumerate() {
            if element.name().is_some_and(|name| !old.contains_key(name)) {
                self.compare(&format!("{path}[{at}]"), None, Some(element));
            }
        }
    }

    /// Pairs the elements by their positions, except for an equal end. One inserted element is then one change.
    fn unnamed(&mut self, path: &str, before: &[T], after: &[T]) {
        let ends = before.iter().rev().zip(after.iter().rev());
        let end = ends.take_while(|(old, new)| old == new).count();
        let (before, after) = (&before[..before.len() - end], &after[..after.len() - end]);
        for at in 0..before.len().max(after.len()) {
            self.compare(&format!("{path}[{at}]"), before.get(at), after.get(at));
        }
    }
}

impl<T> Default for Fields<T> {
    fn default() -> Self {
        Self {
            fields: Vec::new(),
            omitted_fields: 0,
        }
    }
}

type Names<'a, T> = HashMap<&'a <T as Tree>::Text, &'a T>;

/// The elements of a list by name, if each has its own.
fn names<T: Tree>(list: &[T]) -> Option<Names<'_, T>> {
    let named = list.iter().map(|element| Some((element.name()?, element)));
    named
        .collect::<Option<Names<'_, T>>>()
        .filter(|names| names.len() == list.len())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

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
    fn a_secret_name_is_in_no_path_and_no_order() {
        let routes = |names: [&str; 2], limit: u32| {
            let routes =
                names.map(|name| json!({ "name": name, "per_request_buffer_limit_bytes": limit }));
            let url = "type.googleapis.com/envoy.config.route.v3.VirtualHost";
            let is_secret = |_: &str, value: &Value| value == "key=1";
            ClassifiedJson::new(json!({ "@type": url, "routes": routes }), &is_secret)
        };
        let (fields, _) = fields_between(&routes(["a", "key=1"], 1), &routes(["key=1", "a"], 2));
        let paths = Vec::from_iter(fields.iter().map(|field| field.path.as_str()));
        let expected = [
            "routes (order)",
            "routes[a].per_request_buffer_limit_bytes",
            "routes[[redacted]].per_request_buffer_limit_bytes",
        ];
        assert_eq!(paths, expected);
        assert!(!format!("{fields:?}").contains("key=1"), "{fields:?}");
    }

    #[test]
    fn fields_past_the_limit_are_counted() {
        let fields = Fields::between(&json!(vec![0; 300]), &json!(vec![1; 300]));
        assert_eq!((fields.fields.len(), fields.omitted_fields), (200, 100));
    }
}
