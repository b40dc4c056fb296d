//! Decides a wait for a stream that has not settled, from the [progress](ClientProgress) that its session has last reported.
//!
//! A wait for publication 5 ends when no outstanding work can belong to 5 or an earlier publication:
//!
//! | event | outstanding work, with its oldest publication |
//! |---|---|
//! | 5 adds a cluster, and moves a route to it | cluster response (5), delayed route (5) |
//! | 6 changes another cluster, which is paced | the same, and unsent clusters (6) |
//! | the client ACKs the cluster | cluster response (6), route response (5) |
//! | the client ACKs the route | cluster response (6) |

use std::collections::BTreeSet;
use std::sync::Arc;

use portolan_core::internal::{Blame, ClientProgress, Delays, RejectedVersion, TypeProgress};
use portolan_core::well_known::CLUSTER;
use portolan_core::{Generation, Name, Snapshot, TypeUrl};

use super::outcome::{NodeOutcome, Rejection};

/// The maximum number of different messages that an outcome has for one type.
const MAX_MESSAGES: usize = 8;

/// The publication that a wait expects the nodes of one group to answer.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) generation: Generation,
    /// The content of the publication, if known. A stream that skips from publication 4 to 7 cannot tell which of 5, 6 and 7 made a
    /// change, so without the content all these changes count for 5.
    pub(crate) snapshot: Option<Snapshot>,
    pub(crate) removals: DelayedRemovals,
}

/// Which of the removals that a transition delays a wait includes.
#[derive(Clone, Debug)]
pub(crate) enum DelayedRemovals {
    All,
    OfClusters(Arc<BTreeSet<Name>>),
}

impl DelayedRemovals {
    fn includes(&self, url: &TypeUrl, name: &Name) -> bool {
        match self {
            Self::All => true,
            Self::OfClusters(clusters) => *url == CLUSTER && clusters.contains(name),
        }
    }
}

/// The outcome of a wait, or `None` while it is pending. A NACK does not wait for the other types.
pub(crate) fn outcome(progress: &ClientProgress, target: &Target) -> Option<NodeOutcome> {
    let loaded = progress.loaded()?;
    if loaded < target.generation {
        return None;
    }
    let nacks = own_types(progress).filter_map(|of_type| nack(of_type, target, loaded));
    if let Some(nack) = nacks.reduce(NodeOutcome::and) {
        return Some(nack);
    }
    let is_acked = |of_type: &TypeProgress| {
        of_type.open_since > target.generation
            && !of_type.rejects_existing()
            && blocking_delays(progress, of_type, target).next().is_none()
    };
    if !own_types(progress).all(is_acked) {
        return None;
    }
    if loaded == target.generation {
        return Some(NodeOutcome::Acked);
    }
    Some(NodeOutcome::Superseded {
        by: loaded,
        rejections: Vec::new(),
    })
}

/// The delayed removals that keep a wait pending. `None` if it is also pending for another reason.
pub(crate) fn only_removals(
    progress: &ClientProgress,
    target: &Target,
) -> Option<Vec<(TypeUrl, Name)>> {
    let without_removals = Target {
        generation: target.generation,
        snapshot: target.snapshot.clone(),
        removals: DelayedRemovals::OfClusters(Arc::default()),
    };
    if !outcome(progress, &without_removals)?.is_accepted() {
        return None;
    }
    let mut removals = Vec::new();
    for of_type in own_types(progress) {
        for name in blocking_delays(progress, of_type, target) {
            removals.push((of_type.url.clone(), name.clone()));
        }
    }
    Some(removals)
}

/// The NACKs because of which a stream rejects resources.
pub(crate) fn rejections(progress: &ClientProgress) -> Vec<Rejection> {
    let mut all: Vec<_> = own_types(progress).flat_map(rejections_of).collect();
    if all.is_empty() {
        // An empty list would make a superseded publication look accepted.
        for of_type in own_types(progress) {
            if let Some(nack) = &of_type.last_nack
                && !of_type.rejected.is_empty()
            {
                all.push(Rejection::new(of_type.url.clone(), nack.message.clone()));
            }
        }
    }
    all
}

fn own_types(progress: &ClientProgress) -> impl Iterator<Item = &TypeProgress> {
    progress.types.iter().filter(|of_type| !of_type.is_foreign)
}

/// The outcome if the client has NACKed a type in the target or a later publication.
fn nack(progress: &TypeProgress, target: &Target, loaded: Generation) -> Option<NodeOutcome> {
    // The client NACKs a resource for a cluster or a secret that it has yet to accept. Its answer to the repair decides.
    if progress.awaits_repair {
        return None;
    }
    // Without a newer publication, the rejected resources decide soon. The session may still resolve the NACK by re-sending some.
    if let Some(nack) = &progress.last_nack
        && nack.is_decisive
        && (target.generation..loaded).contains(&nack.sent_in)
    {
        let rejections = vec![Rejection::new(progress.url.clone(), nack.message.clone())];
        return Some(nacked_in(nack.sent_in, target, rejections));
    }

    // If one cause has a fix on its way, the others may only have shared its response.
    let is_conclusive = causes(progress).all(|RejectedVersion { listed, .. }| {
        listed.is_published && !listed.is_unsent && !listed.is_draining
    });
    if progress.open_since <= target.generation || !is_conclusive {
        return None;
    }
    let rejections = rejections_of(progress);
    if rejections.is_empty() {
        return None;
    }
    let sent_in = progress.last_nack.as_ref().map(|nack| nack.sent_in);
    let is_unchanged = sent_in <= Some(target.generation) && has_causes(target, progress);
    let publication = if is_unchanged {
        target.generation
    } else {
        loaded
    };
    Some(nacked_in(publication, target, rejections))
}

fn nacked_in(publication: Generation, target: &Target, rejections: Vec<Rejection>) -> NodeOutcome {
    if publication == target.generation {
        return NodeOutcome::Nacked { rejections };
    }
    NodeOutcome::Superseded {
        by: publication,
        rejections,
    }
}

fn causes(progress: &TypeProgress) -> impl Iterator<Item = &RejectedVersion> {
    let rejected = progress.rejected.iter();
    rejected.filter(|rejected| rejected.listed.blame != Blame::Applied)
}

/// Whether the target is known to have the NACKed version of each cause.
fn has_causes(target: &Target, progress: &TypeProgress) -> bool {
    let Some(snapshot) = &target.snapshot else {
        return false;
    };
    causes(progress).all(|cause| {
        let expected = snapshot.lookup(&progress.url, &cause.listed.name).present();
        expected.is_some_and(|expected| expected.same_content(&cause.version))
    })
}

/// The known messages of a type, each once.
fn rejections_of(progress: &TypeProgress) -> Vec<Rejection> {
    let mut rejections: Vec<Rejection> = Vec::new();
    for message in causes(progress).filter_map(|cause| cause.listed.message.as_ref()) {
        let is_new = rejections.iter().all(|known| known.message() != &**message);
        if is_new && rejections.len() < MAX_MESSAGES {
            rejections.push(Rejection::new(progress.url.clone(), message.clone()));
        }
    }
    rejections
}

/// The delays of a type that a wait for the target must include.
fn blocking_delays<'a>(
    progress: &'a ClientProgress,
    of_type: &'a TypeProgress,
    target: &'a Target,
) -> impl Iterator<Item = &'a Name> {
    of_type.delays.iter().flat_map(move |delays| {
        let blocking = delays.since.iter().filter(move |(name, since)| {
            // A client that has answered everything subscribes to none of the delayed updates.
            let is_unsubscribed = progress.is_answered && delays.published.contains(name);
            **since <= target.generation
                && !is_unsubscribed
                && differs_from_target(delays, &of_type.url, name, target)
        });
        blocking.map(|(name, _)| name)
    })
}

/// Whether a delay keeps the client from the target's version of a resource, or from a removal that the wait includes.
fn differs_from_target(delays: &Delays, url: &TypeUrl, name: &Name, target: &Target) -> bool {
    let of_target = target.snapshot.as_ref().and_then(|all| all.set(url));
    let expected = of_target.unwrap_or(&delays.published);
    match (expected.entry(name), delays.permitted.held(name)) {
        (Some(expected), Some(kept)) => !expected.same_content(kept),
        (Some(_), None) => true,
        (None, Some(_)) => target.removals.includes(url, name),
        (None, None) => false,
    }
}
