//! Reads the addresses of listeners and endpoints.

use std::net::IpAddr;

use super::schema::LOCALITIES;
use super::wire::{self, Malformed};

/// An address of a listener.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Socket {
    /// The port or the path. Only sockets with equal keys can collide.
    pub(super) key: String,
    /// The encoded `Address`.
    encoded: Vec<u8>,
    /// The IP address and the protocol of a socket with a port.
    ip: Option<(Option<IpAddr>, u64)>,
}

/// The system chooses a free port for port 0.
const ANY_PORT: &str = ":0";

impl Socket {
    /// An address of which only the key is known. It collides with all others of this key.
    pub(super) fn opaque(key: String) -> Self {
        Self {
            key,
            encoded: Vec::new(),
            ip: None,
        }
    }

    /// Whether a connection can reach either socket, depending on which ones exist.
    pub(super) fn collides(&self, other: &Self) -> bool {
        let (Some((a, protocol)), Some((b, other_protocol))) = (self.ip, other.ip) else {
            return self.key == other.key;
        };
        let is_shared = a == b || [a, b].iter().flatten().any(IpAddr::is_unspecified);
        self.encoded == other.encoded
            || (self.key == other.key
                && self.key != ANY_PORT
                && protocol == other_protocol
                && is_shared)
    }
}

/// The sockets in `address` and `additional_addresses`.
pub(super) fn of_listener(listener: &[u8]) -> Result<Vec<Socket>, Malformed> {
    let socket = |address: &[u8]| {
        let (host, port) = read(address)?;
        let protocol = wire::get_varint(wire::get_bytes(address, 1)?.unwrap_or_default(), 1)?;
        Ok(Socket {
            key: port.map_or_else(|| host.to_owned(), |port| format!(":{port}")),
            encoded: address.to_vec(),
            ip: port.map(|_| (host.parse().ok(), protocol.unwrap_or(0))),
        })
    };
    let addresses = [wire::at(listener, &[2])?, wire::at(listener, &[33, 1])?];
    addresses.into_iter().flatten().map(socket).collect()
}

/// Whether an encoded listener has an address. Unlike `References::addresses`, this includes one with port 0.
#[must_use]
pub fn has_socket(listener: &[u8]) -> bool {
    of_listener(listener).is_ok_and(|sockets| !sockets.is_empty())
}

/// The ports and pipes, without port 0.
pub(super) fn keys(sockets: &[Socket]) -> Vec<String> {
    let keys = sockets.iter().map(|socket| socket.key.clone());
    keys.filter(|key| key != ANY_PORT).collect()
}

/// The addresses in `endpoints.lb_endpoints.endpoint.address`.
pub(super) fn of_endpoints(assignment: &[u8]) -> Result<Vec<String>, Malformed> {
    let text = |address| {
        let (host, port) = read(address)?;
        Ok(format!("{host}:{}", port.unwrap_or(0)))
    };
    let addresses = wire::at(assignment, &[LOCALITIES, 2, 1, 1])?;
    addresses.into_iter().map(text).collect()
}

/// The host and port of a `socket_address`, or else the name of a `pipe` or an `envoy_internal_address`.
fn read(address: &[u8]) -> Result<(&str, Option<u64>), Malformed> {
    let text = |message, number| wire::text(wire::get_bytes(message, number)?.unwrap_or_default());
    let Some(socket) = wire::get_bytes(address, 1)? else {
        let other = wire::get_bytes(address, 2)?.or(wire::get_bytes(address, 3)?);
        return Ok((text(other.unwrap_or_default(), 1)?, None));
    };
    let port = wire::get_varint(socket, 3)?.unwrap_or(0);
    Ok((text(socket, 2)?, Some(port)))
}
