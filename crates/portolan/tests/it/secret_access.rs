//! Which node hashes let a certificate grant secrets, and which resources are secrets.

#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::time::Duration;

use portolan::core::node_hash::{Constant, NodeMetadata, PeerIdentity, from_fn};
use portolan::core::well_known::SECRET;
use portolan::core::{NodeHash, Peer};
use portolan::prelude::*;
use portolan::{AdmitAll, ControlPlaneBuilder};
use portolan_harness::Delta;
use tokio::time::timeout;

fn translate((): &(), _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let site = portolan_harness::Identity::localhost();
    let (chain, key) = (site.chain().to_owned(), site.key().to_owned());
    out.add(&build::tls_certificate("site", chain, key))?;
    Ok(())
}

fn builder<H: NodeHash<Key = String>>(hash: H) -> ControlPlaneBuilder<(), H> {
    ControlPlane::builder(hash, translate)
}

/// The problem after a remote client with the identity `blog` has requested a secret. `None` if it has received the secret.
async fn refusal<H: NodeHash<Key = String>>(builder: ControlPlaneBuilder<(), H>) -> Option<String> {
    let blog = Peer::unknown().with_address(([192, 0, 2, 1], 4000).into());
    let blog = blog.with_identity("blog");
    let plane = builder
        .with_server(move |server| server.with_peer(move |_| blog.clone()))
        .start();
    plane.publish(()).await.unwrap();
    let opened = Delta::open_as(plane.xds().ads(), build::node("proxy", "shop"), &[]).await;
    let mut client = opened.unwrap();
    client.subscribe(&SECRET, &["site"]);
    loop {
        if let Ok(response) = timeout(Duration::from_millis(10), client.next()).await {
            assert!(response.unwrap().resources[0].resource.is_some());
            return None;
        }
        if let Some(problem) = plane.publisher().status().problems().pop() {
            return Some(problem.reason.to_string());
        }
    }
}

#[tokio::test]
async fn a_certificate_grants_secrets_if_the_node_hash_ignores_the_node() {
    let by_peer = from_fn(|_, peer| Ok(peer.identity().unwrap().to_uppercase()));
    assert_eq!(refusal(builder(by_peer)).await, None);
    assert_eq!(refusal(builder(PeerIdentity::default())).await, None);
    assert_eq!(refusal(builder(Constant::new(String::new()))).await, None);
}

#[cfg(feature = "steering")]
#[tokio::test]
async fn steering_does_not_count_as_a_choice_of_the_group() {
    let steering = portolan::steering::Steering::builder();
    let steered = builder(PeerIdentity::default()).with_steering(steering);
    assert_eq!(refusal(steered).await, None);
}

#[tokio::test]
async fn a_client_that_can_choose_its_group_needs_an_admission_check() {
    let by_omission = NodeMetadata::new("role").or(Constant::new("all".to_owned()));
    let by_copy = from_fn(|node, _| Ok(format!("{:?}", node.clone().without_raw())));
    for reason in [
        refusal(builder(NodeCluster::default())).await,
        refusal(builder(by_omission)).await,
        refusal(builder(by_copy)).await,
    ] {
        let reason = reason.unwrap();
        assert!(reason.contains("add `.with_admission(check)`"), "{reason}");
    }
    let admitting = builder(NodeCluster::default()).with_admission(AdmitAll);
    assert_eq!(refusal(admitting).await, None);
}

#[cfg(feature = "files")]
#[test]
fn inline_values_of_sensitive_fields_are_secrets_also_in_a_typed_struct() {
    use portolan::core::internal::is_confidential;
    use portolan::files::serde_json::Value;
    use portolan::files::{json, typed_config};
    use portolan::resources::TypedResource as _;

    const KEYS: &str = "filters.http.api_key_auth.v3.ApiKeyAuthPerRoute";
    const USERS: &str = "filters.http.basic_auth.v3.BasicAuthPerRoute";
    const AUTHZ: &str = "filters.http.ext_authz.v3.ExtAuthzPerRoute";
    const REDIS: &str = "filters.network.redis_proxy.v3.RedisProtocolOptions";
    const GENERIC: &str = "transport_sockets.tls.v3.GenericSecret";
    const MANAGER: &str = "filters.network.http_connection_manager.v3.HttpConnectionManager";
    let url = |name| format!("type.googleapis.com/envoy.extensions.{name}");
    let packed = |name, mut fields: Value| {
        fields["@type"] = json!(url(name));
        fields
    };
    let typed_struct = |name, fields| {
        let own = "type.googleapis.com/xds.type.v3.TypedStruct";
        json!({"@type": own, "type_url": url(name), "value": fields})
    };
    let in_manager = |filter| json!({"http_filters": [{"typed_config": filter}]});
    let inline = json!({"inline_string": "text"});
    let keys = json!({"credentials": [{"key": "k", "client": "c"}]});
    let google = json!({"google_grpc": {"call_credentials": [{"access_token": "t"}]}});
    for (name, fields, expected) in [
        (KEYS, keys.clone(), true),
        (KEYS, json!({"credentials": [{"client": "c"}]}), false),
        (KEYS, json!({"allowed_clients": ["c"]}), false),
        (USERS, json!({"users": {"inlineString": "text"}}), true),
        (USERS, json!({"users": {"filename": "/users"}}), false),
        (REDIS, json!({"authPassword": inline}), true),
        (REDIS, json!({"auth_username": inline}), false),
        (GENERIC, json!({"secrets": {"name": inline}}), true),
        (
            AUTHZ,
            json!({"check_settings": {"grpc_service": google}}),
            true,
        ),
        (
            AUTHZ,
            json!({"check_settings": {"context_extensions": {"a": "b"}}}),
            false,
        ),
        (MANAGER, in_manager(packed(KEYS, keys.clone())), true),
        (MANAGER, in_manager(typed_struct(KEYS, keys)), true),
        (MANAGER, in_manager(packed(KEYS, json!({}))), false),
    ] {
        for config in [packed(name, fields.clone()), typed_struct(name, fields)] {
            let filter = typed_config(&config.to_string()).unwrap();
            let route = build::prefix_route("/", "web").with_filter_config("f", &filter);
            let routes =
                build::route_configuration("r", [build::virtual_host("h", ["*"], [route])]);
            let resource = routes.to_resource().build().unwrap();
            assert_eq!(is_confidential(&resource), expected, "{config}");
        }
    }
}
