//! Tracks the resources that are behind the rest of their type, because they are delayed or newly requested.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;

use portolan_core::internal::{Checkpoint, Delays, TypeProgress, WaitingHosts};
use portolan_core::well_known::{ROUTE, VIRTUAL_HOST};
use portolan_core::{Generation, Name, Resource};

use super::sent_turns::SentTurns;
use super::turn::Step;

/// If a name matches more resources than this, its request reopens their whole type.
const MAX_MATCHES: usize = 256;

/// Tags new delays with `new_since`. Returns the oldest tag of the delays that have ended.
pub(super) fn update_delays(
    progress: &mut TypeProgress,
    sent: &mut SentTurns,
    step: &Step<'_>,
    new_since: Generation,
) -> Option<Generation> {
    let published = step.turn.published.set(&progress.url)?;
    let permitted = step.turn.permitted.set(&progress.url)?;
    // A gateway can have thousands of delayed removals, so an unchanged list must cost nothing.
    let is_unchanged = |delays: &Arc<Delays>| {
        delays.published.same_content(published) && delays.permitted.same_content(permitted)
    };
    if progress.delays.as_ref().is_some_and(is_unchanged) {
        return None;
    }

    let earlier = progress.delays.take();
    let mut since = BTreeMap::new();
    if published.id() != permitted.id() {
        for name in published.diff_from(permitted).names() {
            let known = earlier.as_ref().and_then(|delays| delays.since.get(name));
            if known.is_none() {
                sent.note_new_delay();
            }
            since.insert(name.clone(), known.copied().unwrap_or(new_since));
        }
    }
    let earlier = earlier.iter().flat_map(|delays| &delays.since);
    let ended = earlier.filter(|(name, _)| !since.contains_key(*name));
    let oldest_ended = ended.map(|(_, since)| *since).min();
    if !since.is_empty() {
        progress.delays = Some(Arc::new(Delays {
            since,
            published: published.clone(),
            permitted: permitted.clone(),
        }));
    }
    oldest_ended
}

/// Advances a type to this turn or, if it is open, to the newest of the `completed` turns. Its delayed resources stay behind.
pub(super) fn advance(progress: &mut TypeProgress, completed: &[Checkpoint], step: &Step<'_>) {
    let record = step.record;
    let url = &progress.url;
    let is_open = step.is_open(url);
    let acked = completed.last().copied();
    let mut answered = Some(step.checkpoint);
    let mut behind = BTreeMap::new();
    if is_open {
        answered = progress.answered.max(acked);
        // A resource that was delayed or newly requested is in an unanswered response, so it stays behind the rest of its type.
        for name in progress.behind.keys() {
            let mut last = progress.answered_resource(name);
            // A mix counts as delayed throughout, so `acked` does not show which response first had its other hosts.
            if !record.is_mixed(url, name) {
                last = last.max(acked);
            }
            if last < answered {
                behind.insert(name.clone(), last);
            }
        }
    }
    for (of, name) in &record.delayed_updates {
        if of != url || record.is_mixed(url, name) {
            continue;
        }
        // On a busy listener, the next delay begins before the client has answered the previous version.
        let since = progress.delays.as_ref().and_then(|all| all.since.get(name));
        let is_before_delay = |turn: &&Checkpoint| Some(&turn.generation) < since;
        let acked = completed.iter().rfind(is_before_delay).copied();
        behind.insert(name.clone(), progress.answered_resource(name).max(acked));
    }

    if *url == ROUTE {
        // A host whose wait has ended stays behind until the client has answered its route configuration.
        let mut waiting = progress.waiting_hosts.clone();
        waiting.retain(|name, _| is_open || behind.contains_key(name));
        for host in &record.waiting_hosts {
            let last = progress.answered_piece(&host.route_configuration, Some(&host.name));
            let entry = waiting.entry(host.route_configuration.clone());
            let hosts: &mut WaitingHosts = entry.or_default();
            hosts.insert(host.name.clone(), last);
        }
        progress.waiting_hosts = waiting;
    }
    progress.is_open = is_open;
    progress.answered = answered;
    progress.behind = behind;
}

/// Reopens the resources that the client has just requested. It has answered no version of them, whatever it has answered of their
/// type.
pub(super) fn reopen_requested(progress: &mut TypeProgress, step: &Step<'_>) {
    // Each new stream has answered nothing, and needs no entry for each of its names.
    if !progress.is_open || progress.answered.is_none() {
        return;
    }
    let published = step.turn.published.set(&progress.url);
    for (url, name) in step.turn.requested_names() {
        if *url == progress.url && name.as_str() == "*" {
            progress.answered = None;
        }
        let Some(set) = published else {
            continue;
        };
        if *url == progress.url {
            reopen(progress, set.identified_by(name));
        } else if *url == ROUTE && progress.url == VIRTUAL_HOST && step.is_open(&ROUTE) {
            // Envoy has ACKed and ignored the hosts that arrived before their route configuration, so the session re-sends them.
            reopen(progress, set.starting_with(&format!("{name}/")));
        }
    }
}

fn reopen<'a>(progress: &mut TypeProgress, resources: impl Iterator<Item = &'a Resource>) {
    for (count, resource) in resources.enumerate() {
        if count == MAX_MATCHES || progress.answered.is_none() {
            progress.answered = None;
            return;
        }
        progress.behind.insert(Name::clone(resource.name()), None);
    }
}
