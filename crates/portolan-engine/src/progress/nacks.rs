//! Tracks the rejected resources of a type, and the publications that their NACKs concern.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem::{replace, take};

use portolan_core::internal::nack_text::NackText;
use portolan_core::internal::{
    Blame, DeliveryRecord, NackedResource, RejectedVersion, TypeProgress, WaitingHosts,
};
use portolan_core::well_known::CLUSTER;
use portolan_core::{Name, Reference, RejectedResource, TypeUrl};

use super::turn::Step;
use crate::client::TypeState;

/// Lists the rejected resources of this turn. Returns whether one of the previous turn was changed, re-sent or dropped. The caller then
/// reopens the type for all publications.
pub(super) fn update_rejected(progress: &mut TypeProgress, step: &Step<'_>) -> bool {
    let url = &progress.url;
    let mut rejected = Vec::new();
    for listed in listed_of(step.record, url) {
        let permitted = step.turn.permitted.set(url);
        if let Some(version) = permitted.and_then(|set| set.entry(&listed.name)) {
            let published = step.turn.published.lookup(url, &listed.name);
            rejected.push(RejectedVersion {
                listed: listed.clone(),
                version: version.clone(),
                is_removed: published.present().is_none(),
            });
        }
    }
    // The record lists the resources that Envoy falsely ACKs after the others.
    rejected.sort_by(|one, other| one.listed.name.cmp(&other.listed.name));
    let earlier = replace(&mut progress.rejected, rejected);
    let is_unchanged = |old: &RejectedVersion| {
        let now = &progress.rejected;
        let found = now.binary_search_by(|new| new.listed.name.cmp(&old.listed.name));
        found.is_ok_and(|at| now[at].version.same_content(&old.version))
    };
    !earlier.iter().all(is_unchanged)
}

/// The rejected resources of a type that an expected arrival will re-send, see `client/repairs.rs`. Their NACK does not count yet.
fn awaiting_repair(url: &TypeUrl, step: &Step<'_>) -> BTreeSet<Name> {
    let client = step.turn.client;
    let permitted = step.turn.permitted;
    let state = client.state(url);
    // A client skips a repeated secret or extension configuration, so these get no repair.
    let Some(state) = state.filter(|state| state.nacked.false_acks.is_none()) else {
        return BTreeSet::new();
    };
    // A shared resource can have thousands of references, which most turns need not read.
    let may_arrive = |target: &TypeUrl| {
        let is_expected = step.is_open(target) || state.nacked.corrections.is_some();
        target != url && is_expected && client.state(target).is_some_and(TypeState::has_arrivals)
    };
    let mut users = BTreeSet::new();
    for listed in listed_of(step.record, url).filter(|listed| listed.blame != Blame::Applied) {
        let Some(resource) = permitted.lookup(url, &listed.name).present() else {
            continue;
        };
        let is_repairing = |reference: &Reference| {
            // Envoy names the cluster that it lacks. A cluster can warm for long, and must not hide a NACK for another mistake.
            let may_be_cause = *reference.target() != CLUSTER
                || listed
                    .message
                    .as_ref()
                    .is_none_or(|text| mentions(text, reference.name()));
            may_arrive(reference.target())
                && may_be_cause
                && (client.will_arrive(reference, permitted) || state.has_correction(reference))
        };
        let facts = resource.facts(client.stream.config.references());
        if facts.targets().any(may_arrive) && facts.references().iter().any(is_repairing) {
            users.insert(listed.name.clone());
        }
    }
    let mut neighbours = state.nacked.batches.batches_of(users.iter());
    users.append(&mut neighbours);
    users
}

/// Whether a message has a name, other than as a part of a longer word.
fn mentions(message: &str, name: &str) -> bool {
    message.match_indices(name).any(|(at, _)| {
        !message[..at].ends_with(char::is_alphanumeric)
            && !message[at + name.len()..].starts_with(char::is_alphanumeric)
    })
}

/// Continues the history of each NACK. Returns whether a resource is rejected anew, or for another reason. That counts as a setback.
pub(super) fn update_nacked(progress: &mut TypeProgress, step: &Step<'_>) -> bool {
    let url = progress.url.clone();
    let is_open = step.is_open(&url);
    let mut earlier = take(&mut progress.nacked);
    let mut has_new_nack = false;
    // An unsent version is unanswered, like one in flight.
    for listed in listed_of(step.record, &url).filter(|listed| !listed.is_unsent) {
        if listed.blame == Blame::Applied {
            // The NACK lists only other resources of the response, so this one is valid. A substitute does not show that of the model.
            if !step.lacks_model() {
                earlier.remove(&listed.name);
            }
            continue;
        }
        let mut nacked = first_nack(listed, progress, step);
        match earlier.remove(&listed.name) {
            None => has_new_nack = true,
            // Say one tenant corrects its filter chain, and the client then NACKs the listener for the chain of another tenant.
            // The message of a mere suspect proves no such thing, because it can belong to any resource of the response.
            // A suspect that turns out invalid can have got its mistake since, even if both NACKs have the same message.
            Some(old) if nacked.is_cause && (!old.is_cause || old.message != nacked.message) => {
                // The client still keeps the version from before the first NACK.
                nacked.kept = old.kept;
                nacked.acked = old.acked;
                nacked.may_be_retried = old.may_be_retried;
                set_waiting_hosts(&mut nacked, old.waiting_hosts, &listed.name, step.record);
                has_new_nack = true;
            }
            // While the type is open, this publication may have a correction that the client has not seen.
            Some(old) if is_open => nacked = old,
            Some(old) => nacked = repeated(old, nacked, listed),
        }
        progress.nacked.insert(listed.name.clone(), nacked);
    }

    // The record does not list the remaining resources. Their NACKs last until the client has answered the next version, or while
    // steering or a transition keeps that version from it. A mix is such a next version.
    if !earlier.is_empty() && !is_open && !step.lacks_model() {
        let delayed = step.record.delayed_updates.iter();
        let delayed = delayed.filter(|(of, name)| *of == url && !step.record.is_mixed(of, name));
        let delayed: BTreeSet<_> = delayed.map(|(_, name)| name).collect();
        earlier.retain(|name, _| delayed.contains(name));
    }
    progress.nacked.append(&mut earlier);

    let to_repair = awaiting_repair(&url, step);
    progress.awaits_repair = !to_repair.is_empty();
    // The record no longer lists a resource whose repair is in flight, so the mark lasts while its type is open.
    for (name, nacked) in &mut progress.nacked {
        nacked.may_be_retried = to_repair.contains(name) || (nacked.may_be_retried && is_open);
    }
    has_new_nack
}

fn listed_of<'a>(
    record: &'a DeliveryRecord,
    url: &'a TypeUrl,
) -> impl Iterator<Item = &'a RejectedResource> {
    let rejected = record.rejected.iter();
    rejected.filter(move |listed| listed.type_url == *url)
}

/// The history of a resource as if this turn were the first to list it. `progress` does not include the turn yet.
fn first_nack(
    listed: &RejectedResource,
    progress: &TypeProgress,
    step: &Step<'_>,
) -> NackedResource {
    let name = &listed.name;
    let kept = progress.answered_resource(name);
    let mut first = step.checkpoint;
    if step.lacks_model() {
        // A rollout sends a model before the publication with it exists.
        first.generation = first.generation.next();
    }
    // A client settles before it has requested all types, or the routes of a new listener. `kept` alone therefore does not prove
    // that it has an earlier version.
    let is_earlier = kept.is_none_or(|kept| kept.generation < first.generation);
    let had_resource = is_earlier && progress.has_acked;
    let acked = progress.answered_piece(name, None).filter(|_| had_resource);
    // While a transition delays the replacement of the NACKed version, the publication already has another one.
    let is_steered = step.lacks_model() && listed.is_published;
    let mut nacked = NackedResource {
        kept,
        first,
        acked: acked.map(|turn| turn.generation),
        newest: listed.is_published.then_some(step.generation()),
        substitute: is_steered.then(|| step.turn.published.clone()),
        waiting_hosts: WaitingHosts::new(),
        released_hosts: Vec::new(),
        message: own_message(listed, step),
        is_cause: listed.blame == Blame::Invalid,
        doubted_after: None,
        may_be_retried: false,
    };
    if let Some(hosts) = progress.waiting_hosts.get(name) {
        set_waiting_hosts(&mut nacked, hosts.clone(), name, step.record);
    }
    nacked
}

/// The history of a resource that the client still rejects for the same reason, after it has answered the whole type.
fn repeated(
    mut old: NackedResource,
    new: NackedResource,
    listed: &RejectedResource,
) -> NackedResource {
    if new.is_cause {
        old.doubted_after = None;
    } else if old.is_cause && old.doubted_after.is_none() {
        old.doubted_after = old.newest;
    }
    old.newest = old.newest.max(new.newest);
    if listed.is_published {
        old.substitute = new.substitute;
    }
    old
}

/// `hosts` were waiting in the version of the route configuration that the client keeps.
fn set_waiting_hosts(
    nacked: &mut NackedResource,
    hosts: WaitingHosts,
    name: &Name,
    record: &DeliveryRecord,
) {
    let released = hosts.keys().filter(|host| !record.is_waiting(name, host));
    nacked.released_hosts = released.cloned().collect();
    nacked.waiting_hosts = hosts;
}

/// The message of a NACK, without the entries that it has for other resources.
fn own_message(listed: &RejectedResource, step: &Step<'_>) -> Option<Arc<str>> {
    let message = listed.message.as_ref()?;
    let permitted = step.turn.permitted;
    let is_name = |text: &str| permitted.lookup(&listed.type_url, text).present().is_some();
    // No list names a mere suspect, and a large response has thousands of them.
    if listed.blame == Blame::Invalid
        && let Some(own) = NackText::read(message).only_entry_of(&listed.name, is_name)
    {
        return Some(own.into());
    }
    Some(Arc::clone(message))
}
