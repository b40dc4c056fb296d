//! The server calls the user's functions in the released order. Programs store data in one of them, and read it in a later one.

use std::sync::{Arc, Mutex};
use std::task::Waker;

use portolan_core::{Announced, Node, Peer, Source, StreamError, View};
use portolan_server::{
    Admission, AdmissionRequest, Callbacks, ClientFeatures, CloseReason, RequestInfo, ResponseInfo,
    StreamInfo, XdsServer,
};
use prost::Message;

use crate::client::{Client, DELTA, SOTW, clusters, delta_clusters};
use crate::source::TestSource;

const FETCH: &str = "/envoy.service.cluster.v3.ClusterDiscoveryService/FetchClusters";

/// All functions of a user. Each notes its call.
#[derive(Clone, Debug)]
struct Program {
    calls: Arc<Mutex<Vec<&'static str>>>,
    source: TestSource,
}

impl Program {
    fn note(&self, call: &'static str) {
        self.calls.lock().unwrap().push(call);
    }
}

impl Admission for Program {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        self.note("admission");
        if request.node().id() == "stranger" {
            return Err(StreamError::denied("an unknown node"));
        }
        Ok(())
    }
}

impl Source for Program {
    /// A cache calls its node hash here.
    fn open(
        &self,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> Result<Box<dyn View>, StreamError> {
        self.note("node hash");
        self.source.open(node, peer, waker)
    }

    fn announce(&self, budget: usize) -> Announced {
        self.source.announce(budget)
    }

    fn register_announcer(&self, waker: Waker) {
        self.source.register_announcer(waker);
    }
}

impl Callbacks for Program {
    fn stream_opened(&self, _: &StreamInfo) {
        self.note("opened");
    }

    fn stream_admitted(&self, _: &StreamInfo) {
        self.note("admitted");
    }

    fn request(&self, _: &StreamInfo, _: &RequestInfo<'_>) {
        self.note("request");
    }

    fn response(&self, _: &StreamInfo, _: &ResponseInfo<'_>) {
        self.note("response");
    }

    fn stream_closed(&self, _: &StreamInfo, _: &CloseReason) {
        self.note("closed");
    }
}

/// The calls for a stream with one request.
async fn calls(path: &str, request: &impl Message) -> String {
    let program = Program {
        calls: Arc::default(),
        source: TestSource::with_clusters(&[("a", b"1")]),
    };
    let for_features = program.clone();
    let for_transitions = program.clone();
    let xds = XdsServer::builder(Arc::new(program.clone()))
        .with_admission(program.clone())
        .with_callbacks(program.clone())
        .with_client_features(move |node| {
            for_features.note("features");
            ClientFeatures::of(node)
        })
        .with_transitions_for(move |_, _| {
            for_transitions.note("transitions");
            None
        })
        .build();
    let mut client = Client::open(&xds, path).await;
    client.send(request);
    client.half_close();
    client.ended().await;
    // The paused clock advances only when the task of the stream is idle.
    tokio::time::sleep(std::time::Duration::from_mins(1)).await;
    program.calls.lock().unwrap().join(", ")
}

#[tokio::test(start_paused = true)]
async fn a_stream_calls_the_users_functions_in_the_released_order() {
    let released =
        "opened, admission, node hash, admitted, transitions, features, request, response, closed";
    assert_eq!(calls(SOTW, &clusters("n")).await, released);
    assert_eq!(calls(DELTA, &delta_clusters("n")).await, released);
}

#[tokio::test(start_paused = true)]
async fn a_fetch_calls_the_users_functions_in_the_released_order() {
    let released = "opened, admission, node hash, admitted, request, features, response, closed";
    assert_eq!(calls(FETCH, &clusters("n")).await, released);
}

#[tokio::test(start_paused = true)]
async fn a_denied_node_reaches_no_function_after_the_admission_check() {
    assert_eq!(
        calls(SOTW, &clusters("stranger")).await,
        "opened, admission, closed"
    );
}
