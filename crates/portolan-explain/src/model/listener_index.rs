//! The listeners of a configuration by socket and by name.

use std::collections::HashMap;
use std::net::IpAddr;

use super::listener::ListenerModel;

/// The values are positions of listeners, and each list has their order.
#[derive(Debug, Default)]
pub(crate) struct ListenerIndex {
    by_name: HashMap<String, usize>,
    /// Also has the listeners that no connection reaches.
    by_port: HashMap<u16, Vec<(usize, IpAddr)>>,
    /// The first reachable listener of each socket.
    by_socket: HashMap<(IpAddr, u16), usize>,
    has_handover: bool,
    /// The bound listeners with `use_original_dst`. They take the connections to ports without a listener.
    pub(crate) for_other_ports: Vec<usize>,
    /// The listeners without a TCP port, such as those of gRPC clients.
    pub(crate) without_port: Vec<usize>,
}

impl ListenerIndex {
    pub(crate) fn new(listeners: &[ListenerModel]) -> Self {
        let mut index = Self {
            has_handover: listeners.iter().any(|listener| listener.hands_over),
            ..Self::default()
        };
        let mut sockets = Vec::new();
        let mut compat_sockets = Vec::new();
        for (at, listener) in listeners.iter().enumerate() {
            index.by_name.insert(listener.place.name.clone(), at);
            for &(address, port) in &listener.addresses {
                index.by_port.entry(port).or_default().push((at, address));
            }
            if listener.hands_over && listener.is_bound {
                index.for_other_ports.push(at);
            }
            if listener.addresses.is_empty() {
                index.without_port.push(at);
            }
            if index.is_reachable(listener) {
                sockets.extend(listener.addresses.iter().map(|socket| (*socket, at)));
                compat_sockets.extend(listener.compat_addresses.iter().map(|socket| (*socket, at)));
            }
        }
        // An IPv4 socket wins over an IPv6 socket with `ipv4_compat`.
        for (socket, at) in sockets.into_iter().chain(compat_sockets) {
            index.by_socket.entry(socket).or_insert(at);
        }
        index
    }

    /// A listener that binds no socket gets its connections from one with `use_original_dst`.
    pub(crate) fn is_reachable(&self, listener: &ListenerModel) -> bool {
        listener.is_bound || self.has_handover
    }

    pub(crate) fn named(&self, name: &str) -> Option<usize> {
        self.by_name.get(name).copied()
    }

    pub(crate) fn on_port(&self, port: u16) -> &[(usize, IpAddr)] {
        self.by_port.get(&port).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn on_socket(&self, address: IpAddr, port: u16) -> Option<usize> {
        self.by_socket.get(&(address, port)).copied()
    }
}
