//! The listener that takes a connection.
//!
//! In a mesh, the kernel redirects connections to one listener, which restores their destination. The evaluator assumes such a
//! redirection in two cases: no listener has the port of the request, and one has `use_original_dst`; or the request connects
//! to a listener that restores destinations, and its URL has another port.
//!
//! A load balancer puts its own address and port into a PROXY header. The evaluator assumes that these are those of the URL.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use portolan_core::well_known::LISTENER;

use super::Evaluator;
use crate::HttpRequest;
use crate::request::default_port;

#[derive(Clone, Copy, Debug)]
pub(crate) enum ListenerChoice {
    One(Arrival),
    Missing,
    /// The choice depends on the address of a connection to this port.
    Ambiguous(u16),
}

/// A connection at its listener.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    /// The position of the listener.
    pub(crate) listener: usize,
    /// The destination as filter chains see it. The address can be unknown.
    pub(crate) address: Option<IpAddr>,
    pub(crate) port: u16,
    /// The position of the listener to which the connection is assumed to be redirected.
    pub(crate) redirected_to: Option<usize>,
}

impl Evaluator {
    pub(crate) fn listener_for(&self, request: &HttpRequest) -> ListenerChoice {
        let address = request.address();
        let url_port = request
            .url_port
            .unwrap_or_else(|| default_port(request.is_tls));
        match self.listener_at(address, request.port()) {
            ListenerChoice::One(arrival)
                if self.listeners[arrival.listener].restores_destination
                    && url_port != request.port() =>
            {
                self.redirect(arrival.listener, address, url_port)
            }
            ListenerChoice::One(arrival)
                if self.listeners[arrival.listener].matches_proxy_header() =>
            {
                ListenerChoice::One(Arrival {
                    address: request.url_address().or(address),
                    port: url_port,
                    ..arrival
                })
            }
            ListenerChoice::Missing => match self.listener_index.for_other_ports[..] {
                [] => ListenerChoice::Missing,
                [only] => self.redirect(only, address, request.port()),
                _ => ListenerChoice::Ambiguous(request.port()),
            },
            choice => choice,
        }
    }

    /// The values of `--connect-to` that decide an ambiguous choice, each with its listener. A sidecar has many, so the
    /// listeners that name the host of the request are first.
    pub(crate) fn candidates(&self, request: &HttpRequest, port: u16) -> Vec<String> {
        let mut sockets = Vec::new();
        for &(at, address) in self.listener_index.on_port(port) {
            sockets.push((at, SocketAddr::new(address, port)));
        }
        if sockets.is_empty() {
            for &at in &self.listener_index.for_other_ports {
                let addresses = self.listeners[at].addresses.iter();
                sockets.extend(addresses.map(|socket| (at, SocketAddr::from(*socket))));
            }
        }
        let mut found = Vec::new();
        for (at, socket) in sockets {
            let name = &self.listeners[at].place.name;
            let is_likely = self.listener_mentions(name, &request.host);
            found.push((!is_likely, format!("::{socket} for {name}")));
        }
        found.sort_by_key(|(is_unlikely, _)| *is_unlikely);
        found.into_iter().map(|(_, text)| text).collect()
    }

    fn listener_mentions(&self, name: &str, host: &str) -> bool {
        let listener = self.snapshot.lookup(&LISTENER, name).present();
        listener.is_some_and(|own| String::from_utf8_lossy(&own.body()).contains(host))
    }

    /// With `use_original_dst`, the listener keeps the connection only if no other one has its destination.
    fn redirect(&self, first: usize, address: Option<IpAddr>, port: u16) -> ListenerChoice {
        let mut arrival = Arrival {
            listener: first,
            address,
            port,
            redirected_to: None,
        };
        if self.listeners[first].hands_over {
            match self.listener_at(address, port) {
                ListenerChoice::One(handed_over) => arrival = handed_over,
                ambiguous @ ListenerChoice::Ambiguous(_) => return ambiguous,
                ListenerChoice::Missing => {}
            }
        }
        arrival.redirected_to = Some(first);
        ListenerChoice::One(arrival)
    }

    /// A listener with the exact address wins over one with a wildcard. Without an address, IPv4 wins.
    fn listener_at(&self, address: Option<IpAddr>, port: u16) -> ListenerChoice {
        let index = &self.listener_index;
        let one = |listener, address| {
            ListenerChoice::One(Arrival {
                listener,
                address,
                port,
                redirected_to: None,
            })
        };
        if let Some(address) = address {
            let wildcard = match address {
                IpAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
                IpAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
            };
            let exact = index.on_socket(address, port);
            let Some(at) = exact.or_else(|| index.on_socket(wildcard, port)) else {
                return ListenerChoice::Missing;
            };
            // The chains of a listener on `::ffff:192.0.2.7` see that address. Those of one on `::` see IPv4.
            if let IpAddr::V4(own) = address
                && !own.is_unspecified()
                && self.listeners[at]
                    .compat_addresses
                    .contains(&(address, port))
            {
                return one(at, Some(own.to_ipv6_mapped().into()));
            }
            return one(at, Some(address));
        }
        let mut sockets = index.on_port(port).to_vec();
        sockets.retain(|(at, _)| index.is_reachable(&self.listeners[*at]));
        let Some(&(first, first_ip)) = sockets.first() else {
            return ListenerChoice::Missing;
        };
        if sockets.iter().all(|(_, ip)| ip.is_unspecified()) {
            let ipv4 = sockets.iter().find(|(_, ip)| ip.is_ipv4());
            return one(ipv4.map_or(first, |(at, _)| *at), None);
        }
        // A listener without a socket stands for one of the many destinations that a sidecar can have on this port.
        let is_only_destination =
            self.listeners[first].is_bound && sockets.iter().all(|(at, _)| *at == first);
        match sockets.len() {
            _ if !is_only_destination => ListenerChoice::Ambiguous(port),
            1 => one(first, Some(first_ip)),
            _ => one(first, None),
        }
    }
}
