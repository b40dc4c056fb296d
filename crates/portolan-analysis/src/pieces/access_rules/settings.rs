//! Compares two versions of a message without their harmless fields.

use std::collections::BTreeSet;

use portolan_core::internal::protobuf::{self, Value};

use super::jwt;
use crate::references::schema::access::{
    ANY_TYPE, ANY_VALUE, CHAIN, CHAIN_SOCKET, IN_ANY, LISTENER, LISTENER_FILTER_CONFIG,
    LISTENER_FILTERS, Nested, SOCKET, Settings, TLS_INSPECTOR, jwt::FILTER as JWT_FILTER,
};
use crate::wire;

/// An `Any` can contain a connection manager again, so the input could nest without end.
const MAX_DEPTH: usize = 16;

/// The names of the JWT requirements that have changed. The change is harmless for each host that uses none of them.
pub(super) type Requirements = BTreeSet<Vec<u8>>;

/// The fields of a message that can decide who is admitted.
#[derive(Default)]
pub(super) struct AccessRules {
    encoded: Vec<u8>,
    /// The JWT filters in their order. `encoded` has only their types.
    jwt_filters: Vec<Vec<u8>>,
}

impl AccessRules {
    /// `None` if the message is malformed.
    pub(super) fn of(settings: &Settings, message: &[u8]) -> Option<Self> {
        let mut rules = Self::default();
        rules.encoded = rules.without_harmless(settings, message, 0)?;
        Some(rules)
    }

    /// `None` if the change to `new` is harmful for all hosts.
    pub(super) fn compare(&self, new: &Self) -> Option<Requirements> {
        if self.encoded != new.encoded {
            return None;
        }
        let mut changed = Requirements::new();
        for (old, new) in self.jwt_filters.iter().zip(&new.jwt_filters) {
            if old != new {
                changed.append(&mut jwt::changed_requirements(old, new)?);
            }
        }
        Some(changed)
    }

    fn without_harmless(
        &mut self,
        settings: &Settings,
        message: &[u8],
        depth: usize,
    ) -> Option<Vec<u8>> {
        if depth == MAX_DEPTH {
            return None;
        }
        let mut kept = Vec::new();
        for field in protobuf::fields(message).encoded() {
            let (number, value, encoded) = field.ok()?;
            if settings.harmless.iter().any(|at| at.1 == number) {
                continue;
            }
            let nested = settings.nested.iter().find(|(at, _)| at.1 == number);
            let inner = match (nested, value) {
                (Some((_, Nested::Message(inner))), Value::Bytes(value)) => {
                    self.without_harmless(inner, value, depth + 1)?
                }
                (Some((_, Nested::Any)), Value::Bytes(value)) => self.any(value, depth + 1)?,
                _ => {
                    kept.extend_from_slice(encoded);
                    continue;
                }
            };
            // The first timeout of a message adds that message.
            if !inner.is_empty() {
                wire::put_bytes(number, &inner, &mut kept);
            }
        }
        Some(kept)
    }

    fn any(&mut self, any: &[u8], depth: usize) -> Option<Vec<u8>> {
        let name = type_name(any)?;
        let value = wire::get_bytes(any, ANY_VALUE.1).ok()?.unwrap_or_default();
        let mut kept = Vec::new();
        wire::put_bytes(ANY_TYPE.1, name.as_bytes(), &mut kept);
        if name == JWT_FILTER {
            self.jwt_filters.push(value.to_vec());
        } else if let Some(settings) = IN_ANY.iter().find(|settings| settings.name == name) {
            kept.extend(self.without_harmless(settings, value, depth)?);
        } else {
            kept.extend_from_slice(value);
        }
        Some(kept)
    }
}

/// The access rules of a filter chain.
pub(super) struct ChainRules {
    pub(super) filters: AccessRules,
    /// `None` for plaintext.
    socket: Option<AccessRules>,
}

impl ChainRules {
    pub(super) fn of(chain: &[u8]) -> Option<Self> {
        let (rest, sockets) = wire::take(chain, &[CHAIN_SOCKET.1])?;
        let mut socket = None;
        if !sockets.is_empty() {
            socket = Some(AccessRules::of(&SOCKET, &sockets.concat())?);
        }
        let filters = AccessRules::of(&CHAIN, &rest)?;
        Some(Self { filters, socket })
    }

    /// Like [`AccessRules::compare`].
    pub(super) fn compare(&self, new: &Self) -> Option<Requirements> {
        // A plaintext chain has no handshake that refuses a client, so any socket may replace it.
        if let Some(socket) = &self.socket {
            socket.compare(new.socket.as_ref()?)?;
        }
        self.filters.compare(&new.filters)
    }
}

/// Like [`AccessRules::compare`], for two listeners without their filter chains.
pub(super) fn compare_listeners(old: &[u8], new: &[u8]) -> Option<Requirements> {
    // The first chain with a server name brings the TLS inspector. Without the inspector, the connections of such chains would go to
    // other ones, so only its addition is harmless.
    let had_inspector = protobuf::repeated(old, LISTENER_FILTERS.1).any(is_tls_inspector);
    let mut comparable = Vec::new();
    for field in protobuf::fields(new).encoded() {
        let (number, value, encoded) = field.ok()?;
        let is_inspector =
            number == LISTENER_FILTERS.1 && value.bytes().is_some_and(is_tls_inspector);
        if had_inspector || !is_inspector {
            comparable.extend_from_slice(encoded);
        }
    }
    AccessRules::of(&LISTENER, old)?.compare(&AccessRules::of(&LISTENER, &comparable)?)
}

fn is_tls_inspector(filter: &[u8]) -> bool {
    protobuf::repeated(filter, LISTENER_FILTER_CONFIG.1)
        .any(|any| type_name(any) == Some(TLS_INSPECTOR))
}

fn type_name(any: &[u8]) -> Option<&str> {
    wire::get_text(any, ANY_TYPE.1).ok()?.rsplit('/').next()
}
