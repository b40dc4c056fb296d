//! The limit of the memory for requests that have not arrived completely.

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use portolan_server::{XdsServer, XdsServerBuilder};
use prost::Message;

use crate::client::{Client, SOTW, bodies, clusters};
use crate::source::TestSource;

/// Enough for one request of [`begin_request`], but not for two.
const ONE_REQUEST: usize = 150_000;

/// Shorter than the time after which the server closes a slow stream.
const MOMENT: Duration = Duration::from_millis(100);

fn builder() -> XdsServerBuilder {
    let source = TestSource::with_clusters(&[("a", b"1")]);
    XdsServer::builder(Arc::new(source)).with_max_request_size(ONE_REQUEST)
}

/// Sends the beginning of a large request, and returns its rest.
async fn begin_request(xds: &XdsServer, node: &str) -> (Client, Bytes) {
    let mut request = clusters(node);
    request.resource_names = vec!["x".repeat(100); 1000];
    request.resource_names.push("a".to_owned());
    let mut framed = vec![0];
    framed.put_u32(request.encoded_len().try_into().unwrap());
    request.encode(&mut framed).unwrap();

    let mut rest = Bytes::from(framed);
    let mut client = Client::open(xds, SOTW).await;
    client.send_raw(rest.split_to(1000));
    client.pass(MOMENT).await;
    (client, rest)
}

#[tokio::test(start_paused = true)]
async fn by_default_a_request_does_not_wait_for_an_incomplete_one() {
    let xds = builder().build();
    let (_slow, _) = begin_request(&xds, "slow").await;
    let (mut fast, rest) = begin_request(&xds, "fast").await;
    fast.send_raw(rest);
    let response = tokio::time::timeout(MOMENT, fast.response()).await;
    assert_eq!(bodies(&response.unwrap()), [b"1"]);
}

#[tokio::test(start_paused = true)]
async fn a_request_above_max_unread_waits_until_an_incomplete_one_has_arrived() {
    // Even the limit 0 leaves room for one request of the largest size.
    for max_unread in [ONE_REQUEST, 0] {
        let xds = builder().with_max_unread(max_unread).build();
        let (mut slow, rest_of_slow) = begin_request(&xds, "slow").await;
        let (mut fast, rest_of_fast) = begin_request(&xds, "fast").await;
        fast.send_raw(rest_of_fast);
        fast.pass(MOMENT).await;

        slow.send_raw(rest_of_slow);
        assert_eq!(bodies(&slow.response().await), [b"1"]);
        assert_eq!(bodies(&fast.response().await), [b"1"]);
    }
}
