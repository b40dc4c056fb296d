//! Tests for plain and [tracked](crate::tracked) translators.
//!
//! `TestEnvoy` (requires the `envoy-gate` feature) connects a real Envoy to your control plane, so that a test can send
//! requests through it. [`Translation`] runs only the translator, and needs no Envoy, server or runtime:
//!
//! ```
//! use portolan::prelude::*;
//! use portolan::testing::Translation;
//! use portolan::types::envoy::config::cluster::v3::Cluster;
//!
//! fn translate(names: &Vec<&'static str>, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
//!     names.iter().try_for_each(|name| out.add(&build::eds_cluster(*name)).map(drop))
//! }
//!
//! let result = Translation::deterministic(&translate, || vec!["search", "cart"], &"edge".to_owned())?;
//! assert_eq!(result.get::<Cluster>("cart")?, build::eds_cluster("cart"));
//! assert!(result.to_yaml().contains("name: search"));
//! # Ok::<(), BoxError>(())
//! ```

#[cfg(feature = "envoy-gate")]
mod envoy;

use std::collections::BTreeSet;

use portolan_core::{GroupKey, Name, Resource, Snapshot, TypeUrl};
use portolan_files::Printer;
use portolan_resources::TypedResource;
use portolan_translator::{BoxError, Translator};
use serde_json::{Map, Value, json};

#[cfg(feature = "envoy-gate")]
pub use self::envoy::{TestEnvoy, TestEnvoyError, free_address};

/// Two entries of a hash map have the same order in all runs with a probability of 2⁻³¹.
const RUNS: usize = 32;

/// The number of names in the error for a missing resource.
const MAX_LISTED: usize = 10;

/// The resources that a translator built for one group.
#[derive(Clone, Debug)]
pub struct Translation(Snapshot);

impl Translation {
    /// Runs a translator for one group. No gate and no check runs; pass the [`snapshot`](Self::snapshot) to `Checks::check` for that.
    ///
    /// # Errors
    /// The error of the translator. For a tracked one, that of a failed part unless a function handles it.
    pub fn new<M, G: GroupKey>(
        translator: &impl Translator<M, G>,
        model: &M,
        group: &G,
    ) -> Result<Self, BoxError> {
        let mut out = Snapshot::builder();
        let result = translator.translate(model, group, &mut out);
        result.map_err(Into::into)?;
        Ok(Self(out.build()))
    }

    /// Like [`new`](Self::new), but runs the translator 32 times and compares the results. Each run gets a new model, because a
    /// `HashMap` keeps its order until it is built again.
    ///
    /// A translator that is not deterministic sends unchanged resources again, and gives replicas different versions. The check
    /// misses an input that changes more slowly than the test runs, such as the date.
    ///
    /// # Errors
    /// The error of the translator, or the first resource and field that differ between two runs.
    pub fn deterministic<M, G: GroupKey>(
        translator: &impl Translator<M, G>,
        mut model: impl FnMut() -> M,
        group: &G,
    ) -> Result<Self, BoxError> {
        let first = Self::new(translator, &model(), group)?;
        for _ in 1..RUNS {
            if let Some(difference) = first.difference(&Self::new(translator, &model(), group)?) {
                return Err(format!("the translator is not deterministic: {difference}").into());
            }
        }
        Ok(first)
    }

    /// Decodes the resource with this type and name.
    ///
    /// # Errors
    /// The resource does not exist, or its body is not a message of this type.
    pub fn get<R: TypedResource + Default>(&self, name: &str) -> Result<R, BoxError> {
        let url = R::TYPE_URL;
        let Some(resource) = self.0.lookup(&url, &Name::canonical(name)).present() else {
            let names = self.resources(&url).map(Resource::name);
            let names = Vec::from_iter(names.take(MAX_LISTED));
            let kind = url.message_name();
            return Err(
                format!("there is no {kind} {name:?}; the first names are {names:?}").into(),
            );
        };
        decode(resource)
    }

    /// Decodes all resources of a type, sorted by name.
    ///
    /// # Errors
    /// A body is not a message of this type.
    pub fn all<R: TypedResource + Default>(&self) -> Result<Vec<R>, BoxError> {
        self.resources(&R::TYPE_URL).map(decode).collect()
    }

    /// All resources as YAML for a golden file, by type and name. Fields are sorted, and those with default values are left out.
    ///
    /// Secrets are replaced by `[redacted]`, and messages outside of the xDS APIs by their size. Such a resource also has its
    /// version, so that the text changes with its content. Labels are not included.
    #[must_use]
    pub fn to_yaml(&self) -> String {
        let mut types = Map::new();
        for (url, set) in self.0.sets().filter(|(_, set)| set.entries_len() > 0) {
            let entries = set
                .entries()
                .map(|entry| (entry.name().to_string(), describe(entry)));
            types.insert(url.message_name().into(), entries.collect());
        }
        let mut all = Value::Object(types);
        // Another crate can enable the feature of `serde_json` that keeps the order of insertion.
        all.sort_all_objects();
        serde_saphyr::to_string(&all).expect("each JSON value can be written as YAML")
    }

    /// The encoded resources.
    #[must_use]
    pub fn snapshot(&self) -> &Snapshot {
        &self.0
    }

    fn resources(&self, url: &TypeUrl) -> impl Iterator<Item = &Resource> + use<'_> {
        self.0.set(url).into_iter().flat_map(|set| set.iter())
    }

    fn difference(&self, other: &Self) -> Option<String> {
        let sets = self.0.sets().chain(other.0.sets());
        let entries = sets.flat_map(|(_, set)| set.entries());
        for (url, name) in BTreeSet::from_iter(entries.map(|r| (r.type_url(), r.name()))) {
            let both = [self, other].map(|side| side.0.set(url).and_then(|set| set.entry(name)));
            let how = match both {
                [Some(a), Some(b)] if a.same_content(b) && a.ttl() == b.ttl() => continue,
                [Some(a), Some(b)] => first_difference("", &describe(a), &describe(b))
                    .unwrap_or_else(|| {
                        "has the same fields in another encoding, or another version".into()
                    }),
                _ => "exists in only one of two runs".into(),
            };
            return Some(format!("{} {name:?} {how}", url.message_name()));
        }
        None
    }
}

fn decode<R: TypedResource + Default>(resource: &Resource) -> Result<R, BoxError> {
    let kind = resource.type_url().message_name();
    let name = resource.name();
    R::decode(resource.body()).map_err(|error| format!("{kind} {name:?}: {error}").into())
}

/// The fields of a resource. Its other properties have names that start with `@`.
fn describe(resource: &Resource) -> Value {
    if let Some(failure) = resource.failure() {
        return json!({ "@error": failure.to_string() });
    }
    let url = resource.type_url();
    let body = resource.body();
    let Value::Object(mut fields) = Printer::new().json(url.as_str(), &body) else {
        return json!({ "@version": resource.version().as_str() });
    };
    fields.remove("@type");
    let shown = Printer::new().redacted(url.as_str(), &body);
    if shown.value != body {
        fields.insert("@version".into(), resource.version().as_str().into());
    }
    if let Some(ttl) = resource.ttl() {
        fields.insert("@ttl".into(), format!("{ttl:?}").into());
    }
    if !resource.aliases().is_empty() {
        let aliases = resource.aliases().iter().map(|alias| alias.as_str());
        fields.insert("@aliases".into(), aliases.collect());
    }
    if resource.on_demand() {
        fields.insert("@on_demand".into(), true.into());
    }
    fields.into()
}

fn first_difference(path: &str, a: &Value, b: &Value) -> Option<String> {
    match (a, b) {
        _ if a == b => None,
        (Value::Object(x), Value::Object(y)) => x.keys().chain(y.keys()).find_map(|key| {
            let separator = if path.is_empty() { "" } else { "." };
            first_difference(&format!("{path}{separator}{key}"), &a[key], &b[key])
        }),
        (Value::Array(x), Value::Array(y)) => (0..x.len().max(y.len()))
            .find_map(|at| first_difference(&format!("{path}[{at}]"), &a[at], &b[at])),
        _ => Some(format!("has {a} at {path} in one run, and {b} in another")),
    }
}
