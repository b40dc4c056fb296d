//! Reads the addresses of listeners and endpoints.

use std::net::{IpAddr, Ipv6Addr};

use portolan_core::internal::field_numbers::{
    additional_address, address, endpoint, lb_endpoint, listener, locality_endpoints,
    socket_address,
};

use super::schema::{BIND_TO_PORT, LOCALITIES};
use crate::wire::{self, Malformed};

/// An address of a listener.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Socket {
    /// The port or the path. Only sockets with equal keys can collide.
    pub(crate) key: String,
    /// The encoded `Address`.
    encoded: Vec<u8>,
    /// The IP address and the protocol of a socket with a port.
    ip: Option<(Option<IpAddr>, u64)>,
}

/// The system chooses a free port for port 0.
const ANY_PORT: &str = ":0";

/// `SocketAddress.Protocol.UDP`.
const UDP: u64 = 1;

impl Socket {
    /// An address of which only the key is known. It collides with all others of this key.
    pub(crate) fn opaque(key: String) -> Self {
        Self {
            key,
            encoded: Vec::new(),
            ip: None,
        }
    }

    /// The IP address, unless it is unknown or a wildcard. Sockets with two different ones do not collide.
    pub(crate) fn specific_ip(&self) -> Option<IpAddr> {
        let (ip, _) = self.ip?;
        ip.filter(|ip| !ip.is_unspecified())
    }

    /// Whether a connection can reach either socket, depending on which ones exist.
    pub(crate) fn collides(&self, other: &Self) -> bool {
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

    /// A text that is equal for the addresses that Envoy rejects as duplicates (`ListenerImpl::hasDuplicatedAddress`). `None` if the
    /// address can have no duplicate.
    fn bound(&self, binds: bool) -> Result<Option<String>, Malformed> {
        let (host, port) = read(&self.encoded)?;
        let (Some(socket), Some(port)) = (
            wire::get_bytes(&self.encoded, address::SOCKET_ADDRESS)?,
            port,
        ) else {
            return Ok(
                wire::get_bytes(&self.encoded, address::PIPE)?.map(|_| format!("pipe {host}"))
            );
        };
        let port = match wire::get_bytes(socket, socket_address::NAMED_PORT)? {
            Some(named) => wire::text(named)?.to_owned(),
            None if port == 0
                && (binds || wire::get_varint(socket, socket_address::PORT_VALUE)?.is_none()) =>
            {
                return Ok(None);
            }
            None => port.to_string(),
        };
        let protocol = match self.ip {
            Some((_, UDP)) => "udp",
            _ => "tcp",
        };
        let host = match host.parse::<Ipv6Addr>() {
            Ok(address) => format!("[{address}]"),
            Err(_) if host.contains(':') => format!("[{host}]"),
            Err(_) => host.to_owned(),
        };
        Ok(Some(
            match wire::get_text(socket, socket_address::NETWORK_NAMESPACE_FILEPATH)? {
                "" => format!("{protocol} {host}:{port}"),
                namespace => format!("{protocol} {host}:{port} in {namespace}"),
            },
        ))
    }
}

/// The sockets in `address` and `additional_addresses`.
pub(crate) fn of_listener(listener: &[u8]) -> Result<Vec<Socket>, Malformed> {
    let socket = |address: &[u8]| {
        let (host, port) = read(address)?;
        let protocol = wire::get_varint(
            wire::get_bytes(address, address::SOCKET_ADDRESS)?.unwrap_or_default(),
            socket_address::PROTOCOL,
        )?;
        Ok(Socket {
            key: port.map_or_else(|| host.to_owned(), |port| format!(":{port}")),
            encoded: address.to_vec(),
            ip: port.map(|_| (host.parse().ok(), protocol.unwrap_or(0))),
        })
    };
    let addresses = [
        wire::at(listener, &[listener::ADDRESS])?,
        wire::at(
            listener,
            &[listener::ADDITIONAL_ADDRESSES, additional_address::ADDRESS],
        )?,
    ];
    addresses.into_iter().flatten().map(socket).collect()
}

/// The result of `portolan_resources::internal::bound_addresses` for an encoded listener.
#[must_use]
pub fn bound_addresses(listener: &[u8]) -> Vec<String> {
    let all = || -> Result<Vec<String>, Malformed> {
        let binds = match wire::get_bytes(listener, BIND_TO_PORT.1)? {
            Some(wrapped) => wire::get_varint(wrapped, 1)?.is_some_and(|on| on != 0),
            None => true,
        };
        let sockets = of_listener(listener)?.into_iter();
        sockets
            .filter_map(|it| it.bound(binds).transpose())
            .collect()
    };
    all().unwrap_or_default()
}

/// Whether an encoded listener has an address. Unlike `References::addresses`, this includes one with port 0.
#[must_use]
pub fn has_socket(listener: &[u8]) -> bool {
    of_listener(listener).is_ok_and(|sockets| !sockets.is_empty())
}

/// The ports and pipes, without port 0.
pub(crate) fn keys(sockets: &[Socket]) -> Vec<String> {
    let keys = sockets.iter().map(|socket| socket.key.clone());
    keys.filter(|key| key != ANY_PORT).collect()
}

/// The addresses in `endpoints.lb_endpoints.endpoint.address`.
pub(crate) fn of_endpoints(assignment: &[u8]) -> Result<Vec<String>, Malformed> {
    let text = |address| {
        let (host, port) = read(address)?;
        Ok(format!("{host}:{}", port.unwrap_or(0)))
    };
    let addresses = wire::at(
        assignment,
        &[
            LOCALITIES,
            locality_endpoints::LB_ENDPOINTS,
            lb_endpoint::ENDPOINT,
            endpoint::ADDRESS,
        ],
    )?;
    addresses.into_iter().map(text).collect()
}

/// The host and port of a `socket_address`, or else the name of a `pipe` or an `envoy_internal_address`.
fn read(address: &[u8]) -> Result<(&str, Option<u64>), Malformed> {
    let Some(socket) = wire::get_bytes(address, address::SOCKET_ADDRESS)? else {
        let other = wire::get_bytes(address, address::PIPE)?
            .or(wire::get_bytes(address, address::ENVOY_INTERNAL_ADDRESS)?);
        return Ok((wire::get_text(other.unwrap_or_default(), 1)?, None));
    };
    let port = wire::get_varint(socket, socket_address::PORT_VALUE)?.unwrap_or(0);
    Ok((wire::get_text(socket, socket_address::ADDRESS)?, Some(port)))
}
