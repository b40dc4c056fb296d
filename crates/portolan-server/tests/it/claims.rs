//! Claimed names that count as subscriptions meet the admission check and the limits of subscribed ones.

use std::sync::Arc;

use portolan_core::StreamError;
use portolan_server::{Admission, AdmissionRequest, ClientFeatures, XdsServer, XdsServerBuilder};
use portolan_types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
use tonic::Code;

use crate::client::{Client, DELTA, delta_clusters};
use crate::source::TestSource;

/// Only the claims of the node `junction` are subscriptions.
fn server() -> XdsServerBuilder {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    XdsServer::builder(Arc::new(source)).with_client_features(|node| {
        ClientFeatures::of(node).with_claims_as_subscriptions(node.id() == "junction")
    })
}

fn claiming(node: &str, count: usize) -> DeltaDiscoveryRequest {
    let claims = (0..count).map(|number| (number.to_string(), String::new()));
    DeltaDiscoveryRequest {
        initial_resource_versions: claims.collect(),
        ..delta_clusters(node)
    }
}

#[derive(Debug)]
struct TwoNames;

impl Admission for TwoNames {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        let first = request.request();
        let is_junction = request.node().id() == "junction";
        if first.names() > 2 || (is_junction && first.claims() > 2) {
            return Err(StreamError::denied("too many names"));
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn the_admission_check_gets_the_claims_apart_from_the_names() {
    let xds = server().with_admission(TwoNames).build();
    let mut denied = Client::open(&xds, DELTA).await;
    denied.send(&claiming("junction", 3));
    assert_eq!(denied.ended().await.code, Code::PermissionDenied);
    let mut admitted = Client::open(&xds, DELTA).await;
    admitted.send(&claiming("other", 3));
    let response: DeltaDiscoveryResponse = admitted.message().await;
    assert_eq!(response.resources.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_million_claims_end_the_stream() {
    let xds = server().build();
    let mut client = Client::open(&xds, DELTA).await;
    client.send(&claiming("junction", 1_000_000));
    assert_eq!(client.ended().await.code, Code::ResourceExhausted);
}
