//! The node of a stream, and the detection of changes in later requests.

use std::collections::BTreeMap;

use bytes::Bytes;
use foldhash::fast::FixedState;
use portolan_core::internal::protobuf::{self, Value as Field};
use portolan_core::{Locality, MetadataValue, Node};
use prost::Message;
use prost_types::value::Kind;
use prost_types::{Struct, Value};
use std::hash::BuildHasher;

use super::request::MessageName;
use crate::RequestError;

/// The maximum length of a node id in bytes. The id of a SPIFFE workload has at most 2048 bytes.
const MAX_ID: usize = 2048;

/// The maximum number of metadata values and client features in a node. In memory each needs many times the two bytes that it
/// can have in a message.
const MAX_VALUES: usize = 10_000;

/// The decoded fields of `envoy.config.core.v3.Node`. The list of extensions, which is most of an Envoy's node, is only
/// in [`Node::raw`].
#[derive(Clone, PartialEq, Message)]
struct NodeMessage {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    cluster: String,
    #[prost(message, optional, tag = "3")]
    metadata: Option<Struct>,
    #[prost(message, optional, tag = "4")]
    locality: Option<LocalityMessage>,
    #[prost(string, tag = "6")]
    user_agent_name: String,
    #[prost(string, tag = "7")]
    user_agent_version: String,
    #[prost(message, optional, tag = "8")]
    user_agent_build_version: Option<BuildVersion>,
    #[prost(string, repeated, tag = "10")]
    client_features: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct LocalityMessage {
    #[prost(string, tag = "1")]
    region: String,
    #[prost(string, tag = "2")]
    zone: String,
    #[prost(string, tag = "3")]
    sub_zone: String,
}

#[derive(Clone, PartialEq, Message)]
struct BuildVersion {
    #[prost(message, optional, tag = "1")]
    version: Option<SemanticVersion>,
}

#[derive(Clone, PartialEq, Message)]
struct SemanticVersion {
    #[prost(uint32, tag = "1")]
    major: u32,
    #[prost(uint32, tag = "2")]
    minor: u32,
    #[prost(uint32, tag = "3")]
    patch: u32,
}

/// Decodes a node. The result also contains `raw` as [`Node::raw`]. A node with more than `max` bytes is an error.
pub(crate) fn parse_node(raw: Bytes, max: usize) -> Result<Node, RequestError> {
    if raw.len() > max {
        return Err(RequestError::NodeTooLarge {
            len: raw.len(),
            max,
        });
    }
    check_values(&raw)?;
    let message =
        NodeMessage::decode(raw.clone()).map_err(|error| MessageName("Node").malformed(error))?;
    if message.id.len() > MAX_ID {
        return Err(RequestError::NodeIdTooLong {
            len: message.id.len(),
            max: MAX_ID,
        });
    }
    Ok(node_of(message).with_raw(raw))
}

/// Counts the values of an encoded node before it is decoded.
fn check_values(raw: &[u8]) -> Result<(), RequestError> {
    let mut count = 0;
    let mut left = vec![(ValueHolder::Node, raw)];
    while let Some((part, message)) = left.pop() {
        for field in protobuf::fields(message) {
            let (number, Field::Bytes(value)) =
                field.map_err(|error| MessageName("Node").malformed(error))?
            else {
                continue;
            };
            let Some(inner) = part.field(number) else {
                continue;
            };
            // An entry counts instead of its value, because the decoder adds a missing value.
            let is_element = matches!(part, ValueHolder::Struct | ValueHolder::List);
            count += usize::from(is_element || inner == ValueHolder::Text);
            if count > MAX_VALUES {
                return Err(RequestError::TooManyNodeValues { max: MAX_VALUES });
            }
            if inner != ValueHolder::Text {
                left.push((inner, value));
            }
        }
    }
    Ok(())
}

/// The messages that contain the values of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ValueHolder {
    Node,
    Struct,
    StructEntry,
    List,
    Value,
    Text,
}

impl ValueHolder {
    /// The part that a field contains.
    fn field(self, number: u32) -> Option<Self> {
        match (self, number) {
            (Self::Node, 3) | (Self::Value, 5) => Some(Self::Struct),
            (Self::Node, 10) => Some(Self::Text),
            (Self::Struct, 1) => Some(Self::StructEntry),
            (Self::StructEntry, 2) | (Self::List, 1) => Some(Self::Value),
            (Self::Value, 6) => Some(Self::List),
            _ => None,
        }
    }
}

fn node_of(message: NodeMessage) -> Node {
    let locality = message.locality.unwrap_or_default();
    let built = message.user_agent_build_version.and_then(|b| b.version);
    let version = match built {
        Some(v) => format!("{}.{}.{}", v.major, v.minor, v.patch),
        None => message.user_agent_version,
    };
    let mut node = Node::new(message.id)
        .with_cluster(message.cluster)
        .with_user_agent(message.user_agent_name, version)
        .with_locality(Locality::new(
            locality.region,
            locality.zone,
            locality.sub_zone,
        ));
    for (key, value) in message.metadata.unwrap_or_default().fields {
        node = node.with_metadata(key, metadata(value));
    }
    for feature in message.client_features {
        node = node.with_client_feature(feature);
    }
    node
}

/// The recursion is limited, because the decoder accepts less than a hundred levels.
fn metadata(value: Value) -> MetadataValue {
    match value.kind {
        None | Some(Kind::NullValue(_)) => MetadataValue::Null,
        Some(Kind::NumberValue(number)) => MetadataValue::Number(number),
        Some(Kind::StringValue(text)) => MetadataValue::String(text),
        Some(Kind::BoolValue(value)) => MetadataValue::Bool(value),
        Some(Kind::StructValue(fields)) => {
            let fields = fields.fields.into_iter().map(|(key, v)| (key, metadata(v)));
            MetadataValue::Struct(fields.collect::<BTreeMap<_, _>>())
        }
        Some(Kind::ListValue(list)) => {
            MetadataValue::List(list.values.into_iter().map(metadata).collect())
        }
    }
}

/// Detects if a client sends a different node than before. Only stores a hash, because clients can repeat the node in
/// each request.
#[derive(Debug, Default)]
pub(crate) struct NodeWatch(Option<u64>);

impl NodeWatch {
    /// Whether `raw` differs from the previous node. Returns `false` for the first one.
    pub(crate) fn differs(&mut self, raw: &[u8]) -> bool {
        let hash = FixedState::default().hash_one(raw);
        self.0.replace(hash).is_some_and(|before| before != hash)
    }
}

#[cfg(test)]
mod tests {
    use portolan_types::envoy::config::core::v3 as core;
    use portolan_types::envoy::r#type::v3::SemanticVersion;

    use super::*;

    const MAX: usize = 1 << 20;

    fn text(value: &str) -> Value {
        Kind::StringValue(value.into()).into()
    }

    #[test]
    fn all_fields_of_a_node_are_read() {
        let labels = Struct {
            fields: [("app".to_owned(), text("web"))].into(),
        };
        let list = prost_types::ListValue {
            values: vec![Kind::NumberValue(1.5).into(), Kind::BoolValue(true).into()],
        };
        let message = core::Node {
            id: "n".into(),
            cluster: "c".into(),
            metadata: Some(Struct {
                fields: [
                    ("labels".to_owned(), Kind::StructValue(labels).into()),
                    ("list".to_owned(), Kind::ListValue(list).into()),
                    ("null".to_owned(), Kind::NullValue(0).into()),
                ]
                .into(),
            }),
            locality: Some(core::Locality {
                region: "r".into(),
                zone: "z".into(),
                sub_zone: "s".into(),
            }),
            user_agent_name: "envoy".into(),
            client_features: vec!["f".into()],
            extensions: vec![core::Extension {
                name: "x".into(),
                ..core::Extension::default()
            }],
            user_agent_version_type: Some(core::node::UserAgentVersionType::UserAgentBuildVersion(
                core::BuildVersion {
                    version: Some(SemanticVersion {
                        major_number: 1,
                        minor_number: 36,
                        patch: 2,
                    }),
                    metadata: None,
                },
            )),
            ..core::Node::default()
        };
        let raw = Bytes::from(message.encode_to_vec());
        let labels = BTreeMap::from([("app".to_owned(), MetadataValue::from("web"))]);
        let list = vec![MetadataValue::Number(1.5), MetadataValue::Bool(true)];
        let expected = Node::new("n")
            .with_cluster("c")
            .with_locality(Locality::new("r", "z", "s"))
            .with_user_agent("envoy", "1.36.2")
            .with_client_feature("f")
            .with_metadata("null", MetadataValue::Null)
            .with_raw(raw.clone());
        let node = parse_node(raw, MAX).unwrap();
        assert_eq!(node.metadata()["labels"], MetadataValue::Struct(labels));
        assert_eq!(node.metadata()["list"], MetadataValue::List(list));
        let expected = ["labels", "list"].iter().fold(expected, |expected, key| {
            expected.with_metadata(*key, node.metadata()[*key].clone())
        });
        assert_eq!(node, expected);
    }

    #[test]
    fn a_version_string_is_used_without_changes() {
        let version = core::node::UserAgentVersionType::UserAgentVersion("1.2-dev".into());
        let message = core::Node {
            user_agent_version_type: Some(version),
            ..core::Node::default()
        };
        let node = parse_node(message.encode_to_vec().into(), MAX).unwrap();
        assert_eq!(node.user_agent_version(), "1.2-dev");
    }

    #[test]
    fn an_invalid_node_is_an_error_with_a_reason() {
        let error = parse_node(Bytes::from_static(b"\x0a\x01\xff"), MAX).unwrap_err();
        assert!(error.to_string().contains("Node"), "{error}");
        let error = parse_node(Bytes::from_static(&[0; 11]), 10).unwrap_err();
        assert_eq!(error, RequestError::NodeTooLarge { len: 11, max: 10 });
    }

    #[test]
    fn a_node_with_a_long_id_or_many_values_is_an_error() {
        let parse = |node: core::Node| parse_node(node.encode_to_vec().into(), MAX).map(drop);
        let id = |len| core::Node {
            id: "i".repeat(len),
            ..core::Node::default()
        };
        assert_eq!(parse(id(MAX_ID)), Ok(()));
        let error = RequestError::NodeIdTooLong {
            len: MAX_ID + 1,
            max: MAX_ID,
        };
        assert_eq!(parse(id(MAX_ID + 1)), Err(error));

        let too_many = Err(RequestError::TooManyNodeValues { max: MAX_VALUES });
        // With the list itself.
        let list = |len| core::Node {
            metadata: Some(Struct {
                fields: [(
                    "k".to_owned(),
                    Kind::ListValue(prost_types::ListValue {
                        values: vec![Value { kind: None }; len],
                    })
                    .into(),
                )]
                .into(),
            }),
            ..core::Node::default()
        };
        assert_eq!(parse(list(MAX_VALUES - 1)), Ok(()));
        assert_eq!(parse(list(MAX_VALUES)), too_many);
        let features = |len| core::Node {
            client_features: vec![String::new(); len],
            ..core::Node::default()
        };
        assert_eq!(parse(features(MAX_VALUES)), Ok(()));
        assert_eq!(parse(features(MAX_VALUES + 1)), too_many);
    }

    #[test]
    fn metadata_keys_without_values_count_for_the_limit() {
        let parse = |len: usize| {
            // prost leaves out an empty value.
            let fields = (0..len).map(|key| (key.to_string(), Value { kind: None }));
            let node = core::Node {
                metadata: Some(Struct {
                    fields: fields.collect(),
                }),
                ..core::Node::default()
            };
            parse_node(node.encode_to_vec().into(), MAX).map(drop)
        };
        assert_eq!(parse(MAX_VALUES), Ok(()));
        let too_many = RequestError::TooManyNodeValues { max: MAX_VALUES };
        assert_eq!(parse(MAX_VALUES + 1), Err(too_many));
    }

    #[test]
    fn too_many_nested_levels_are_an_error() {
        let mut value = Value { kind: None };
        for _ in 0..200 {
            let values = vec![value];
            value = Kind::ListValue(prost_types::ListValue { values }).into();
        }
        let message = core::Node {
            metadata: Some(Struct {
                fields: [("deep".to_owned(), value)].into(),
            }),
            ..core::Node::default()
        };
        assert!(parse_node(message.encode_to_vec().into(), MAX).is_err());
    }

    #[test]
    fn each_change_of_the_node_is_detected_once() {
        let mut watch = NodeWatch::default();
        let differs: Vec<_> = [b"a", b"a", b"b", b"b", b"a"]
            .map(|raw| watch.differs(raw))
            .into();
        assert_eq!(differs, [false, false, true, false, true]);
    }
}
