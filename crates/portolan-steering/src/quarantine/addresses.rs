//! Finds the listeners that can get the same connection.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bytes::Bytes;
use portolan_core::well_known::LISTENER;
use portolan_core::{Name, Snapshot};
use prost::Message;

use crate::config::set_of;

/// The addresses of each listener, before and after a change.
#[derive(Debug)]
pub(super) struct Addresses(BTreeMap<Name, [Vec<Bound>; 2]>);

#[derive(Debug, PartialEq)]
struct Bound {
    encoded: Bytes,
    socket: Option<SocketAddress>,
}

impl Addresses {
    pub(super) fn new(old: &Snapshot, new: &Snapshot) -> Self {
        let mut listeners = BTreeMap::<_, [Vec<_>; 2]>::new();
        for (side, snapshot) in [old, new].into_iter().enumerate() {
            for listener in set_of(snapshot, &LISTENER).iter() {
                let Listener {
                    address,
                    additional,
                } = Listener::decode(listener.body()).unwrap_or_default();
                let all = address
                    .into_iter()
                    .chain(additional.into_iter().flat_map(|more| more.address));
                listeners.entry(listener.name().clone()).or_default()[side] =
                    all.map(Bound::new).collect();
            }
        }
        Self(listeners)
    }

    /// The listeners from which connections can move to this one, or the other way round.
    pub(super) fn partners<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Name> {
        let own = self.0.get(name);
        let partners = self.0.iter().filter(move |(_, other)| {
            own.is_some_and(|own| {
                let collides =
                    |bound: &Bound| other.iter().flatten().any(|other| bound.collides(other));
                (own[0] != own[1] || other[0] != other[1]) && own.iter().flatten().any(collides)
            })
        });
        partners.map(|(name, _)| name)
    }
}

impl Bound {
    fn new(encoded: Bytes) -> Self {
        let socket = Address::decode(encoded.clone())
            .ok()
            .and_then(|address| address.socket);
        Self { encoded, socket }
    }

    fn collides(&self, other: &Self) -> bool {
        let (Some(a), Some(b)) = (&self.socket, &other.socket) else {
            return self.encoded == other.encoded;
        };
        let ips = [a, b].map(|socket| socket.ip.parse::<IpAddr>().ok());
        let is_shared = ips[0] == ips[1] || ips.iter().flatten().any(IpAddr::is_unspecified);
        // The system chooses a free port for port 0.
        self.encoded == other.encoded
            || (a.port == b.port && a.port != 0 && a.protocol == b.protocol && is_shared)
    }
}

#[derive(Message)]
struct Listener {
    #[prost(bytes = "bytes", optional, tag = "2")]
    address: Option<Bytes>,
    #[prost(message, repeated, tag = "33")]
    additional: Vec<AdditionalAddress>,
}

#[derive(Message)]
struct AdditionalAddress {
    #[prost(bytes = "bytes", optional, tag = "1")]
    address: Option<Bytes>,
}

#[derive(Message)]
struct Address {
    #[prost(message, optional, tag = "1")]
    socket: Option<SocketAddress>,
}

#[derive(Message, PartialEq)]
struct SocketAddress {
    #[prost(int32, tag = "1")]
    protocol: i32,
    #[prost(string, tag = "2")]
    ip: String,
    #[prost(uint32, tag = "3")]
    port: u32,
}
