//! The state of `response/resend_for_config_source.rs`.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use portolan_core::{Name, Snapshot, SourceId, TypeUrl};

/// The state of a stream for finding references through a new `ConfigSource`.
#[derive(Debug, Default)]
pub(crate) struct ConfigSourceResends {
    /// Resources that follow the endpoints of a cluster, sorted by type, name and source.
    pub(crate) waiting: Vec<ConfigSourceResend>,
    /// The types of first responses whose references were not read yet. Many clients never request a type that needs them.
    pub(crate) unread: Vec<TypeUrl>,
    /// Whether the next response with scopes is for a new `ConfigSource`, so that their routes must follow it.
    pub(crate) routes_follow_scopes: bool,
    /// The resources of the last turn, if the client holds a type once per `ConfigSource`. Without them, each reference counts as new.
    pub(crate) last_turn: Option<Snapshot>,
}

/// A resource that a client needs once more, because something refers to it through a new `ConfigSource`.
#[derive(Debug)]
pub(crate) struct ConfigSourceResend {
    pub(crate) type_url: TypeUrl,
    /// `*` for all resources that the client's wildcard covers.
    pub(crate) name: Name,
    pub(crate) source: SourceId,
    /// The endpoints of the clusters that refer to it. Envoy fetches a cluster's secrets when its endpoints have arrived, so
    /// the resource follows the first of these. If there are none, it follows the cluster or listener itself.
    pub(crate) endpoints: BTreeSet<Name>,
}

impl ConfigSourceResends {
    /// The position of a waiting resource, or else the one at which it belongs.
    pub(crate) fn position(
        &self,
        type_url: &TypeUrl,
        name: &Name,
        source: SourceId,
    ) -> Result<usize, usize> {
        self.waiting
            .binary_search_by_key(&(type_url, name, source), |resend| {
                (&resend.type_url, &resend.name, resend.source)
            })
    }
}
