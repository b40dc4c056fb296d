use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use http::request::Parts;
use portolan_core::Node;
use portolan_core::internal::unpoisoned;
use portolan_engine::Variant;
use portolan_engine::internal::SotwRequest;
use portolan_types::envoy::service::load_stats::v3::LoadStatsResponse;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::{Code, Status};
use tracing::{Instrument, Span};

use super::{LoadReport, LoadService, LoadState};
use crate::grpc_status::Rejection;
use crate::limits::admission::decide;
use crate::limits::stream_count::Place;
use crate::log::node_and_peer;
use crate::peer::connection_of;
use crate::service::accept;
use crate::signal::Signal;
use crate::wire::{Bounds, Requests, load_report, parse_node};
use crate::{AdmissionRequest, CloseReason, Method, RequestInfo, StreamInfo};

/// The maximum size of a report in bytes. It suffices for some thousand clusters.
const MAX_REPORT: usize = 1 << 20;

/// A stream of a client. It ends when the server shuts down.
pub(super) struct LoadStream {
    number: u64,
    shared: Arc<LoadState>,
    info: StreamInfo,
    signal: Arc<Signal>,
    head: Parts,
    requests: Requests,
    /// Known after admission.
    node: Option<Arc<str>>,
    _place: Place,
}

impl LoadStream {
    pub(super) fn open(
        shared: Arc<LoadState>,
        request: http::Request<Body>,
    ) -> Result<Self, Rejection> {
        let server = &shared.server;
        let (head, body) = request.into_parts();
        let peer = accept(server, &head)?;
        let size = MAX_REPORT.min(server.config.max_request_size);
        let bounds = Bounds { size, names: 0 };
        let memory = Arc::clone(&server.request_memory);
        let place = server.take_place(&head.extensions)?;
        let info = StreamInfo::new(LoadService::NAME, Method::Stream, peer, Arc::default());
        let signal = Arc::default();
        server.open_streams.silent.add(&info, &signal);
        Ok(Self {
            _place: place,
            number: shared.streams.fetch_add(1, Ordering::Relaxed),
            requests: Requests::new(body, Variant::Sotw, bounds, memory, info.peer().address()),
            shared,
            info,
            signal,
            head,
            node: None,
        })
    }

    /// Returns the next response, or `None` at the end of the stream.
    pub(super) async fn next(&mut self) -> Result<Option<LoadStatsResponse>, Status> {
        let mut drain = self.shared.server.drain.watch(self.number);
        let signal = Arc::clone(&self.signal);
        let reason = tokio::select! {
            biased;
            () = drain.due() => return Ok(None),
            reason = signal.closed() => reason,
            result = self.read() => match result {
                Ok(response) => return Ok(Some(response)),
                Err(reason) => reason,
            },
        };
        if reason.is_denial() {
            self.span()
                .in_scope(|| self.shared.server.log.denied(&self.info, &reason));
        }
        match reason.status() {
            status if status.code() == Code::Ok => Ok(None),
            status => Err(status),
        }
    }

    fn span(&self) -> Span {
        let (node, peer) = node_and_peer(&self.info);
        tracing::info_span!("load_stream", peer, node)
    }

    /// Reads reports until a response is due, which is only after the first request.
    async fn read(&mut self) -> Result<LoadStatsResponse, CloseReason> {
        loop {
            let request = self.requests.next().await?.ok_or(CloseReason::HalfClosed)?;
            let Some(node) = self.node.clone() else {
                self.admit(request.message).await?;
                return Ok(LoadStatsResponse {
                    send_all_clusters: true,
                    load_reporting_interval: self.shared.interval.try_into().ok(),
                    ..LoadStatsResponse::default()
                });
            };
            let clusters = load_report::clusters(request.message)?;
            let report = Arc::new(LoadReport {
                node,
                clusters,
                received: Instant::now(),
            });
            self.shared
                .latest()
                .insert(self.number, Arc::clone(&report));
            // Without a receiver, only the latest reports are needed.
            let _ = self.shared.news.send(report);
        }
    }

    async fn admit(&mut self, first: Bytes) -> Result<(), CloseReason> {
        let server = Arc::clone(&self.shared.server);
        let len = first.len();
        let node = load_report::node(first)?.ok_or(CloseReason::NoNode)?;
        let node = parse_node(node, server.config.max_node_size)?;
        self.info.set_node(Arc::new(node.clone().without_raw()));
        server.open_streams.update(&self.info, &self.signal);
        let revocations = server.open_streams.revocations();
        self.check(&node, len).await?;
        if server.open_streams.revocations() != revocations {
            // The revocation may have missed this stream, because the check had not attached its values yet.
            self.check(&node, len).await?;
        }
        if let Some(connection) = connection_of(&self.head.extensions) {
            server.listeners.admitted(connection);
        }
        self.node = Some(node.id().into());
        Ok(())
    }

    /// Runs the admission check, if there is one. `len` is the size of the first request in bytes.
    async fn check(&mut self, node: &Node, len: usize) -> Result<(), CloseReason> {
        let server = &self.shared.server;
        let Some(admission) = &server.config.admission else {
            return Ok(());
        };
        let request = &SotwRequest::default().into();
        let attached = Mutex::default();
        let request = AdmissionRequest {
            service: LoadService::NAME,
            method: Method::Stream,
            peer: self.info.peer(),
            headers: &self.head.headers,
            extensions: &self.head.extensions,
            node,
            request: RequestInfo {
                type_url: "",
                request,
                len,
                subscribing_claims: 0,
            },
            attached: &attached,
            open_streams: &server.open_streams,
            stream_id: self.info.id(),
        };
        let span = self.span();
        decide(&**admission, request, &server.log)
            .instrument(span)
            .await?;
        if let Some(peer) = unpoisoned(attached.into_inner()) {
            self.info.set_peer(peer);
        }
        Ok(())
    }
}

impl Drop for LoadStream {
    fn drop(&mut self) {
        self.shared.latest().remove(&self.number);
        self.shared.server.open_streams.remove(&self.info);
    }
}
