use std::collections::BTreeMap;

use portolan_types::Any;
use portolan_types::envoy::config::core::v3::substitution_format_string::Format as Layout;
use portolan_types::envoy::config::core::v3::{DataSource, SubstitutionFormatString, data_source};
use portolan_types::envoy::extensions::access_loggers::file::v3::FileAccessLog;
use portolan_types::envoy::extensions::access_loggers::file::v3::file_access_log::AccessLogFormat;
use portolan_types::prost_types::value::Kind;
use portolan_types::prost_types::{Struct, Value};

use super::config_source::grpc_service;
use super::format::Format;
use super::partial_messages::{CommonGrpcAccessLog, HttpGrpcAccessLog};

/// An access log in Envoy's default format. `path` may be `/dev/stdout`.
#[must_use]
pub fn file_access_log(path: impl Into<String>) -> FileAccessLog {
    FileAccessLog {
        path: path.into(),
        ..FileAccessLog::default()
    }
}

/// An HTTP access log that Envoy streams to a gRPC service. `cluster` is its cluster, which needs HTTP/2. The service receives
/// `log_name`, which must not be empty, in the first message of each stream.
///
/// Envoy sends its buffered entries every second, and drops entries while the service is unavailable. It never ends the stream, so
/// the service must end it at shutdown. A change to `cluster` resets the stream, so use an [`eds_cluster`](super::eds_cluster) if
/// its endpoints change.
///
/// The result is a packed `HttpGrpcAccessLogConfig`, so it requires no Cargo feature. Set its other fields with a
/// [patch](super#from-task-to-patch).
///
/// ```
/// use portolan_resources::build;
/// use portolan_resources::build::all_setters::*;
///
/// let manager = build::http_connection_manager("routes")
///     .with_access_log(&build::grpc_access_log("edge", "collector"));
/// # drop(manager);
/// ```
#[must_use]
#[doc(alias = "HttpGrpcAccessLogConfig")]
pub fn grpc_access_log(log_name: impl Into<String>, cluster: impl Into<String>) -> Any {
    Any::pack(&HttpGrpcAccessLog {
        common_config: Some(CommonGrpcAccessLog {
            log_name: log_name.into(),
            grpc_service: Some(grpc_service(cluster.into())),
        }),
    })
}

/// Setters for access logs in files. Each [`Format`] can have commands such as `%RESPONSE_CODE%`.
pub trait FileAccessLogExt: Sized {
    /// Writes entries in this format. It should end with a line break.
    #[must_use]
    #[doc(alias = "text_format_source", alias = "log_format")]
    fn with_text_format(self, format: impl Into<Format>) -> Self;

    /// Writes each entry as a JSON object with these keys and values. Each key is text, and each value is a format.
    #[must_use]
    fn with_json_format<K: Into<String>, V: Into<Format>>(
        self,
        fields: impl IntoIterator<Item = (K, V)>,
    ) -> Self;
}

impl FileAccessLogExt for FileAccessLog {
    fn with_text_format(self, format: impl Into<Format>) -> Self {
        let text = data_source::Specifier::InlineString(format.into().0);
        with_format(
            self,
            Layout::TextFormatSource(DataSource {
                specifier: Some(text),
                ..DataSource::default()
            }),
        )
    }

    fn with_json_format<K: Into<String>, V: Into<Format>>(
        self,
        fields: impl IntoIterator<Item = (K, V)>,
    ) -> Self {
        let text = |value: V| Value {
            kind: Some(Kind::StringValue(value.into().0)),
        };
        let fields: BTreeMap<_, _> = fields
            .into_iter()
            .map(|(key, value)| (key.into(), text(value)))
            .collect();
        with_format(self, Layout::JsonFormat(Struct { fields }))
    }
}

fn with_format(mut log: FileAccessLog, format: Layout) -> FileAccessLog {
    log.access_log_format = Some(AccessLogFormat::LogFormat(SubstitutionFormatString {
        format: Some(format),
        ..SubstitutionFormatString::default()
    }));
    log
}
