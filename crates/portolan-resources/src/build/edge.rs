//! The settings of Envoy's guide "Configuring Envoy as an edge proxy", for each message that has `with_edge_settings`.

use std::time::Duration;

use portolan_types::Any;
use portolan_types::envoy::config::core::v3::Http2ProtocolOptions;
use portolan_types::envoy::config::core::v3::http_protocol_options::HeadersWithUnderscoresAction;
use portolan_types::envoy::config::listener::v3::Listener;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;

use super::client_address;
use super::duration::duration;
use super::network_filters::filter_configs;

const KIB: u32 = 1024;
pub(super) const BUFFER_LIMIT: u32 = 32 * KIB;
const STREAM_TIMEOUT: Duration = Duration::from_mins(5);

pub(super) fn for_listener(mut listener: Listener) -> Listener {
    listener
        .per_connection_buffer_limit_bytes
        .get_or_insert(BUFFER_LIMIT);
    for config in filter_configs(&mut listener) {
        if let Ok(mut manager) = config.unpack::<HttpConnectionManager>() {
            // The edge settings choose 0 hops, so a later `with_proxy_protocol` would take the present rules for the user's choice.
            client_address::use_client_address(&mut manager);
            *config = Any::pack(&for_manager(manager));
        }
    }
    listener
}

pub(super) fn for_manager(mut manager: HttpConnectionManager) -> HttpConnectionManager {
    if !client_address::is_chosen(&manager) {
        manager.use_remote_address = Some(true);
    }
    manager
        .request_timeout
        .get_or_insert_with(|| duration(STREAM_TIMEOUT));
    manager
        .stream_idle_timeout
        .get_or_insert_with(|| duration(STREAM_TIMEOUT));
    let http = manager.common_http_protocol_options.get_or_insert_default();
    http.idle_timeout
        .get_or_insert_with(|| duration(Duration::from_hours(1)));
    if http.headers_with_underscores_action() == HeadersWithUnderscoresAction::Allow {
        http.set_headers_with_underscores_action(HeadersWithUnderscoresAction::RejectRequest);
    }
    let http2 = manager.http2_protocol_options.get_or_insert_default();
    http2.max_concurrent_streams.get_or_insert(100);
    limit_windows(http2);
    manager
}

pub(super) fn limit_windows(http2: &mut Http2ProtocolOptions) {
    http2.initial_stream_window_size.get_or_insert(64 * KIB);
    http2
        .initial_connection_window_size
        .get_or_insert(1024 * KIB);
}

#[cfg(test)]
mod tests {
    use portolan_types::envoy::config::cluster::v3::Cluster;

    use super::*;
    use crate::build::all_setters::*;
    use crate::build::cluster::http2_options;
    use crate::build::{eds_cluster, http_connection_manager, http_filter_chain, listener};

    #[test]
    fn a_listener_passes_the_settings_on_and_keeps_those_of_the_user() {
        let mut manager = http_connection_manager("routes").with_trusted_hops(2);
        manager.request_timeout = Some(duration(Duration::ZERO));
        let edge = manager.clone().with_edge_settings();
        assert_eq!(edge.xff_num_trusted_hops, 2);
        assert_eq!(edge.request_timeout, manager.request_timeout);
        assert_ne!(edge, manager);
        let listener = listener(
            "l",
            ([0, 0, 0, 0], 80).into(),
            [http_filter_chain(&manager)],
        );
        let chains = listener.with_edge_settings().filter_chains;
        assert_eq!(chains, [http_filter_chain(&edge)]);
    }

    #[test]
    fn a_cluster_keeps_its_protocol() {
        let window = |cluster: Cluster| {
            let options = http2_options(&cluster.with_edge_settings());
            options.map(|http2| http2.initial_stream_window_size)
        };
        assert_eq!(window(eds_cluster("web")), None);
        assert_eq!(window(eds_cluster("web").with_http2()), Some(Some(65_536)));
    }
}
