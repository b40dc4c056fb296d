//! One test for each kind of reference. The messages are written as text and encoded with the schema, so they do not
//! depend on the table.

mod cluster;
mod filters;
mod health;
mod inputs;
mod limits;
mod listener;
mod moves;
mod moving_hosts;
mod pieces;
mod proxies;
mod route;
mod secrets;
mod subsets;
mod transitions;

use std::sync::LazyLock;

use bytes::Bytes;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, LISTENER, LOCALITY_ENDPOINT, ROUTE, SCOPED_ROUTE, SECRET,
    VIRTUAL_HOST,
};
use portolan_core::{Facts, ReadyWhen, Reference, References as _, Strength, TypeUrl};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage};

use super::EnvoyReferences;
use crate::references::schema::ENDPOINT_LIST;

/// Short names for frequent parts of messages.
const SHORT: &[(&str, &str)] = &[
    ("@ADS", "{ ads {} }"),
    ("@SELF", "{ self {} }"),
    ("@API", "{ api_config_source { api_type: GRPC } }"),
    ("@FILE", "{ path_config_source { path: \"/etc/it\" } }"),
    (
        "@GRPC",
        "grpc_service { envoy_grpc { cluster_name: \"c\" } }",
    ),
    ("@HTTP", "{ http_uri { uri: \"http://c\" cluster: \"c\" } }"),
    (
        "@HCM",
        "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
    ),
    (
        "@network",
        "type.googleapis.com/envoy.extensions.filters.network",
    ),
    ("@http", "type.googleapis.com/envoy.extensions.filters.http"),
    (
        "@tls",
        "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3",
    ),
    (
        "@socket",
        "type.googleapis.com/envoy.extensions.transport_sockets",
    ),
    (
        "@log",
        "type.googleapis.com/envoy.extensions.access_loggers",
    ),
    ("@trace", "type.googleapis.com/envoy.config.trace.v3"),
];

/// The body of a resource of this type.
fn body(type_url: &TypeUrl, text: &str) -> Bytes {
    static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
        let pool = DescriptorPool::decode(portolan_types::FILE_DESCRIPTOR_SET);
        pool.expect("the committed set decodes")
    });
    let described = POOL.get_message_by_name(type_url.message_name());
    let text = SHORT.iter().fold(text.to_owned(), |text, (short, long)| {
        text.replace(short, long)
    });
    let message = DynamicMessage::parse_text_format(described.expect("it is in the schema"), &text);
    message
        .unwrap_or_else(|error| panic!("{error}: {text}"))
        .encode_to_vec()
        .into()
}

fn facts(type_url: &TypeUrl, text: &str) -> Facts {
    EnvoyReferences.facts(type_url, &body(type_url, text))
}

/// Returns the references without their `ConfigSource`.
fn without_sources(facts: &Facts) -> Vec<Reference> {
    let references = facts.references().iter();
    let copy = |r: &Reference| {
        Reference::new(r.target(), r.name(), r.path().to_owned())
            .with_strength(r.strength())
            .with_own_stream(r.is_on_own_stream())
    };
    references.map(copy).collect()
}

fn hard(target: TypeUrl, name: &str, path: &str) -> Reference {
    Reference::new(target, name, path.to_owned())
}

fn soft(target: TypeUrl, name: &str, path: &str) -> Reference {
    hard(target, name, path).with_strength(Strength::Soft)
}

fn elsewhere(target: TypeUrl, name: &str, path: &str) -> Reference {
    hard(target, name, path).with_own_stream(true)
}

/// Declares a test that a message has exactly these references with these paths.
macro_rules! edges {
    ($($test:ident: $type_url:ident $text:literal => [$($strength:ident $target:ident $name:literal $path:literal),* $(,)?];)*) => {$(
        #[test]
        fn $test() {
            let expected: Vec<portolan_core::Reference> =
                vec![$(super::$strength(super::$target, $name, $path)),*];
            assert_eq!(super::without_sources(&super::facts(&super::$type_url, $text)), expected);
        }
    )*};
}
use edges;
