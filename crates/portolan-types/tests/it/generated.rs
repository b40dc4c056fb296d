//! The names, maps and descriptors of the generated code.

use std::collections::BTreeMap;

use portolan_types::envoy::config::core::v3::Metadata;
use portolan_types::envoy::service::discovery::v3::aggregated_discovery_service_server as ads;
use portolan_types::{envoy, google, xds};
use prost::{Message, Name};
use prost_types::Struct;

#[test]
fn type_urls_are_those_on_the_wire() {
    let urls = [
        envoy::config::listener::v3::Listener::type_url(),
        envoy::config::route::v3::RouteConfiguration::type_url(),
        envoy::config::cluster::v3::Cluster::type_url(),
        envoy::config::endpoint::v3::ClusterLoadAssignment::type_url(),
        envoy::extensions::transport_sockets::tls::v3::Secret::type_url(),
        envoy::service::runtime::v3::Runtime::type_url(),
        google::rpc::Status::type_url(),
        xds::core::v3::CollectionEntry::type_url(),
    ];
    let expected = [
        "envoy.config.listener.v3.Listener",
        "envoy.config.route.v3.RouteConfiguration",
        "envoy.config.cluster.v3.Cluster",
        "envoy.config.endpoint.v3.ClusterLoadAssignment",
        "envoy.extensions.transport_sockets.tls.v3.Secret",
        "envoy.service.runtime.v3.Runtime",
        "google.rpc.Status",
        "xds.core.v3.CollectionEntry",
    ];
    assert_eq!(
        urls,
        expected.map(|name| format!("type.googleapis.com/{name}"))
    );
}

#[test]
fn services_are_named_as_on_the_wire() {
    assert_eq!(
        ads::SERVICE_NAME,
        "envoy.service.discovery.v3.AggregatedDiscoveryService"
    );
}

#[test]
fn maps_encode_in_key_order_whatever_the_insertion_order() {
    let metadata = |keys: &[&str]| Metadata {
        filter_metadata: keys
            .iter()
            .map(|&key| (key.to_owned(), Struct::default()))
            .collect(),
        ..Metadata::default()
    };
    let keys: Vec<String> = (0..100).map(|n| format!("key-{n:02}")).collect();
    let ascending: Vec<&str> = keys.iter().map(String::as_str).collect();
    let descending: Vec<&str> = ascending.iter().rev().copied().collect();

    let encoded = metadata(&descending).encode_to_vec();
    assert_eq!(encoded, metadata(&ascending).encode_to_vec());
    let positions: Vec<_> = keys
        .iter()
        .map(|key| {
            encoded
                .windows(key.len())
                .position(|window| window == key.as_bytes())
        })
        .collect();
    assert!(positions.is_sorted() && positions[0].is_some());
}

#[test]
fn maps_of_messages_are_ordered() {
    let _: BTreeMap<String, Struct> = Metadata::default().filter_metadata;
}

#[cfg(feature = "descriptors")]
#[test]
fn descriptor_set_is_linked_and_without_comments() {
    let set = prost_types::FileDescriptorSet::decode(portolan_types::FILE_DESCRIPTOR_SET)
        .expect("the committed set decodes");
    let mut seen = std::collections::BTreeSet::new();
    for file in &set.file {
        assert!(
            file.dependency.iter().all(|import| seen.contains(import)),
            "{}",
            file.name()
        );
        assert!(file.source_code_info.is_none(), "{}", file.name());
        seen.insert(file.name().to_owned());
    }
    assert!(seen.contains("envoy/config/cluster/v3/cluster.proto"));
}
