//! Decodes `envoy.service.load_stats.v3.LoadStatsRequest`.

use bytes::Bytes;
use portolan_core::internal::protobuf::{self, Value};
use portolan_types::envoy::config::endpoint::v3::ClusterStats;
use prost::Message;

use super::request::MessageName;
use crate::RequestError;

/// An entry can have two bytes in the message, and some hundred in memory.
const MAX_ENTRIES: usize = 20_000;

/// Returns the encoded node. Nothing else is decoded before admission.
pub(crate) fn node(message: Bytes) -> Result<Option<Bytes>, RequestError> {
    for field in protobuf::fields(&message) {
        if let (1, Value::Bytes(node)) = field.map_err(malformed)? {
            return Ok(Some(message.slice_ref(node)));
        }
    }
    Ok(None)
}

pub(crate) fn clusters(message: Bytes) -> Result<Vec<ClusterStats>, RequestError> {
    count_entries(&message)?;
    Ok(WithoutNode::decode(message)
        .map_err(malformed)?
        .cluster_stats)
}

#[derive(Message)]
struct WithoutNode {
    #[prost(message, repeated, tag = "2")]
    cluster_stats: Vec<ClusterStats>,
}

#[derive(Clone, Copy)]
enum ReportMessage {
    Report,
    Cluster,
    Locality,
    Endpoint,
}

fn count_entries(report: &[u8]) -> Result<(), RequestError> {
    let mut entries = 0;
    let mut left = vec![(ReportMessage::Report, report)];
    while let Some((part, message)) = left.pop() {
        for field in protobuf::fields(message) {
            let (number, Value::Bytes(value)) = field.map_err(malformed)? else {
                continue;
            };
            match (part, number) {
                (ReportMessage::Report, 2) => left.push((ReportMessage::Cluster, value)),
                (ReportMessage::Cluster, 2) => left.push((ReportMessage::Locality, value)),
                (ReportMessage::Locality, 7) => left.push((ReportMessage::Endpoint, value)),
                // Metadata counts with the most values that fit into it.
                (ReportMessage::Endpoint, 6) => entries += value.len() / 2,
                // Categories of dropped requests, and metrics.
                (_, 5) => {}
                _ => continue,
            }
            entries += 1;
            if entries > MAX_ENTRIES {
                return Err(RequestError::TooManyLoadEntries { max: MAX_ENTRIES });
            }
        }
    }
    Ok(())
}

fn malformed(error: impl std::error::Error) -> RequestError {
    MessageName("LoadStatsRequest").malformed(error)
}
