//! The closed list of a listener's fields that open no path: timeouts, buffer limits, tracing, statistics and access logs.
//!
//! Each function moves these fields out of a message. `plan` reports their changes as `settings`, and a change of the rest as
//! a gap. TLS, the client's address, and the handling of paths, hosts and headers do not belong here, because a guard can
//! depend on them.

#![expect(deprecated, reason = "Envoy still reads these fields")]

use portolan_types::envoy::config::core::v3::{Http2ProtocolOptions, HttpProtocolOptions};
use portolan_types::envoy::config::listener::v3::{FilterChain, Listener};
use portolan_types::envoy::extensions::filters::http::router::v3::Router;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::http_filter::ConfigType;
use portolan_types::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use prost::Message as _;

use super::unmodelled::{UnmodelledFields, name_fields};

pub(super) fn take_from_listener(tuning: &mut UnmodelledFields, listener: &mut Listener) {
    // If a connection continues after this timeout, the timeout decides about its filter chain.
    if !listener.continue_on_listener_filters_timeout {
        name_fields!(tuning, listener as Listener: listener_filters_timeout);
    }
    name_fields!(tuning, listener as Listener:
        tcp_keepalive, per_connection_buffer_limit_bytes, per_connection_buffer_high_watermark_timeout, tcp_backlog_size,
        stat_prefix, stats_matcher, access_log);
}

pub(super) fn copy_from_chain(tuning: &mut UnmodelledFields, chain: &FilterChain) {
    let mut copy = FilterChain {
        transport_socket_connect_timeout: chain.transport_socket_connect_timeout,
        ..FilterChain::default()
    };
    name_fields!(tuning, copy as FilterChain: transport_socket_connect_timeout);
}

pub(super) fn take_from_tcp_proxy(tuning: &mut UnmodelledFields, proxy: &mut TcpProxy) {
    name_fields!(tuning, proxy as TcpProxy:
        idle_timeout, downstream_idle_timeout, upstream_idle_timeout, max_downstream_connection_duration,
        max_downstream_connection_duration_jitter_percentage, stat_prefix, access_log, access_log_options,
        access_log_flush_interval, flush_access_log_on_connected);
}

pub(super) fn take_from_manager(
    tuning: &mut UnmodelledFields,
    manager: &mut HttpConnectionManager,
) {
    name_fields!(tuning, manager as HttpConnectionManager:
        stream_idle_timeout, stream_flush_timeout, request_timeout, request_headers_timeout, drain_timeout, drain_timeout_jitter,
        delayed_close_timeout, http1_safe_max_connection_duration, tracing, stat_prefix, access_log, access_log_options,
        access_log_flush_interval, flush_access_log_on_new_request);
    let mut options = HttpConnectionManager {
        common_http_protocol_options: take_from_common(&mut manager.common_http_protocol_options),
        http2_protocol_options: take_from_http2(&mut manager.http2_protocol_options),
        ..HttpConnectionManager::default()
    };
    name_fields!(tuning, options as HttpConnectionManager: common_http_protocol_options, http2_protocol_options);

    let last = manager.http_filters.last_mut();
    if let Some(ConfigType::TypedConfig(config)) = last.and_then(|last| last.config_type.as_mut())
        && let Ok(mut router) = config.unpack::<Router>()
        // Otherwise the generated message has dropped a newer field, which must stay in the comparison.
        && router.encoded_len() == config.value.len()
    {
        name_fields!(tuning, router as Router:
            dynamic_stats, suppress_grpc_request_failure_code_stats, start_child_span, upstream_log, upstream_log_options);
        config.value = router.encode_to_vec().into();
    }
}

fn take_from_common(options: &mut Option<HttpProtocolOptions>) -> Option<HttpProtocolOptions> {
    let rest = options.as_mut()?;
    let taken = HttpProtocolOptions {
        idle_timeout: rest.idle_timeout.take(),
        max_connection_duration: rest.max_connection_duration.take(),
        max_connection_duration_jitter: rest.max_connection_duration_jitter.take(),
        max_stream_duration: rest.max_stream_duration.take(),
        max_requests_per_connection: rest.max_requests_per_connection.take(),
        ..HttpProtocolOptions::default()
    };
    options.take_if(|rest| rest.encoded_len() == 0);
    Some(taken)
}

fn take_from_http2(options: &mut Option<Http2ProtocolOptions>) -> Option<Http2ProtocolOptions> {
    let rest = options.as_mut()?;
    let taken = Http2ProtocolOptions {
        connection_keepalive: rest.connection_keepalive.take(),
        hpack_table_size: rest.hpack_table_size.take(),
        initial_connection_window_size: rest.initial_connection_window_size.take(),
        initial_stream_window_size: rest.initial_stream_window_size.take(),
        max_concurrent_streams: rest.max_concurrent_streams.take(),
        max_outbound_control_frames: rest.max_outbound_control_frames.take(),
        max_outbound_frames: rest.max_outbound_frames.take(),
        ..Http2ProtocolOptions::default()
    };
    options.take_if(|rest| rest.encoded_len() == 0);
    Some(taken)
}
