//! Keeps the quarantine from taking a resource from a node that uses it.
//!
//! A listener becomes invalid, and the server restarts without a store. A new Envoy connects first. It has no earlier version of the
//! listener, so it votes to leave the listener out. Then a running Envoy reconnects, which still serves with the earlier version. A
//! response without the listener would delete it. This Envoy therefore gets the invalid listener, NACKs it, and keeps running.

use portolan_analysis::pieces::Piece;
use portolan_core::Snapshot;

use crate::archive::Archive;
use crate::configuration::{ConfigId, set_of};
use crate::group::state::GroupState;
use crate::group::state::variants::{LeftOut, Variant};
use crate::group::stream::Stream;
use crate::group::stream::claims::{AtClient, may_have_any};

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
            let mut by_type = variant
                .left_out
                .chunk_by(|one, other| one.type_url == other.type_url);
            by_type.any(|pieces| may_use(stream, pieces, &variant.snapshot, archive))
        }
    };
    stream.uses_left_out = Some((variant.content, uses_left_out));
    if uses_left_out {
        return variants.get(config, &stream.client, LeftOut::Sent, archive, settings);
    }
    Some(variant)
}

/// Whether a client may have some version of a piece that the snapshot `without` lacks. `pieces` has one type, and is not empty. In doubt
/// the result must be `true`, which only costs a NACK. A wrong `false` deletes a resource in use.
fn may_use(stream: &Stream, pieces: &[Piece], without: &Snapshot, archive: &Archive) -> bool {
    let url = &pieces[0].type_url;
    // An ACK on this stream is newer than the claim.
    if let Some(acked) = stream.acks.last()
        && acked.subscriptions.has_type(url)
    {
        let set = set_of(&acked.snapshot, url);
        return may_have_any(pieces, |name| match set.get(name) {
            Some(resource) if acked.subscriptions.includes(resource) => {
                AtClient::Known(resource.clone())
            }
            _ => AtClient::Missing,
        });
    }
    // The client may have got the quarantined set from another replica.
    let mut sets = Vec::from_iter(archive.sets(url).cloned());
    sets.push(set_of(without, url));
    stream.claims.may_include(url, pieces, &sets)
}
