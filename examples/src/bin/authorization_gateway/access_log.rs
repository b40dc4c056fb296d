//! The access log service: turns each entry into a line.

use portolan::tonic::{Request, Response, Status, Streaming, async_trait};
use portolan::types::envoy::data::accesslog::v3::HttpAccessLogEntry;
use portolan::types::envoy::service::accesslog::v3::access_log_service_server::AccessLogService;
use portolan::types::envoy::service::accesslog::v3::stream_access_logs_message::LogEntries;
use portolan::types::envoy::service::accesslog::v3::{
    StreamAccessLogsMessage, StreamAccessLogsResponse,
};
use tokio::sync::{mpsc, watch};

pub(crate) struct AccessLog {
    pub(crate) lines: mpsc::Sender<String>,
    /// Envoy never ends its stream, and an open stream blocks the shutdown.
    pub(crate) stopping: watch::Receiver<bool>,
}

impl AccessLog {
    /// A decoding error would otherwise lose a whole batch of entries unnoticed.
    fn report(&self, error: &Status) {
        let line = format!("access log stream failed: {:?}", error.message());
        let _ = self.lines.try_send(line);
    }
}

#[async_trait]
impl AccessLogService for AccessLog {
    async fn stream_access_logs(
        &self,
        request: Request<Streaming<StreamAccessLogsMessage>>,
    ) -> Result<Response<StreamAccessLogsResponse>, Status> {
        let mut messages = request.into_inner();
        let mut stopping = self.stopping.clone();
        loop {
            let message = tokio::select! {
                message = messages.message() => message.inspect_err(|error| self.report(error))?,
                _ = stopping.wait_for(|is_stopping| *is_stopping) => None,
            };
            let Some(message) = message else {
                return Ok(Response::new(StreamAccessLogsResponse::default()));
            };
            if let Some(LogEntries::HttpLogs(logs)) = message.log_entries {
                for entry in logs.log_entry {
                    // A full queue drops the line. Waiting would stall the connection, which
                    // also carries authorization calls.
                    let _ = self.lines.try_send(line(entry));
                }
            }
        }
    }
}

fn line(entry: HttpAccessLogEntry) -> String {
    let request = entry.request.unwrap_or_default();
    let status = entry.response.and_then(|response| response.response_code);
    // A query can contain tokens.
    let path = request.path.split('?').next().unwrap_or_default();
    // The client chooses the host and the path, so they are escaped and cut.
    let url = format!("{}{path}", request.authority);
    let url: String = url.chars().take(200).collect();
    format!("{} {url:?}", status.unwrap_or_default())
}

/// Prints lines on a dedicated thread, so that a slow reader of the output blocks no call.
pub(crate) fn stdout() -> mpsc::Sender<String> {
    let (sender, mut lines) = mpsc::channel(10_000);
    std::thread::spawn(move || {
        while let Some(line) = lines.blocking_recv() {
            println!("{line}");
        }
    });
    sender
}
