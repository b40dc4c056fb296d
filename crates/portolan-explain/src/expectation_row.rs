//! An expectation as a row of a table in YAML or JSON.
//!
//! The row is read key by key, so that each error names its field. Texts are requested as strings, so that a YAML parser keeps
//! `true` or `1.10` as they are written.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{self, Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::{Expectation, HttpRequest, InvalidHttpRequest, RequestOutcome};

const FIELDS: &[&str] = &[
    "url",
    "method",
    "headers",
    "connect_to",
    "group",
    "outcome",
    "clusters",
    "filters",
    "status",
    "location",
    "path",
];

#[derive(Default)]
struct ExpectationRow {
    url: Option<String>,
    method: Option<String>,
    headers: Vec<(String, String)>,
    connect_to: Option<String>,
    group: Option<String>,
    outcome: Option<String>,
    clusters: Option<Vec<String>>,
    filters: Vec<String>,
    status: Option<u32>,
    location: Option<String>,
    path: Option<String>,
}

impl<'de> Deserialize<'de> for Expectation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(RowVisitor)
    }
}

impl ExpectationRow {
    fn request(&self, url: &str) -> Result<HttpRequest, InvalidHttpRequest> {
        let method = self.method.as_deref().unwrap_or("GET");
        let mut request = HttpRequest::new(url)?.with_method(method)?;
        for (name, value) in &self.headers {
            request = request.with_header(name, value)?;
        }
        match &self.connect_to {
            Some(destination) => request.with_connect_to(destination),
            None => Ok(request),
        }
    }

    /// Fields that no outcome can have together are an error, because the gate would deny each snapshot.
    fn outcome(&self) -> Result<RequestOutcome, String> {
        use RequestOutcome::{Forward, NoListener, Redirect};
        let outcome = match &self.outcome {
            Some(name) => RequestOutcome::from_name(name)
                .ok_or("outcome must be forward, redirect, direct_response, no_route, no_listener or rejected")?,
            None if self.clusters.is_some() => Forward,
            None if self.location.is_some() => Redirect,
            None => return Err("an expectation needs clusters, a location or an outcome".to_owned()),
        };
        let has_no_status = matches!(outcome, Forward | NoListener);
        let misfits = [
            ("clusters", self.clusters.is_some() && outcome != Forward),
            ("path", self.path.is_some() && outcome != Forward),
            ("location", self.location.is_some() && outcome != Redirect),
            ("status", self.status.is_some() && has_no_status),
        ];
        match misfits.iter().find(|(_, is_misfit)| *is_misfit) {
            Some((field, _)) => Err(format!("the outcome {outcome} has no {field}")),
            None => Ok(outcome),
        }
    }

    fn expectation(self) -> Result<Expectation, String> {
        let url = self.url.as_deref().ok_or("missing field `url`")?;
        let request = self.request(url).map_err(|error| error.to_string())?;
        let outcome = self.outcome()?;
        let mut expectation = match self.clusters {
            Some(clusters) if clusters.is_empty() => {
                return Err("clusters must not be empty".to_owned());
            }
            Some(clusters) => Expectation::forward(request, clusters),
            None => Expectation::new(request, outcome),
        };
        for filter in self.filters {
            expectation = expectation.with_filter(filter);
        }
        if let Some(status) = self.status {
            expectation = expectation.with_status(status);
        }
        if let Some(location) = self.location {
            expectation = expectation.with_location(location);
        }
        if let Some(path) = self.path {
            expectation = expectation.with_path(path);
        }
        if let Some(group) = self.group {
            expectation = expectation.with_group(group);
        }
        Ok(expectation)
    }
}

struct RowVisitor;

impl<'de> Visitor<'de> for RowVisitor {
    type Value = Expectation;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an expectation with a url")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Expectation, A::Error> {
        let mut row = ExpectationRow::default();
        let mut seen = BTreeSet::new();
        while let Some(key) = map.next_key::<String>()? {
            if !seen.insert(key.clone()) {
                return Err(A::Error::custom(format_args!("{key} is set twice")));
            }
            let map = &mut map;
            match key.as_str() {
                "url" => row.url = Some(text(map, &key)?),
                "method" => row.method = Some(text(map, &key)?),
                "connect_to" => row.connect_to = Some(text(map, &key)?),
                "group" => row.group = Some(text(map, &key)?),
                "outcome" => row.outcome = Some(text(map, &key)?),
                "location" => row.location = Some(text(map, &key)?),
                "path" => row.path = Some(text(map, &key)?),
                "clusters" => row.clusters = Some(names(map, &key)?),
                "filters" => row.filters = names(map, &key)?,
                "status" => row.status = Some(status(map)?),
                "headers" => row.headers = headers(map)?,
                _ => return Err(A::Error::unknown_field(&key, FIELDS)),
            }
        }
        row.expectation().map_err(A::Error::custom)
    }
}

/// Reads the value of a key. A key without a value is an error, because its author meant to demand something.
fn value<'de, A: MapAccess<'de>, T: Deserialize<'de>>(
    map: &mut A,
    key: &str,
    form: &str,
) -> Result<T, A::Error> {
    match map.next_value::<Option<T>>() {
        Ok(Some(value)) => Ok(value),
        Ok(None) => Err(A::Error::custom(format_args!(
            "{key} has no value; it must be {form}"
        ))),
        // The parser's own message has only the names of its types.
        Err(_) => Err(A::Error::custom(format_args!("{key} must be {form}"))),
    }
}

fn text<'de, A: MapAccess<'de>>(map: &mut A, key: &str) -> Result<String, A::Error> {
    value(map, key, "a text")
}

fn names<'de, A: MapAccess<'de>>(map: &mut A, key: &str) -> Result<Vec<String>, A::Error> {
    let Names(names) = value(map, key, "a name or a list of names")?;
    Ok(names)
}

fn status<'de, A: MapAccess<'de>>(map: &mut A) -> Result<u32, A::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Status {
        Number(u32),
        Quoted(String),
    }
    let form = "a number such as 403";
    match value(map, "status", form)? {
        Status::Number(number) => Ok(number),
        Status::Quoted(digits) => digits
            .parse()
            .map_err(|_| A::Error::custom(format_args!("status must be {form}"))),
    }
}

fn headers<'de, A: MapAccess<'de>>(map: &mut A) -> Result<Vec<(String, String)>, A::Error> {
    let mut faulty = None;
    let result = map.next_value_seed(HeadersVisitor {
        current: &mut faulty,
    });
    result.map_err(|_| match faulty {
        Some(name) => A::Error::custom(format_args!(
            "the header {name:?} must have one text as its value; write \"\" for an empty one"
        )),
        None => A::Error::custom("headers must have names and values, as in {x-beta: true}"),
    })
}

/// Reads the headers in their order.
struct HeadersVisitor<'a> {
    /// The header whose value is being read, for the error.
    current: &'a mut Option<String>,
}

impl<'de> de::DeserializeSeed<'de> for HeadersVisitor<'_> {
    type Value = Vec<(String, String)>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        // A YAML parser would present a missing value as an empty map.
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for HeadersVisitor<'_> {
    type Value = Vec<(String, String)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("headers")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut headers = Vec::new();
        while let Some(name) = map.next_key::<String>()? {
            *self.current = Some(name.clone());
            let value = text(&mut map, &name)?;
            *self.current = None;
            headers.push((name, value));
        }
        Ok(headers)
    }
}

/// A list of names, or one name without its brackets.
struct Names(Vec<String>);

impl<'de> Deserialize<'de> for Names {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self(Vec::new()))
    }
}

impl<'de> Visitor<'de> for Names {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("names")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Self, E> {
        Ok(Self(vec![name.to_owned()]))
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(name) = list.next_element()? {
            self.0.push(name);
        }
        Ok(self)
    }
}
