use std::collections::HashMap;

use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, RUNTIME};
use portolan_types::Any;
use portolan_types::envoy::config::core::v3::{Metadata, TypedExtensionConfig};
use portolan_types::prost_types::field_descriptor_proto::Type;
use portolan_types::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet, MessageOptions,
    Struct, Value,
};
use proptest::prelude::*;
use prost::{Message, Name as _};

use super::*;
use crate::TypedResource;

const STRUCT: &str = "type.googleapis.com/google.protobuf.Struct";
const POLICY: TypeUrl = TypeUrl::from_static("type.googleapis.com/Policy");

/// A type of the user, in a file without a package, as `prost-build` generates it.
#[derive(Clone, PartialEq, Message)]
struct Policy {
    #[prost(map = "string, message", tag = "1")]
    children: HashMap<String, Self>,
    #[prost(map = "sint64, string", tag = "2")]
    numbered: HashMap<i64, String>,
    #[prost(map = "fixed32, string", tag = "3")]
    fixed: HashMap<u32, String>,
    #[prost(message, optional, tag = "4")]
    extension: Option<Any>,
    #[prost(string, repeated, tag = "5")]
    list: Vec<String>,
}

/// The descriptors of [`Policy`], with this type for its `extension`. They leave out the fields without messages.
fn descriptors(extension: &str) -> Vec<u8> {
    let field = |number, type_name: &str| FieldDescriptorProto {
        number: Some(number),
        r#type: Some(Type::Message.into()),
        type_name: Some(type_name.to_owned()),
        ..FieldDescriptorProto::default()
    };
    let entry = |name: &str, field| DescriptorProto {
        name: Some(name.to_owned()),
        field,
        options: Some(MessageOptions {
            map_entry: Some(true),
            ..MessageOptions::default()
        }),
        ..DescriptorProto::default()
    };
    let policy = DescriptorProto {
        name: Some("Policy".to_owned()),
        field: vec![
            field(1, ".Policy.Child"),
            field(2, ".Policy.Text"),
            field(3, ".Policy.Text"),
            field(4, extension),
        ],
        nested_type: vec![
            entry("Child", vec![field(2, ".Policy")]),
            entry("Text", vec![]),
        ],
        ..DescriptorProto::default()
    };
    let file = FileDescriptorProto {
        message_type: vec![policy],
        ..FileDescriptorProto::default()
    };
    FileDescriptorSet { file: vec![file] }.encode_to_vec()
}

static SORTER: LazyLock<MapSorter> = LazyLock::new(|| {
    let set = descriptors(".google.protobuf.Any");
    MapSorter::new().with_descriptors(&set).unwrap()
});

fn sorted(type_url: TypeUrl, body: &[u8]) -> Result<Vec<u8>, MapSortError> {
    let resource = SORTER.resource(type_url, "a", body)?.build().unwrap();
    Ok(resource.body().to_vec())
}

/// A length-delimited field.
fn field(number: u8, content: impl AsRef<[u8]>) -> Vec<u8> {
    let (mut field, content) = (vec![(number << 3) | 2], content.as_ref());
    prost::encode_length_delimiter(content.len(), &mut field).unwrap();
    [&field[..], content].concat()
}

fn entry(map: u8, key: &str, value: &[u8]) -> Vec<u8> {
    field(map, [field(1, key), field(2, value)].concat())
}

/// The fields of a `Struct` with these keys.
fn entries(keys: &[&str]) -> Vec<u8> {
    let value = Value::from(true).encode_to_vec();
    keys.iter().flat_map(|key| entry(1, key, &value)).collect()
}

fn policies() -> impl Strategy<Value = Policy> {
    use prop::collection::{hash_map, vec};
    let leaf = (
        hash_map(-200..200_i64, "[ab]?", 0..5),
        hash_map(0..600_u32, "[ab]?", 0..5),
        vec("[abc]", 0..3),
    );
    let leaf = leaf.prop_map(|(numbered, fixed, list)| Policy {
        numbered,
        fixed,
        list,
        ..Policy::default()
    });
    leaf.prop_recursive(3, 20, 4, |inner| {
        let parts = (hash_map("[ab]{0,2}", inner.clone(), 0..4), inner);
        parts.prop_map(|(children, rest)| Policy { children, ..rest })
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn equal_messages_get_equal_bytes_and_keep_their_content(policy in policies()) {
        let first = sorted(POLICY, &policy.encode_to_vec()).unwrap();
        // Decoding fills new maps, which have another order.
        let copy = Policy::decode(&*first).unwrap();
        prop_assert_eq!(&copy, &policy);
        prop_assert_eq!(sorted(POLICY, &copy.encode_to_vec()).unwrap(), first);
    }

    /// A decoder merges concatenated messages, so their maps are split and can repeat a key.
    #[test]
    fn concatenated_messages_keep_their_content(a in policies(), b in policies()) {
        let both = [a.encode_to_vec(), b.encode_to_vec()].concat();
        let after = sorted(POLICY, &both).unwrap();
        prop_assert_eq!(Policy::decode(&*after).unwrap(), Policy::decode(&*both).unwrap());
    }

    #[test]
    fn damaged_messages_fail_or_keep_their_content(
        policy in policies(),
        at in any::<prop::sample::Index>(),
        byte in any::<u8>(),
    ) {
        let mut bytes = sorted(POLICY, &policy.encode_to_vec()).unwrap();
        bytes.extend(field(5, "end"));
        *at.get_mut(&mut bytes) = byte;
        if let (Ok(after), Ok(before)) = (sorted(POLICY, &bytes), Policy::decode(&*bytes)) {
            prop_assert_eq!(Policy::decode(&*after).unwrap(), before);
        }
    }
}

#[test]
fn a_struct_in_nested_anys_gets_the_version_that_portolan_types_gives() {
    let keys = ["b", "ab", "c", "a"];
    let fields = keys.map(|key| (key.to_owned(), Value::from(true)));
    let inner = Struct {
        fields: fields.into(),
    };
    let inner = Any {
        type_url: STRUCT.to_owned(),
        value: inner.encode_to_vec().into(),
    };
    let metadata = Metadata {
        typed_filter_metadata: (keys.map(|key| (key.to_owned(), inner.clone()))).into(),
        ..Metadata::default()
    };
    let ours = TypedExtensionConfig {
        name: "a".to_owned(),
        typed_config: Some(Any::pack(&metadata)),
    };

    let any = |url: String, content: Vec<u8>| [field(1, url), field(2, content)].concat();
    let inner = any(STRUCT.to_owned(), entries(&keys));
    let metadata = keys.iter().flat_map(|key| entry(2, key, &inner)).collect();
    let foreign = [field(1, "a"), field(2, any(Metadata::type_url(), metadata))].concat();
    assert_ne!(foreign, ours.encode_to_vec());
    let foreign = MapSorter::new().resource(EXTENSION_CONFIG, "a", foreign);
    assert_eq!(
        foreign.unwrap().build().unwrap().version(),
        ours.to_resource().build().unwrap().version()
    );
}

#[test]
fn an_any_is_sorted_if_its_type_comes_after_its_content() {
    let policy = |keys| {
        let any = [field(2, entries(keys)), field(1, STRUCT)];
        field(4, any.concat())
    };
    assert_eq!(
        sorted(POLICY, &policy(&["b", "a"])),
        Ok(policy(&["a", "b"]))
    );
}

#[test]
fn an_added_type_is_sorted_inside_a_type_of_envoy() {
    let config = |keys: [&str; 2]| {
        let children = keys.map(|key| entry(1, key, b"")).concat();
        field(2, [field(1, POLICY.as_str()), field(2, children)].concat())
    };
    let unsorted = config(["b", "a"]);
    assert_eq!(sorted(EXTENSION_CONFIG, &unsorted), Ok(config(["a", "b"])));
    // Other sorters do not have the added type.
    let resource = MapSorter::new().resource(EXTENSION_CONFIG, "a", &*unsorted);
    assert_eq!(resource.unwrap().build().unwrap().body(), unsorted);
}

#[test]
fn unknown_fields_remain_between_sorted_entries() {
    // A group, a field with a map, and the number of the map with another wire type.
    let unknown = [&[0x7b, 0x7c][..], &field(9, entries(&["z", "y"])), &[8, 1]].concat();
    let layer = |a, b| field(2, [entries(&[a]), unknown.clone(), entries(&[b])].concat());
    assert_eq!(sorted(RUNTIME, &layer("long", "a")), Ok(layer("a", "long")));
}

#[test]
fn the_last_entry_of_a_key_remains_the_last() {
    let value = |text| field(2, field(5, text));
    let explicit = field(1, [field(1, ""), value("first")].concat());
    let key_behind = field(1, [value("second"), field(1, "")].concat());
    let implicit = field(1, value("third"));
    let all = [explicit, key_behind, implicit].concat();
    assert_eq!(sorted(POLICY, &all), Ok(all));
}

#[test]
fn numeric_keys_are_sorted_by_their_encoding() {
    let [none, one, many, more] = [&[][..], &[8, 1], &[8, 0x80, 2], &[8, 0x81, 1]];
    let map = |keys: [&[u8]; 4]| keys.map(|key| field(2, key)).concat();
    let after = sorted(POLICY, &map([more, one, many, none]));
    assert_eq!(after, Ok(map([none, one, many, more])));
}

#[test]
fn a_malformed_message_fails_with_its_place() {
    let body = [field(1, "a"), field(2, [8, 1, 0x0a, 5, 0])].concat();
    assert_eq!(
        sorted(RUNTIME, &body).unwrap_err().to_string(),
        "the resource \"a\" has a field that is longer than the message at byte 4 of the google.protobuf.Struct that starts at byte 5"
    );
    assert!(sorted(CLUSTER, b"{\"name\": \"a\"}").is_err());
}

#[test]
fn more_than_100_nested_messages_fail() {
    // Each round adds an `Any` and a `Policy`.
    let nested = |rounds| {
        (0..rounds).fold(field(4, ""), |inner, _| {
            field(4, [field(1, POLICY.as_str()), field(2, inner)].concat())
        })
    };
    assert_eq!(sorted(POLICY, &nested(49)), Ok(nested(49)));
    for rounds in [50, 2_000] {
        let error = sorted(POLICY, &nested(rounds)).unwrap_err().to_string();
        assert!(error.contains("more than 100 nested messages"), "{error}");
    }
}

#[test]
fn a_resource_without_a_descriptor_fails() {
    let error = MapSorter::new().resource(POLICY, "a", []).unwrap_err();
    assert_eq!(error, MapSortError::UnknownType { type_url: POLICY });
}

#[test]
fn invalid_and_incomplete_descriptor_sets_fail() {
    for (set, reason) in [
        (b"syntax = \"proto3\";".to_vec(), "failed to decode"),
        (Vec::new(), "no files"),
        (descriptors(".other.Import"), "\"other.Import\""),
    ] {
        let error = MapSorter::new().with_descriptors(&set).unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}
