//! Divides a listener or its routes into parts that are smaller than a piece: single routes, filters and settings.
//!
//! A virtual host can have one route with a flag and another one that moves. A filter chain can have a certificate and a TCP
//! proxy that moves. Both are everyday changes, so the question "does the user of this flag or secret change?" needs these parts.

use std::collections::BTreeSet;

use bytes::Bytes;
use portolan_core::TypeUrl;
use portolan_core::internal::protobuf::{self, Value};
use portolan_core::well_known::{EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, ROUTE, VIRTUAL_HOST};

use crate::inputs::has_extension;
use crate::schema::{HOST_NAME, INLINE_HOSTS, ROUTES};
use crate::wire::{self, Malformed};

/// `FilterChain.filters` and `FilterChain.transport_socket`.
const NETWORK_FILTERS: u32 = 3;
const TRANSPORT_SOCKET: u32 = 6;

/// The `typed_config` of a network or HTTP filter, of a transport socket, and of an extension configuration.
const FILTER_CONFIG: u32 = 4;
const SOCKET_CONFIG: u32 = 3;
pub(super) const EXTENSION: u32 = 2;

/// `HttpConnectionManager.route_config` and `HttpConnectionManager.http_filters`.
const INLINE_ROUTES: u32 = 4;
const HTTP_FILTERS: u32 = 5;

/// An encoded part of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part<'a> {
    /// The `Any` of an HTTP filter, or of an extension configuration.
    HttpFilter(&'a [u8]),
    /// The `Any` of a network filter other than a connection manager.
    NetworkFilter(&'a [u8]),
    /// The whole entry of a filter, which can disable it or name its discovered configuration. A network filter with an inline
    /// configuration has no such part, because that of a connection manager contains all its settings and routes.
    FilterEntry(&'a [u8]),
    /// The `Any` of a transport socket.
    Socket(&'a [u8]),
    /// A route, with the name of its virtual host.
    Route { host: &'a [u8], route: &'a [u8] },
    /// The value of another field.
    Setting(&'a [u8]),
}

impl<'a> Part<'a> {
    /// Whether the part is an extension, or a setting with one. The extensions of a route are compared without the rest of it.
    pub(super) fn is_extension(self) -> bool {
        match self {
            Self::HttpFilter(_)
            | Self::NetworkFilter(_)
            | Self::FilterEntry(_)
            | Self::Socket(_) => true,
            Self::Setting(value) => has_extension(value),
            Self::Route { .. } => false,
        }
    }

    pub(super) fn route(self) -> Option<&'a [u8]> {
        match self {
            Self::Route { route, .. } => Some(route),
            _ => None,
        }
    }
}

/// The parts of one version of a piece. They are compared by their bytes, so their order has no effect.
#[derive(Debug, Default)]
pub(super) struct Parts<'a>(BTreeSet<Part<'a>>);

impl<'a> Parts<'a> {
    /// The parts of the [contents](super::Pieces::contents) of a piece. A malformed message is one setting.
    pub(super) fn of(url: &TypeUrl, is_member: bool, messages: &'a [Bytes]) -> Self {
        let mut parts = Self::default();
        for message in messages {
            if parts.add(url, is_member, message).is_err() {
                parts.0.insert(Part::Setting(message));
            }
        }
        parts
    }

    /// The parts that the other version does not have.
    pub(super) fn missing_in(&self, other: &Self) -> Vec<Part<'a>> {
        self.0.difference(&other.0).copied().collect()
    }

    fn add(&mut self, url: &TypeUrl, is_member: bool, message: &'a [u8]) -> Result<(), Malformed> {
        if *url == FILTER_CHAIN || (*url == LISTENER && is_member) {
            self.add_chain(message)
        } else if *url == VIRTUAL_HOST || (*url == ROUTE && is_member) {
            self.add_host(message)
        } else if *url == EXTENSION_CONFIG {
            let any = wire::get_bytes(message, EXTENSION)?.unwrap_or_default();
            self.add_filter(any, Part::HttpFilter)
        } else {
            self.add_settings(message, &[])
        }
    }

    fn add_chain(&mut self, chain: &'a [u8]) -> Result<(), Malformed> {
        for entry in wire::at(chain, &[NETWORK_FILTERS])? {
            if let Some(any) = wire::get_bytes(entry, FILTER_CONFIG)? {
                self.add_filter(any, Part::NetworkFilter)?;
            } else {
                self.0.insert(Part::FilterEntry(entry));
            }
        }
        self.0.extend(socket_of(chain).map(Part::Socket));
        self.add_settings(chain, &[NETWORK_FILTERS, TRANSPORT_SOCKET])
    }

    /// Divides a connection manager further. Any other filter is one part of this `kind`.
    fn add_filter(
        &mut self,
        any: &'a [u8],
        kind: fn(&'a [u8]) -> Part<'a>,
    ) -> Result<(), Malformed> {
        if !wire::get_text(any, 1)?.ends_with(".HttpConnectionManager") {
            self.0.insert(kind(any));
            return Ok(());
        }
        let manager = wire::get_bytes(any, 2)?.unwrap_or_default();
        for entry in wire::at(manager, &[HTTP_FILTERS])? {
            self.0.insert(Part::FilterEntry(entry));
            let any = wire::get_bytes(entry, FILTER_CONFIG)?;
            self.0.extend(any.map(Part::HttpFilter));
        }
        for routes in wire::at(manager, &[INLINE_ROUTES])? {
            for host in wire::at(routes, &[INLINE_HOSTS.1])? {
                self.add_host(host)?;
            }
            self.add_settings(routes, &[INLINE_HOSTS.1])?;
        }
        self.add_settings(manager, &[INLINE_ROUTES, HTTP_FILTERS])
    }

    fn add_host(&mut self, body: &'a [u8]) -> Result<(), Malformed> {
        let host = wire::get_bytes(body, HOST_NAME.1)?.unwrap_or_default();
        for route in wire::at(body, &[ROUTES.1])? {
            self.0.insert(Part::Route { host, route });
        }
        self.add_settings(body, &[ROUTES.1])
    }

    fn add_settings(&mut self, message: &'a [u8], except: &[u32]) -> Result<(), Malformed> {
        for field in protobuf::fields(message) {
            if let (number, Value::Bytes(value)) = field?
                && !except.contains(&number)
            {
                self.0.insert(Part::Setting(value));
            }
        }
        Ok(())
    }
}

/// The `Any` in the transport socket of a filter chain.
pub(super) fn socket_of(chain: &[u8]) -> Option<&[u8]> {
    wire::at(chain, &[TRANSPORT_SOCKET, SOCKET_CONFIG])
        .ok()?
        .pop()
}
