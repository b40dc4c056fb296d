//! Reads requests. This happens before admission, so their memory and their time are limited.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use http::StatusCode;
use http_body_util::BodyExt;
use portolan_types::envoy::service::discovery::v3::DiscoveryRequest;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::rest::conversion::Conversion;
use crate::rest::problem::Problem;

/// The maximum size of a request in bytes. Envoy's node has about 100 kB, and each name is part of the request.
const MAX_REQUEST: usize = 4 << 20;

/// The maximum size of all incomplete requests together.
const MAX_UNREAD: usize = 32 * MAX_REQUEST;

/// By default, Envoy cancels a request after a second.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Clones share the memory.
#[derive(Clone, Debug)]
pub(crate) struct RequestReader {
    memory: Arc<Semaphore>,
    conversion: Conversion,
}

impl RequestReader {
    pub(crate) fn new() -> Self {
        Self {
            memory: Arc::new(Semaphore::new(MAX_UNREAD)),
            conversion: Conversion::of_requests(),
        }
    }

    pub(crate) async fn read(&self, body: Body) -> Result<DiscoveryRequest, Problem> {
        let (json, memory) = timeout(TIMEOUT, self.collect(body)).await.map_err(|_| {
            let text = format!("the request is incomplete after {TIMEOUT:?}");
            Problem::new(StatusCode::REQUEST_TIMEOUT, text)
        })??;
        let len = json.len();
        let parse = move || {
            let _memory = memory;
            portolan_files::from_json(&json).map_err(invalid)
        };
        self.conversion.run(len, parse).await
    }

    async fn collect(&self, mut body: Body) -> Result<(Vec<u8>, OwnedSemaphorePermit), Problem> {
        let reserve = |len: usize| {
            let text = "too many requests are incomplete";
            let permit = Arc::clone(&self.memory).try_acquire_many_owned(len as u32);
            permit.map_err(|_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, text))
        };
        let mut json = Vec::new();
        let mut memory = reserve(0)?;
        while let Some(frame) = body.frame().await {
            let data = frame.map_err(invalid)?.into_data().unwrap_or_default();
            if json.len() + data.len() > MAX_REQUEST {
                let text = format!("the request exceeds the length limit of {MAX_REQUEST} bytes");
                return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, text));
            }
            memory.merge(reserve(data.len())?);
            json.extend_from_slice(&data);
        }
        Ok((json, memory))
    }
}

fn invalid(error: impl std::fmt::Display) -> Problem {
    Problem::new(
        StatusCode::BAD_REQUEST,
        format!("invalid discovery request: {error}"),
    )
}
