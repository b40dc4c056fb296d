//! The two kinds of JSON that the [differ](super::fields) compares.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::hash::Hash;

use portolan_files::internal::{ClassifiedJson, ClassifiedText};
use serde_json::Value;

pub(super) trait Tree: Clone + PartialEq {
    /// A key or a name. A path contains its `Display` form.
    type Text: Display + Hash + Ord;

    /// The fields of an object.
    fn fields(&self) -> Option<BTreeMap<&Self::Text, &Self>>;

    /// The elements of a list.
    fn elements(&self) -> Option<&[Self]>;

    /// The text in the `name` field of an object.
    fn name(&self) -> Option<&Self::Text>;

    /// One text with all these names.
    fn joined(names: &[&Self::Text]) -> Self;
}

impl Tree for Value {
    type Text = String;

    fn fields(&self) -> Option<BTreeMap<&String, &Self>> {
        Some(self.as_object()?.iter().collect())
    }

    fn elements(&self) -> Option<&[Self]> {
        Some(self.as_array()?)
    }

    fn name(&self) -> Option<&String> {
        match self.get("name")? {
            Self::String(name) => Some(name),
            _ => None,
        }
    }

    fn joined(names: &[&String]) -> Self {
        let texts = Vec::from_iter(names.iter().map(|name| name.as_str()));
        Self::String(texts.join(", "))
    }
}

impl Tree for ClassifiedJson {
    type Text = ClassifiedText;

    fn fields(&self) -> Option<BTreeMap<&ClassifiedText, &Self>> {
        match self {
            Self::Object(fields) => Some(fields.iter().collect()),
            _ => None,
        }
    }

    fn elements(&self) -> Option<&[Self]> {
        match self {
            Self::List(elements) => Some(elements),
            _ => None,
        }
    }

    fn name(&self) -> Option<&ClassifiedText> {
        let Self::Object(fields) = self else {
            return None;
        };
        match fields.get(&ClassifiedText::public("name"))? {
            Self::Text(name) => Some(name),
            _ => None,
        }
    }

    fn joined(names: &[&ClassifiedText]) -> Self {
        let text = Vec::from_iter(names.iter().map(|name| name.expose())).join(", ");
        if names.iter().any(|name| name.is_secret()) {
            Self::Text(ClassifiedText::Secret(text))
        } else {
            Self::Text(ClassifiedText::Public(text))
        }
    }
}
