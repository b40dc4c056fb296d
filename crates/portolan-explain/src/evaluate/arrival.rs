//! The listener that takes a connection.
//!
//! In a mesh, the kernel redirects connections to one listener, which restores their destination. The evaluator assumes such a
//! redirection in two cases: no listener has the port of the request, and one has `use_original_dst`; or the request connects
//! to a listener that restores destinations, and its URL has another port.
//!
//! A load balancer puts its own address and port into a PROXY header. The evaluator assumes that these are those of the URL.

use std::net::{IpAddr, SocketAddr};

use portolan_core::well_known::LISTENER;

use super::Evaluator;
use crate::HttpRequest;
use crate::model::listener::ListenerModel;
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
            ListenerChoice::Missing => {
                let mut takers = (0..self.listeners.len())
                    .filter(|at| self.listeners[*at].hands_over && self.listeners[*at].is_bound);
                match (takers.next(), takers.next()) {
                    (Some(only), None) => self.redirect(only, address, request.port()),
                    (Some(_), Some(_)) => ListenerChoice::Ambiguous(request.port()),
                    (None, _) => ListenerChoice::Missing,
                }
            }
            choice => choice,
        }
    }

    /// The values of `--connect-to` that decide an ambiguous choice, each with its listener. A sidecar has many, so the
    /// listeners that name the host of the request are first.
    pub(crate) fn candidates(&self, request: &HttpRequest, port: u16) -> Vec<String> {
        let has_port =
            |listener: &ListenerModel| listener.addresses.iter().any(|own| own.1 == port);
        let is_port_taken = self.listeners.iter().any(has_port);
        let mut found = Vec::new();
        for listener in &self.listeners {
            let name = &listener.place.name;
            for &(address, own_port) in &listener.addresses {
                let is_candidate = if is_port_taken {
                    own_port == port
                } else {
                    listener.hands_over && listener.is_bound
                };
                if is_candidate {
                    let socket = SocketAddr::new(address, own_port);
                    let is_likely = self.listener_mentions(name, &request.host);
                    found.push((!is_likely, format!("::{socket} for {name}")));
                }
            }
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
        let hands_over = self.listeners.iter().any(|listener| listener.hands_over);
        let mut sockets = Vec::new();
        let mut compat_sockets = Vec::new();
        for (at, listener) in self.listeners.iter().enumerate() {
            if listener.is_bound || hands_over {
                let on_port = listener.addresses.iter().filter(|own| own.1 == port);
                sockets.extend(on_port.map(|(ip, _)| (at, *ip)));
                let on_port = listener.compat_addresses.iter().filter(|own| own.1 == port);
                compat_sockets.extend(on_port.map(|(ip, _)| (at, *ip)));
            }
        }
        if address.is_some() {
            sockets.extend(&compat_sockets);
        }
        let one = |listener, address| {
            ListenerChoice::One(Arrival {
                listener,
                address,
                port,
                redirected_to: None,
            })
        };
        let wildcard = |is_ipv4| {
            let mut all = sockets.iter();
            all.find(|(_, ip)| ip.is_unspecified() && ip.is_ipv4() == is_ipv4)
        };
        if let Some(address) = address {
            let exact = sockets.iter().find(|(_, ip)| *ip == address);
            return match exact.or_else(|| wildcard(address.is_ipv4())) {
                // The chains of a listener on `::ffff:192.0.2.7` see that address. Those of one on `::` see IPv4.
                Some(socket @ (at, IpAddr::V4(own)))
                    if !own.is_unspecified() && compat_sockets.contains(socket) =>
                {
                    one(*at, Some(own.to_ipv6_mapped().into()))
                }
                Some((at, _)) => one(*at, Some(address)),
                None => ListenerChoice::Missing,
            };
        }
        let Some(&(first, first_ip)) = sockets.first() else {
            return ListenerChoice::Missing;
        };
        if sockets.iter().all(|(_, ip)| ip.is_unspecified()) {
            return one(wildcard(true).map_or(first, |(at, _)| *at), None);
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
