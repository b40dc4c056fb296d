//! Packing and unpacking of `Any`.

use bytes::Bytes;
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::{Any, UnpackError};
use prost::Message;

fn cluster() -> Cluster {
    Cluster {
        name: "backend".to_owned(),
        ..Cluster::default()
    }
}

#[test]
fn a_packed_message_can_be_encoded_and_decoded() {
    let sent = Any::pack(&cluster());
    let received = Any::decode(sent.encode_to_vec().as_slice()).expect("what was encoded decodes");

    assert_eq!(received, sent);
    assert_eq!(
        received.unpack::<Cluster>().expect("a cluster was packed"),
        cluster()
    );
}

#[test]
fn the_encoding_equals_that_of_the_well_known_type() {
    let ours = Any::pack(&cluster());
    let theirs = prost_types::Any {
        type_url: ours.type_url.clone(),
        value: ours.value.to_vec(),
    };

    assert_eq!(ours.encode_to_vec(), theirs.encode_to_vec());
}

#[test]
fn decoding_shares_the_buffer() {
    let buffer = Bytes::from(Any::pack(&cluster()).encode_to_vec());
    let any = Any::decode(buffer.clone()).expect("what was encoded decodes");

    assert!(buffer.as_ptr_range().contains(&any.value.as_ptr()));
}

#[test]
fn another_type_is_an_error_with_both_names() {
    let error = Any::pack(&cluster())
        .unpack::<Listener>()
        .expect_err("a cluster is no listener");

    assert_eq!(
        error.to_string(),
        "expected envoy.config.listener.v3.Listener, found `type.googleapis.com/envoy.config.cluster.v3.Cluster`"
    );
}

#[test]
fn invalid_bytes_are_an_error_with_its_cause() {
    let any = Any {
        value: Bytes::from_static(b"\xff"),
        ..Any::pack(&cluster())
    };
    let error = any
        .unpack::<Cluster>()
        .expect_err("a lone continuation byte is no cluster");

    assert!(matches!(error, UnpackError::Decode { .. }));
    assert!(std::error::Error::source(&error).is_some());
}

#[test]
fn the_type_is_the_name_after_the_last_slash() {
    let any = |type_url: &str| Any {
        type_url: type_url.to_owned(),
        ..Any::default()
    };

    assert!(any("example.com/path/envoy.config.cluster.v3.Cluster").is::<Cluster>());
    assert!(any("/envoy.config.cluster.v3.Cluster").is::<Cluster>());
    assert!(!any("envoy.config.cluster.v3.Cluster").is::<Cluster>());
    assert!(!any("").is::<Cluster>());
}
