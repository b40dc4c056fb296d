//! Follows a request through decoded messages. It shares no code with the module under test.

use portolan_core::well_known::{EXTENSION_CONFIG, LISTENER, ROUTE};
use portolan_core::{Resource, Snapshot, TypeUrl};
use portolan_types::envoy::config::core::v3::{address, socket_address};
use portolan_types::envoy::config::listener::v3::{
    FilterChain, FilterChainMatch, Listener, filter,
};
use portolan_types::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, http_connection_manager::RouteSpecifier,
};
use prost::Message as _;

use crate::pieces::STAND_IN;

#[derive(Clone, Copy, Debug)]
pub(super) struct Request {
    pub(super) ip: &'static str,
    /// The original destination, which filter chains match.
    pub(super) port: u32,
    pub(super) server_name: &'static str,
    pub(super) protocol: &'static str,
    pub(super) host: &'static str,
}

/// The pieces that a request meets. Resources are without their members.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Way {
    pub(super) listener: Option<Listener>,
    pub(super) chain: Option<FilterChain>,
    pub(super) filters: Vec<Option<bytes::Bytes>>,
    pub(super) routes: Option<RouteConfiguration>,
    pub(super) host: Option<VirtualHost>,
}

impl std::fmt::Display for Way {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let listener = self.listener.as_ref().map(|it| &it.listener_filters);
        let chain = self
            .chain
            .as_ref()
            .map(|it| (&it.name, it.encode_to_vec().escape_ascii().to_string()));
        let routes = self
            .routes
            .as_ref()
            .map(|it| (&it.name, &it.internal_only_headers));
        let host = self
            .host
            .as_ref()
            .map(|it| it.encode_to_vec().escape_ascii().to_string());
        write!(
            f,
            "{listener:?} {chain:?} {:?} {routes:?} {host:?}",
            self.filters
        )
    }
}

pub(super) struct Proxy<'a> {
    snapshot: &'a Snapshot,
    listeners: Vec<Listener>,
    /// Without them, the proxy shows what the configuration did before they were added.
    pub(super) has_placeholders: bool,
}

impl<'a> Proxy<'a> {
    pub(super) fn new(snapshot: &'a Snapshot) -> Self {
        let listeners = snapshot.set(&LISTENER).unwrap().iter();
        let listeners = listeners
            .map(|it| Listener::decode(it.body()).unwrap())
            .collect();
        Self {
            snapshot,
            listeners,
            has_placeholders: true,
        }
    }

    /// Panics if two pieces have the same claim to the request, or if a route configuration is missing.
    pub(super) fn follow(&self, request: Request) -> Way {
        let mut way = Way::default();
        let rank = |listener: &&Listener| {
            let address = listener.address.as_ref()?.address.as_ref();
            let Some(address::Address::SocketAddress(socket)) = address else {
                return None;
            };
            assert_eq!(
                socket.port_specifier,
                Some(socket_address::PortSpecifier::PortValue(443))
            );
            ["0.0.0.0", request.ip]
                .iter()
                .position(|ip| *ip == socket.address)
        };
        let Some(mut listener) = single(best(self.listeners.iter(), rank)).cloned() else {
            return way;
        };
        let (chains, default) = (
            std::mem::take(&mut listener.filter_chains),
            listener.default_filter_chain.take(),
        );
        assert!(
            !chains.is_empty() || default.is_some(),
            "a listener without a chain"
        );
        way.listener = Some(listener);
        let counts = |name: &str| self.has_placeholders || !name.starts_with(STAND_IN);
        let chains = chains.into_iter().filter(|it| counts(&it.name)).collect();
        way.chain = select_chain(chains, request).or(default);
        let filter = way.chain.as_ref().and_then(|chain| chain.filters.first());
        let Some(filter::ConfigType::TypedConfig(any)) =
            filter.and_then(|it| it.config_type.as_ref())
        else {
            return way;
        };
        let manager = HttpConnectionManager::decode(&any.value[..]).unwrap();
        let body = |url: &TypeUrl, name: &str| {
            self.snapshot
                .lookup(url, name)
                .present()
                .map(Resource::body)
        };
        let filters = manager.http_filters.iter();
        way.filters = filters
            .map(|it| body(&EXTENSION_CONFIG, &it.name))
            .collect();
        let Some(RouteSpecifier::Rds(rds)) = &manager.route_specifier else {
            unreachable!("all chains use RDS");
        };
        let routes = body(&ROUTE, &rds.route_config_name).expect("the route configuration exists");
        let mut routes = RouteConfiguration::decode(routes).unwrap();
        let hosts = std::mem::take(&mut routes.virtual_hosts)
            .into_iter()
            .filter(|it| counts(&it.name));
        way.host = single(best(hosts, |host| name_rank(&host.domains, request.host)));
        way.routes = Some(routes);
        way
    }
}

/// Envoy narrows the chains by one matcher after the other.
fn select_chain(chains: Vec<FilterChain>, request: Request) -> Option<FilterChain> {
    let matchers = |chain: &FilterChain| -> FilterChainMatch {
        chain.filter_chain_match.clone().unwrap_or_default()
    };
    let chains = best(chains.into_iter(), |chain| {
        match matchers(chain).destination_port {
            Some(port) => (port == request.port).then_some(1),
            None => Some(0),
        }
    });
    let chains = best(chains.into_iter(), |chain| {
        match matchers(chain).server_names {
            names if names.is_empty() => Some((0, 0)),
            names => name_rank(&names, request.server_name),
        }
    });
    single(best(chains.into_iter(), |chain| {
        match matchers(chain).application_protocols.first() {
            Some(protocol) => (protocol == request.protocol).then_some(1),
            None => Some(0),
        }
    }))
}

fn name_rank(patterns: &[String], name: &str) -> Option<(u8, usize)> {
    let rank = |pattern: &String| match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(""), _) => Some((0, 0)),
        (Some(end), _) => (name.len() > end.len() && name.ends_with(end)).then_some((2, end.len())),
        (_, Some(start)) => {
            (name.len() > start.len() && name.starts_with(start)).then_some((1, start.len()))
        }
        _ => (pattern == name).then_some((3, 0)),
    };
    patterns.iter().filter_map(rank).max()
}

fn best<T, R: Ord>(items: impl Iterator<Item = T>, rank: impl Fn(&T) -> Option<R>) -> Vec<T> {
    let items: Vec<_> = items.collect();
    let highest = items.iter().filter_map(&rank).max();
    items
        .into_iter()
        .filter(|item| highest.is_some() && rank(item) == highest)
        .collect()
}

fn single<T: std::fmt::Debug>(mut items: Vec<T>) -> Option<T> {
    assert!(items.len() <= 1, "a duplicate: {items:?}");
    items.pop()
}
