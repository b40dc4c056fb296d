use portolan_types::Any;
use portolan_types::envoy::config::trace::v3::OpenTelemetryConfig;
use portolan_types::envoy::config::trace::v3::tracing::Http;
use portolan_types::envoy::config::trace::v3::tracing::http::ConfigType;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::r#type::v3::Percent;

use crate::build::config_source::grpc_service;
use crate::build::error::{InvalidSetting, check_percent};
use crate::build::sealed::Sealed;

/// The setter for the traces of a connection manager.
pub trait TracingExt: Sealed {
    /// Traces `percent` of the requests, and exports the spans with OTLP over gRPC, with `service` as their `service.name`.
    ///
    /// `collector` is a cluster, which needs [`with_http2`](crate::build::ClusterExt::with_http2). A request with a `traceparent`
    /// keeps the decision in that header. gRPC clients ignore it.
    ///
    /// # Errors
    /// `percent` is not from 0 to 100.
    #[doc(alias = "tracing", alias = "random_sampling")]
    fn with_open_telemetry(
        self,
        collector: impl Into<String>,
        service: impl Into<String>,
        percent: f64,
    ) -> Result<Self, InvalidSetting>;
}

impl TracingExt for HttpConnectionManager {
    fn with_open_telemetry(
        mut self,
        collector: impl Into<String>,
        service: impl Into<String>,
        percent: f64,
    ) -> Result<Self, InvalidSetting> {
        check_percent("with_open_telemetry", percent)?;
        let exporter = OpenTelemetryConfig {
            grpc_service: Some(grpc_service(collector.into())),
            service_name: service.into(),
            ..OpenTelemetryConfig::default()
        };
        let tracing = self.tracing.get_or_insert_default();
        tracing.random_sampling = Some(Percent { value: percent });
        tracing.provider = Some(Http {
            name: "envoy.tracers.opentelemetry".to_owned(),
            config_type: Some(ConfigType::TypedConfig(Any::pack(&exporter))),
        });
        Ok(self)
    }
}
