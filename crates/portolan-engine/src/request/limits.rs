//! Checks what a client makes the server remember, before any of it is kept.

use bytes::Bytes;
use portolan_core::TypeUrl;

use crate::client::Client;
use crate::{Limits, ProtocolError};

/// Longest type URL. Those of the xDS API have less than 100 bytes.
const MAX_TYPE_URL: usize = 1024;

pub(super) fn check_type_url(type_url: &str) -> Result<(), ProtocolError> {
    let len = type_url.len();
    if len > MAX_TYPE_URL {
        return Err(ProtocolError::TypeUrlTooLong {
            len,
            max: MAX_TYPE_URL,
        });
    }
    Ok(())
}

/// The names of requests, and their total length in bytes.
#[derive(Default)]
pub(crate) struct Load {
    names: usize,
    bytes: usize,
}

impl Load {
    /// Everything that is kept for a client.
    fn of(client: &Client) -> Self {
        let mut load = Self::default();
        for state in &client.types {
            load.names += state.subscription.len();
            load.bytes += state.subscription.bytes();
            load.bytes += state.replies.bytes() + state.delivered.claimed_bytes();
        }
        load
    }

    pub(crate) fn add<'a>(&mut self, names: impl IntoIterator<Item = &'a Bytes>) {
        for name in names {
            self.names += 1;
            self.bytes += name.len();
        }
    }

    /// Checks the load after a request with this field.
    pub(crate) fn check(
        &self,
        type_url: &TypeUrl,
        field: &'static str,
        limits: &Limits,
    ) -> Result<(), ProtocolError> {
        check_count(self.names, type_url, field, limits)?;
        let max = limits.name_bytes();
        if self.bytes > max {
            Err(ProtocolError::NamesTooLong {
                type_url: type_url.clone(),
                field,
                max,
            })
        } else {
            Ok(())
        }
    }
}

fn check_count(
    count: usize,
    type_url: &TypeUrl,
    field: &'static str,
    limits: &Limits,
) -> Result<(), ProtocolError> {
    let max = limits.names();
    if count > max {
        Err(ProtocolError::TooManyNames {
            type_url: type_url.clone(),
            field,
            max,
        })
    } else {
        Ok(())
    }
}

impl Client {
    /// Checks the names of a SotW request together with those of other types.
    pub(super) fn check_sotw_names(&self, at: usize, names: &[Bytes]) -> Result<(), ProtocolError> {
        let mut load = Load::of(self);
        let state = &self.types[at];
        load.names -= state.subscription.len();
        load.bytes -= state.subscription.bytes();
        load.add(names);
        load.check(state.url(), "resource_names", self.stream.config.limits())
    }

    /// Checks the names and versions of a delta request together with everything that is kept.
    pub(super) fn check_delta_names(
        &self,
        at: usize,
        subscribe: &[Bytes],
        versions: &[(Bytes, Bytes)],
    ) -> Result<(), ProtocolError> {
        let state = &self.types[at];
        let limits = self.stream.config.limits();
        let url = state.url();
        let names = state.subscription.names();
        check_count(versions.len(), url, "initial_resource_versions", limits)?;
        let mut load = Load::of(self);
        let is_new = |name: &&Bytes| {
            names.is_empty() || !core::str::from_utf8(name).is_ok_and(|name| names.contains(name))
        };
        load.add(subscribe.iter().filter(is_new));
        for (name, version) in versions {
            load.bytes += name.len() + version.len();
        }
        load.check(url, "resource_names_subscribe", limits)
    }

    /// Checks the claimed `names` that are about to become subscriptions.
    pub(super) fn check_claimed_names(
        &self,
        at: usize,
        names: &[Bytes],
        versions: &[(Bytes, Bytes)],
    ) -> Result<(), ProtocolError> {
        let mut load = Load::of(self);
        load.add(names);
        for (name, version) in versions {
            load.bytes += name.len() + version.len();
        }
        let limits = self.stream.config.limits();
        load.check(self.types[at].url(), "initial_resource_versions", limits)
    }

    /// Checks the names that need a reply. Those that the client unsubscribed from are not part of its subscription.
    pub(super) fn check_pending_replies(&self, at: usize) -> Result<(), ProtocolError> {
        let state = &self.types[at];
        let limits = self.stream.config.limits();
        let names = state.replies.names().len();
        check_count(names, state.url(), "resource_names_unsubscribe", limits)
    }
}
