//! The questions and answers of a verdict, as JSON over HTTP.
//!
//! An answer names nodes and can quote the errors of other tenants, so the questions have their own port, which tenants must not reach.

use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::State;
use axum::http::{Request, StatusCode};
use axum::routing::post;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use portolan::prelude::*;
use portolan::tracked::{Answer, Fleet, Question, Tables, Verdict};
use tokio::time::timeout;

use crate::translate::HOST;

/// The longest wait for the verdict on a host.
pub(crate) const DEADLINE: Duration = Duration::from_secs(10);

/// The longest wait for one answer. A lost pod does not refuse connections, and a new connection may reach its successor.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

const MAX_ANSWER_BYTES: usize = 16 * 1024 * 1024;

pub(crate) struct Replicas {
    /// Of all replicas, including this one.
    addresses: Vec<SocketAddr>,
    fleet: Fleet,
    client: Client<HttpConnector, Body>,
}

impl Replicas {
    pub(crate) fn new(addresses: Vec<SocketAddr>, fleet: Fleet) -> Self {
        Self {
            addresses,
            fleet,
            client: Client::builder(TokioExecutor::new()).build_http(),
        }
    }

    /// The verdict of all proxies on the host with this key.
    pub(crate) async fn verdict(&self, key: &str) -> Verdict {
        let ask = |address: &SocketAddr, question| self.ask(*address, question);
        self.fleet
            .verdict(key, &self.addresses, DEADLINE, ask)
            .await
    }

    async fn ask(&self, address: SocketAddr, question: Question) -> Option<Answer> {
        let answer = timeout(ANSWER_TIMEOUT, self.post(address, question));
        answer.await.ok()?
    }

    async fn post(&self, address: SocketAddr, question: Question) -> Option<Answer> {
        let body = Body::from(serde_json::to_vec(&question).ok()?);
        let request = Request::post(format!("http://{address}/questions")).body(body);
        let response = self.client.request(request.ok()?).await.ok()?;
        let body = to_bytes(Body::new(response.into_body()), MAX_ANSWER_BYTES).await;
        serde_json::from_slice(&body.ok()?).ok()
    }
}

pub(crate) fn routes(publisher: Publisher<Tables, String>) -> Router {
    Router::new()
        .route("/questions", post(answer))
        .with_state(publisher)
}

async fn answer(
    State(publisher): State<Publisher<Tables, String>>,
    body: String,
) -> Result<String, StatusCode> {
    let question = serde_json::from_str(&body).or(Err(StatusCode::BAD_REQUEST))?;
    let answer = publisher.answer(HOST, &question).await;
    serde_json::to_string(&answer).or(Err(StatusCode::INTERNAL_SERVER_ERROR))
}
