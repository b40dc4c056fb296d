//! Compares compiled patches with the general implementation, which is the only one in use without a [`PatchCache`].

use std::collections::HashMap;
use std::fmt::Debug;

use fastrand::Rng;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::core::v3::HealthCheck;
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::config::route::v3::{HeaderMatcher, Route, VirtualHost};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::TlsCertificate;
use portolan_types::envoy::r#type::matcher::v3::ValueMatcher;
use portolan_types::prost_types::Duration;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

use super::*;
use crate::schema::Schema;

const SITES_PER_TYPE: u32 = 2400;
const PATCHES_PER_SITE: usize = 8;
const MAX_DEPTH: usize = 4;

/// The message or the error text, and whether a compiled patch produced it.
struct Outcome<M> {
    result: Result<M, String>,
    was_compiled: bool,
}

/// All calls share one call site.
fn apply<M: FieldsExt + Clone + 'static>(message: &M, input: Input<'_>) -> Outcome<M> {
    let call = Location::caller();
    let encoded = message.encode_to_vec();
    let compiled = input.encode_compiled(Site::of::<M>(call), &|| &encoded);
    let result = patched(message.clone(), input, call);
    Outcome {
        result: result.map_err(|fault| PatchError::new(call, M::NAME, &fault).to_string()),
        was_compiled: compiled.is_some(),
    }
}

/// Generates the patches for one call site from the schema.
struct Generator {
    rng: Rng,
    /// The few fields of each message type that this site uses, so that its patches and messages overlap.
    fields: HashMap<String, Vec<FieldDescriptor>>,
}

impl Generator {
    /// Equal states of `keys` select equal keys, while the values differ.
    fn object(&mut self, message: &MessageDescriptor, keys: &mut Rng, depth: usize) -> Value {
        let mut object = Map::new();
        for field in self.fields_of(message) {
            if depth == MAX_DEPTH || keys.u8(..5) < 3 {
                continue;
            }
            let mut key = field.name();
            if keys.u8(..8) == 0 {
                key = field.json_name();
            }
            let kind = field.kind();
            let value = match &kind {
                Kind::Message(entry) if field.is_map() => {
                    let value = self.value(&entry.map_entry_value_field().kind(), keys, depth);
                    json!({ self.pick(&["a", "b"]): value })
                }
                _ if field.is_list() => json!([self.value(&kind, keys, depth)]),
                _ => self.value(&kind, keys, depth),
            };
            object.insert(key.to_owned(), self.rarely_replaced(value));
        }
        Value::Object(object)
    }

    fn fields_of(&mut self, message: &MessageDescriptor) -> Vec<FieldDescriptor> {
        let rng = &mut self.rng;
        let choose = || {
            let mut fields = rng.choose_multiple(message.fields(), 3);
            let oneof = fields.iter().find_map(FieldDescriptor::containing_oneof);
            if let Some(oneof) = oneof {
                fields.extend(rng.choose_multiple(oneof.fields(), 1));
            }
            fields
        };
        let entry = self.fields.entry(message.full_name().to_owned());
        entry.or_insert_with(choose).clone()
    }

    fn value(&mut self, kind: &Kind, keys: &mut Rng, depth: usize) -> Value {
        let Kind::Message(message) = kind else {
            return self.scalar(kind);
        };
        let choices = match message.full_name().strip_prefix("google.protobuf.") {
            None | Some("Empty") => return self.object(message, keys, depth + 1),
            Some("Duration") => json!(["0s", "2s", "0.25s", "7.5s", "-1.5s", { "nanos": 3 }]),
            Some("Any") => json!([
                { "@type": "type.googleapis.com/envoy.type.v3.Int64Range", "start": 1 },
                { "@type": "type.googleapis.com/envoy.type.v3.Int64Range", "end": 2 },
                { "@type": "type.googleapis.com/envoy.type.v3.Percent" },
            ]),
            Some("Struct" | "Value") => json!([{ "a": { "x": 1 } }, { "a": { "y": [2] } }, {}]),
            Some(_) => return self.scalar(&message.get_field(1).unwrap().kind()),
        };
        self.pick(choices.as_array().unwrap())
    }

    fn scalar(&mut self, kind: &Kind) -> Value {
        let choices = match kind {
            Kind::Bool => json!([false, true, "true"]),
            Kind::String => json!(["", "", "a", "longer", "é\n", "x".repeat(200), "[redacted]"]),
            Kind::Bytes => json!(["", "", "AA==", "YWJj", "-_8", "W3JlZGFjdGVkXQ=="]),
            Kind::Double | Kind::Float => json!([0, -0.0, 0.5, 100, "-1e3", "Infinity"]),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => json!([0, 1, -1, i64::MIN, "300"]),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => json!([0, 1, -1, i32::MAX]),
            Kind::Enum(choices) => {
                let names = choices.values().map(|value| json!(value.name()));
                names.chain([json!(0), json!(99)]).collect()
            }
            _ => json!([0, 0, 1, 300, u32::MAX, "0x10"]),
        };
        self.pick(choices.as_array().unwrap())
    }

    /// Sometimes clears the field, or gives it a value that is invalid for most types.
    fn rarely_replaced(&mut self, value: Value) -> Value {
        if self.rng.u8(..16) > 0 {
            return value;
        }
        let others = json!([null, null, {}, { "value": 1 }, [], "text", -1, 1.5, true]);
        self.pick(others.as_array().unwrap())
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        self.rng.choice(choices).unwrap().clone()
    }

    /// A message in which the patches with these keys find present values, other members of their oneofs, and unrelated fields.
    fn message<M: FieldsExt + Clone + 'static>(&mut self, keys: &Rng) -> M {
        let descriptor = Schema::default().find(&M::full_name()).unwrap();
        let mut message = M::default();
        for _ in 0..self.rng.u8(..4) {
            let mut keys = keys.clone();
            if self.rng.u8(..3) > 0 {
                keys = self.rng.fork();
            }
            let patch = self.object(&descriptor, &mut keys, 0);
            message = message.clone().with_fields(patch).unwrap_or(message);
        }
        message
    }
}

/// The messages and patches of one site. Most patches have the same keys.
fn generate_steps<M: FieldsExt + Clone + 'static>(seed: u32) -> Vec<(M, Value)> {
    let descriptor = Schema::default().find(&M::full_name()).unwrap();
    let mut generator = Generator {
        rng: Rng::with_seed(seed.into()),
        fields: HashMap::new(),
    };
    let usual_keys = generator.rng.fork();
    let mut steps = Vec::new();
    for _ in 0..PATCHES_PER_SITE {
        let mut keys = usual_keys.clone();
        if generator.rng.u8(..5) == 0 {
            keys = generator.rng.fork();
        }
        let message = generator.message(&keys);
        steps.push((message, generator.object(&descriptor, &mut keys, 0)));
    }
    steps
}

/// Applies the steps at one site, as JSON and as YAML, with and without the cache. Returns how often a compiled patch changed
/// its message.
fn compare_steps<M: FieldsExt + Clone + Debug + PartialEq + 'static>(steps: &[(M, Value)]) -> u32 {
    let texts: Vec<_> = steps.iter().map(|(_, patch)| patch.to_string()).collect();
    let as_json: Vec<_> = steps
        .iter()
        .map(|(_, patch)| Input::Fields(patch))
        .collect();
    let as_yaml: Vec<_> = texts.iter().map(|text| Input::Yaml(text)).collect();
    let mut compiled_changes = 0;
    for inputs in [as_json, as_yaml] {
        let mut cases = Vec::new();
        for ((message, patch), input) in steps.iter().zip(inputs) {
            let general = apply(message, input);
            assert!(!general.was_compiled);
            cases.push((message, patch, input, general.result));
        }

        let _cache = PatchCache::enable();
        // The second round repeats each text, and also tries the compiled patch on the steps before the first success.
        for (message, patch, input, expected) in cases.iter().chain(&cases) {
            let outcome = apply(*message, *input);
            assert_eq!(&outcome.result, expected, "{patch} on {message:?}");
            if let (Ok(result), Ok(expected)) = (&outcome.result, expected) {
                let bytes = result.encode_to_vec();
                assert_eq!(bytes, expected.encode_to_vec(), "{patch} on {message:?}");
                compiled_changes += u32::from(outcome.was_compiled && result != *message);
            }
        }
    }
    compiled_changes
}

fn compare<M: FieldsExt + Clone + Debug + PartialEq + 'static>() {
    let sites = portolan_cases::count(SITES_PER_TYPE);
    let compare_site = |seed| compare_steps(&generate_steps::<M>(seed));
    let compiled_changes: u32 = (0..sites).map(compare_site).sum();
    // Otherwise the test would mostly compare the general implementation with itself.
    assert!(compiled_changes > sites, "{}: {compiled_changes}", M::NAME);
}

#[test]
fn compiled_patches_of_clusters_equal_general_ones() {
    compare::<Cluster>();
    compare::<HealthCheck>();
}

#[test]
fn compiled_patches_of_routes_equal_general_ones() {
    compare::<Route>();
    compare::<VirtualHost>();
}

#[test]
fn compiled_patches_of_listeners_equal_general_ones() {
    compare::<Listener>();
    compare::<HttpConnectionManager>();
}

#[test]
fn compiled_patches_of_matchers_and_secrets_equal_general_ones() {
    compare::<HeaderMatcher>();
    compare::<ValueMatcher>();
    compare::<TlsCertificate>();
}

#[test]
fn two_members_of_a_oneof_are_an_error_after_a_patch_that_clears_one() {
    compare_steps(&[
        (Route::default(), json!({ "redirect": {}, "route": null })),
        (Route::default(), json!({ "redirect": {}, "route": {} })),
    ]);
}

#[test]
fn a_repeated_empty_map_adds_no_entry() {
    compare_steps(&[(Route::default(), json!({ "typed_per_filter_config": {} }))]);
}

#[test]
fn a_repeated_patch_of_a_duration_replaces_both_parts() {
    let present = Duration {
        seconds: 5,
        nanos: 5,
    };
    compare_steps(&[(present, json!({ "seconds": 1 }))]);
}

#[test]
fn a_compiled_patch_serves_other_values_and_ends_with_the_cache() {
    let is_compiled = |timeout: &str| {
        let patch = json!({ "route": { "timeout": timeout } });
        apply(&Route::default(), Input::Fields(&patch)).was_compiled
    };
    let cache = PatchCache::enable();
    assert_eq!(["1s", "1s", "2s"].map(is_compiled), [false, true, true]);
    drop(cache);
    assert!(!is_compiled("1s"));

    let _cache = PatchCache::enable();
    assert!(!is_compiled("1s"));
}

/// A user's generated type from an older API.
#[derive(Clone, PartialEq, Message)]
struct OldCluster {
    #[prost(string, tag = "1")]
    name: String,
}

impl Name for OldCluster {
    const NAME: &str = "Cluster";
    const PACKAGE: &str = "envoy.config.cluster.v3";
}

#[test]
fn a_field_that_the_rust_type_lacks_is_an_error_after_a_patch_with_zero() {
    let _cache = PatchCache::enable();
    let patch = |value: bool| {
        let patch = json!({ "name": "web", "ignore_health_on_host_removal": value });
        apply(&OldCluster::default(), Input::Fields(&patch)).result
    };
    assert_eq!(patch(false).unwrap().name, "web");
    assert!(patch(true).unwrap_err().contains("lacks a field"));
}
