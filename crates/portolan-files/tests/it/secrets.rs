//! Puts a key into each field that the schema marks as sensitive, and searches the output for it.

use portolan_files::Printer;
use portolan_types::Any;
use prost::Message as _;
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor,
    ReflectMessage as _, Value,
};

const KEY: &str = "PRIVATE-KEY";
const ENCODED_KEY: &str = "UFJJVkFURS1LRVk=";

/// How deep the messages in a sensitive field are filled.
const DEPTH: usize = 4;

fn pool() -> DescriptorPool {
    DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET).unwrap()
}

/// Names of fields that have a secret, whether the schema marks them or not.
const SECRET_NAMES: &[&str] = &[
    "access_token",
    "auth_password",
    "authorization_token",
    "google_refresh_token",
    "json_key",
    "private_key",
    "secret_access_key",
    "session_signing_key",
    "session_token",
];

/// Whether the field has a text, perhaps from a file.
fn is_text(field: &FieldDescriptor) -> bool {
    match field.kind() {
        Kind::Message(message) => message.name() == "DataSource",
        kind => matches!(kind, Kind::String | Kind::Bytes),
    }
}

fn sensitive_fields(pool: &DescriptorPool) -> Vec<FieldDescriptor> {
    let mark = pool
        .get_extension_by_name("udpa.annotations.sensitive")
        .unwrap();
    let messages: Vec<_> = pool.all_messages().collect();
    let fields = messages.iter().flat_map(MessageDescriptor::fields);
    fields
        .filter(|field| {
            let is_marked = field.options().get_extension(&mark).as_bool() == Some(true);
            is_marked || (SECRET_NAMES.contains(&field.name()) && is_text(field))
        })
        .collect()
}

/// The values of a field that have the key in one text or byte string each.
fn values_with_key(field: &FieldDescriptor, depth: usize) -> Vec<Value> {
    if field.is_map() {
        let entry = field.kind().as_message().unwrap().map_entry_value_field();
        let values = values_with_key(&entry, depth).into_iter();
        let map = |value| Value::Map([(MapKey::String("k".to_owned()), value)].into());
        return values.map(map).collect();
    }
    let single = match field.kind() {
        Kind::String => vec![Value::String(KEY.to_owned())],
        Kind::Bytes => vec![Value::Bytes(KEY.into())],
        Kind::Message(message) if depth > 0 => {
            let messages = messages_with_key(&message, depth - 1).into_iter();
            messages.map(Value::Message).collect()
        }
        _ => Vec::new(),
    };
    match field.cardinality() {
        Cardinality::Repeated => single.into_iter().map(|v| Value::List(vec![v])).collect(),
        _ => single,
    }
}

fn messages_with_key(message: &MessageDescriptor, depth: usize) -> Vec<DynamicMessage> {
    if message.full_name() == "google.protobuf.Any" {
        let text = message
            .parent_pool()
            .get_message_by_name("google.protobuf.StringValue");
        let texts = messages_with_key(&text.unwrap(), 1);
        let any = |text: &DynamicMessage| any(message, text);
        return texts.iter().map(any).collect();
    }
    let with = |(field, value): (FieldDescriptor, Value)| {
        let mut filled = DynamicMessage::new(message.clone());
        filled.set_field(&field, value);
        filled
    };
    let fields = message.fields().flat_map(|field| {
        let values = values_with_key(&field, depth).into_iter();
        values
            .map(move |value| (field.clone(), value))
            .collect::<Vec<_>>()
    });
    fields.map(with).collect()
}

fn any(any: &MessageDescriptor, message: &DynamicMessage) -> DynamicMessage {
    let type_url = format!("type.googleapis.com/{}", message.descriptor().full_name());
    let mut any = DynamicMessage::new(any.clone());
    any.set_field_by_name("type_url", Value::String(type_url));
    any.set_field_by_name("value", Value::Bytes(message.encode_to_vec().into()));
    any
}

#[track_caller]
fn check(place: &str, type_url: &str, body: &[u8]) {
    let json = Printer::new().json(type_url, body).to_string();
    assert!(
        !json.contains(KEY) && !json.contains(ENCODED_KEY),
        "{place}: {json}"
    );
    let redacted = Printer::new().redacted(type_url, body).encode_to_vec();
    let has_key = redacted
        .windows(KEY.len())
        .any(|part| part == KEY.as_bytes());
    assert!(!has_key, "{place}");
}

#[test]
fn no_sensitive_field_of_any_type_is_shown() {
    let pool = pool();
    let fields = sensitive_fields(&pool);
    assert!(fields.len() > 20, "{fields:?}");
    let socket = pool
        .get_message_by_name("envoy.config.core.v3.TransportSocket")
        .unwrap();
    let any_type = pool.get_message_by_name("google.protobuf.Any").unwrap();
    for field in fields {
        let values = values_with_key(&field, DEPTH);
        assert!(!values.is_empty(), "{field:?}");
        for value in values {
            let mut message = DynamicMessage::new(field.parent_message().clone());
            message.set_field(&field, value);
            let type_url = format!("type.googleapis.com/{}", message.descriptor().full_name());
            let body = message.encode_to_vec();
            check(field.full_name(), &type_url, &body);
            let text = message.to_text_format();
            let is_location = ["filename", "environment_variable", "watched_directory"]
                .iter()
                .any(|name| text.contains(name));
            let has_secret = Printer::new().has_secret(&type_url, &body);
            let is_api_client = text.starts_with("credentials:[{client:");
            assert!(has_secret || is_location || is_api_client, "{text}");

            let mut outer = DynamicMessage::new(socket.clone());
            let inner = any(&any_type, &message);
            outer.set_field_by_name("typed_config", Value::Message(inner));
            let type_url = format!("type.googleapis.com/{}", socket.full_name());
            check(field.full_name(), &type_url, &outer.encode_to_vec());
        }
    }
}

#[test]
fn a_typed_struct_is_redacted_like_its_type() {
    let text = format!(
        r#"{{"@type": "type.googleapis.com/xds.type.v3.TypedStruct",
             "type_url": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.TlsCertificate",
             "value": {{"certificateChain": {{"filename": "shown"}}, "privateKey": {{"inlineString": "{KEY}"}}}}}}"#
    );
    let message = pool().get_message_by_name("google.protobuf.Any").unwrap();
    let mut json = serde_json::Deserializer::from_str(&text);
    let any = DynamicMessage::deserialize(message, &mut json).unwrap();
    let any: Any = any.transcode_to().unwrap();
    check("TypedStruct", &any.type_url, &any.value);
    let shown = Printer::new().json(&any.type_url, &any.value);
    assert_eq!(shown["certificate_chain"]["filename"], "shown");
}

#[test]
fn unknown_messages_and_fields_are_not_shown() {
    check(
        "unknown type",
        "type.googleapis.com/acme.Unknown",
        KEY.as_bytes(),
    );
    let cluster = "type.googleapis.com/envoy.config.cluster.v3.Cluster";
    let mut body = vec![0xfa, 0xff, 0x0f, KEY.len() as u8];
    body.extend(KEY.as_bytes());
    check("unknown field", cluster, &body);
    check(
        "invalid message",
        cluster,
        format!("\x0a\x7f{KEY}").as_bytes(),
    );
}
