//! Decides whether a client has answered the resources of a result.
//!
//! A settlement needs all resources of a publication, and so never comes while neighbours keep changing. The status of a part needs
//! only its own resources and their referrers.
//!
//! An *answer* is an ACK or a NACK. `StreamState::reply` first handles the NACKs that can concern a result, and an ACKed snapshot of
//! steering that has the results. In the remaining cases, it replies `Acked` if all of these hold:
//!
//! - For each result, `covers` is true. If the stream has settled on the result, it suffices that `has_open_request` is false.
//! - For each referrer, `has_followed` is true, unless the stream has settled on it or no type or resource is behind.
//! - For each snapshot that steering has sent instead of the model, `has_lost` is false.
//!
//! Otherwise it replies `Pending`. That is the safe error: it only delays a status, while a false `Acked` can end a verdict as live.

use portolan_core::internal::{Checkpoint, ClientProgress, SubstituteTurn, TypeProgress};
use portolan_core::well_known::{CLUSTER, SECRET};
use portolan_core::{Generation, Name, TypeUrl};

use super::part_output::{PartContext, PartOutput, Referrer};
use crate::resource_types::Types;

/// A resource or member that has a share of a result.
struct Share<'a> {
    url: &'a TypeUrl,
    name: &'a Name,
    member: Option<&'a Name>,
    /// The first publication in which it has that share.
    since: Generation,
}

impl Share<'_> {
    fn answered(&self, progress: &ClientProgress) -> Option<Checkpoint> {
        match progress.of_type(self.url) {
            Some(of_type) => of_type.answered_piece(self.name, self.member),
            None => progress.model_turn,
        }
    }
}

fn shares<'a>(output: &'a PartOutput<'_>) -> impl Iterator<Item = Share<'a>> {
    let since = output.since;
    let resources = output.resources.iter().map(move |resource| Share {
        url: resource.type_url(),
        name: resource.name(),
        member: None,
        since,
    });
    let places = output.places.iter().flatten().map(|place| Share {
        url: &place.piece.type_url,
        name: &place.piece.name,
        member: place.piece.member.as_ref(),
        since: place.since,
    });
    resources.chain(places)
}

/// Whether the client has answered all resources of a result.
pub(super) fn covers(progress: &ClientProgress, output: &PartOutput<'_>) -> bool {
    if progress.is_stalled || !reaches(progress.model_turn, output.since) {
        return false;
    }
    // An open type has an unsent or unanswered change, or an expected request. That includes a *foreign* type, which another part of a
    // `MuxCache` serves: a wait ignores such a type, but its responses can make the client request the resources of this result.
    let has_open_type = progress.types.iter().any(|of_type| of_type.is_open);
    // A client that has just started requests its routes only after it has answered its clusters. Until then, the routes are not open. A
    // type without any ACK therefore counts only when no type is open.
    let is_answered = |share: Share<'_>| {
        let has_acked = progress.of_type(share.url).is_some_and(|of| of.has_acked);
        (has_acked || !has_open_type) && reaches(share.answered(progress), share.since)
    };
    if !shares(output).all(is_answered) {
        return false;
    }
    // Without places, the value can be in each resource of its consumers. Here any open type keeps the result pending, even if the client
    // has ACKed each consumer's type. On a busy stream, such a result can therefore stay pending until a settlement.
    let mut consumers = of_types(progress, output.consumers).flat_map(checkpoints);
    output.places.is_some() || (!has_open_type && consumers.all(|turn| reaches(turn, output.since)))
}

/// Whether the client has requested a resource of a result, and has not answered it yet.
pub(super) fn has_open_request(progress: &ClientProgress, output: &PartOutput<'_>) -> bool {
    shares(output).any(|share| share.answered(progress).is_none())
}

/// Whether the client has sent the requests that a referrer causes.
pub(super) fn has_followed(progress: &ClientProgress, referrer: &Referrer) -> bool {
    let (url, name) = &referrer.key;
    let (target_url, target) = &referrer.target;
    // Envoy answers no cluster while any one warms, but it requests their secrets immediately.
    if *url == CLUSTER && *target_url == SECRET && progress.requested_secrets.contains(target) {
        return true;
    }
    let answered = match progress.of_type(url) {
        Some(of_type) => of_type.answered_resource(name),
        None => progress.model_turn,
    };
    reaches(answered, referrer.since)
}

/// Whether a snapshot of steering has taken one of the results from the client, which has not ACKed it since.
pub(super) fn has_lost(
    progress: &ClientProgress,
    substitute: &SubstituteTurn,
    outputs: &[PartOutput<'_>],
    context: &dyn PartContext,
) -> bool {
    let is_void = |turn: Option<Checkpoint>| turn.is_none_or(|own| own.turn <= substitute.turn);
    // A NACK is an answer too, but the client keeps the version from before it.
    let lacks_share = |share: Share<'_>| {
        let of_type = progress.of_type(share.url);
        let nacked = of_type.and_then(|of_type| of_type.nacked.get(share.name));
        is_void(share.answered(progress)) || nacked.is_some_and(|nacked| is_void(nacked.kept))
    };
    let lacks_any = |of_type: &TypeProgress| {
        let kept = of_type.nacked.values().map(|nacked| nacked.kept);
        checkpoints(of_type).chain(kept).any(is_void)
    };
    let may_lack = |output: &PartOutput<'_>| {
        let may_be_anywhere = output.places.is_none();
        is_void(progress.model_turn)
            || shares(output).any(lacks_share)
            || (may_be_anywhere && of_types(progress, output.consumers).any(lacks_any))
    };
    outputs.iter().any(may_lack) && !context.is_in(&substitute.snapshot)
}

fn reaches(turn: Option<Checkpoint>, publication: Generation) -> bool {
    turn.is_some_and(|turn| turn.generation >= publication)
}

pub(super) fn of_types(
    progress: &ClientProgress,
    types: Types,
) -> impl Iterator<Item = &TypeProgress> {
    let all = progress.types.iter();
    all.filter(move |of_type| types.contains(&of_type.url))
}

/// The last answered turn of a type, and of each resource and host that is behind it.
fn checkpoints(progress: &TypeProgress) -> impl Iterator<Item = Option<Checkpoint>> {
    let hosts = progress.waiting_hosts.values().flatten();
    let behind = progress.behind.iter().chain(hosts).map(|(_, turn)| *turn);
    behind.chain([progress.answered])
}
