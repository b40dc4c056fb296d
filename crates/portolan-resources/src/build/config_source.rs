use std::time::Duration;

use portolan_types::envoy::config::core::v3::api_config_source::ApiType;
use portolan_types::envoy::config::core::v3::config_source::ConfigSourceSpecifier;
use portolan_types::envoy::config::core::v3::grpc_service::{EnvoyGrpc, TargetSpecifier};
use portolan_types::envoy::config::core::v3::{
    AggregatedConfigSource, ApiConfigSource, ApiVersion, ConfigSource, GrpcService,
    PathConfigSource,
};

use super::duration::duration;
use super::grpc_authority;

/// A `ConfigSource` for ADS: the client subscribes on its aggregated stream.
#[must_use]
pub fn ads() -> ConfigSource {
    of(ConfigSourceSpecifier::Ads(AggregatedConfigSource {}))
}

/// A `ConfigSource` for a separate SotW stream. `cluster` is the client's cluster for the management server.
#[must_use]
pub fn sotw_service(cluster: impl Into<String>) -> ConfigSource {
    let service = service(cluster.into(), ApiType::Grpc);
    of(ConfigSourceSpecifier::ApiConfigSource(service))
}

/// A `ConfigSource` for a separate delta stream. `cluster` is the client's cluster for the management server.
#[must_use]
pub fn delta_service(cluster: impl Into<String>) -> ConfigSource {
    let service = service(cluster.into(), ApiType::DeltaGrpc);
    of(ConfigSourceSpecifier::ApiConfigSource(service))
}

/// A `ConfigSource` for Envoys that request their resources as JSON after each `delay`. `cluster` is the client's cluster for
/// the management server.
///
/// Use it only if the network does not pass gRPC. The server needs the routes of `portolan::rest`.
#[must_use]
pub fn rest_service(cluster: impl Into<String>, delay: Duration) -> ConfigSource {
    of(ConfigSourceSpecifier::ApiConfigSource(ApiConfigSource {
        api_type: ApiType::Rest as i32,
        transport_api_version: ApiVersion::V3 as i32,
        cluster_names: vec![cluster.into()],
        refresh_delay: Some(duration(delay)),
        ..ApiConfigSource::default()
    }))
}

/// A `ConfigSource` for a file on the client, which contains a discovery response.
///
/// Envoy reads the file again after another file has been moved to its path. `path` must end with `.yaml`, `.json` or
/// `.pb`, according to the content.
#[must_use]
pub fn file_source(path: impl Into<String>) -> ConfigSource {
    of(ConfigSourceSpecifier::PathConfigSource(PathConfigSource {
        path: path.into(),
        ..PathConfigSource::default()
    }))
}

pub(super) fn service(cluster_name: String, api_type: ApiType) -> ApiConfigSource {
    ApiConfigSource {
        api_type: api_type as i32,
        transport_api_version: ApiVersion::V3 as i32,
        grpc_services: vec![grpc_service(cluster_name)],
        set_node_on_first_message_only: true,
        ..ApiConfigSource::default()
    }
}

/// A gRPC service behind a cluster of the client.
pub(super) fn grpc_service(cluster_name: String) -> GrpcService {
    let target = EnvoyGrpc {
        authority: grpc_authority::for_cluster(&cluster_name),
        cluster_name,
        ..EnvoyGrpc::default()
    };
    GrpcService {
        target_specifier: Some(TargetSpecifier::EnvoyGrpc(target)),
        ..GrpcService::default()
    }
}

pub(super) fn of(specifier: ConfigSourceSpecifier) -> ConfigSource {
    ConfigSource {
        resource_api_version: ApiVersion::V3 as i32,
        config_source_specifier: Some(specifier),
        ..ConfigSource::default()
    }
}
