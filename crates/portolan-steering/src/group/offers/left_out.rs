//! Keeps the quarantine from taking a resource from a node that uses it.
//!
//! A listener becomes invalid, and the server restarts without a store. A new Envoy connects first. It has no earlier version of the
//! listener, so it votes to leave the listener out. Then a running Envoy reconnects, which still serves with the earlier version. A
//! response without the listener would delete it. This Envoy therefore gets the invalid listener, NACKs it, and keeps running.

use portolan_core::Snapshot;
use portolan_references::pieces::Piece;

use crate::archive::Archive;
use crate::configuration::{ConfigId, set_of};
use crate::group::state::GroupState;
use crate::group::state::variants::{LeftOut, Variant};
use crate::group::stream::Stream;
use crate::group::stream::claims::AtClient;

/// The variant of a configuration for one stream, or `None` if this replica does not have the configuration.
pub(crate) fn variant_for_stream(
    state: &mut GroupState,
    id: u64,
    config: ConfigId,
) -> Option<Variant> {
    let stream = state.streams.get_mut(id)?;
    let archive = &state.archive;
    let variants = &mut state.variants;
    let settings = &state.settings;
    let variant = variants.get(config, &stream.client, LeftOut::Withheld, archive, settings)?;
    if variant.left_out.is_empty() {
        return Some(variant);
    }
    let uses_left_out = match stream.uses_left_out {
        Some((content, uses)) if content == variant.content => uses,
        _ => {
            let mut pieces = variant.left_out.iter();
            pieces.any(|piece| may_use(stream, piece, &variant.snapshot, archive))
        }
    };
    stream.uses_left_out = Some((variant.content, uses_left_out));
    if uses_left_out {
        return variants.get(config, &stream.client, LeftOut::Sent, archive, settings);
    }
    Some(variant)
}

/// Whether a client may have some version of a piece that the snapshot `without` lacks.
fn may_use(stream: &Stream, piece: &Piece, without: &Snapshot, archive: &Archive) -> bool {
    let url = &piece.type_url;
    // An ACK on this stream is newer than the claim.
    if let Some(acked) = stream.acks.last()
        && acked.subscriptions.has_type(url)
    {
        let at_client = AtClient::in_set(&set_of(&acked.snapshot, url), &piece.name);
        let is_received = matches!(&at_client, AtClient::Known(resource) if acked.subscriptions.includes(resource));
        return is_received && at_client.may_include(piece);
    }
    // The client may have got the quarantined set from another replica.
    let mut sets = archive.sets(url);
    sets.push(set_of(without, url));
    let at_client = stream.claims.resource(url, &piece.name, &sets);
    at_client.may_include(piece)
}
