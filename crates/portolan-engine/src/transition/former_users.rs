//! Tracks the previous versions of referrers that the client may still use, by the resources that only they refer to.
//!
//! Suppose a plan permits a new `main` that no longer refers to `v1`. The old `main` is then a *former user* of `v1`. A removal of `v1`,
//! by this publication or a later one, waits for it:
//!
//! | the new `main` is | the old one counts |
//! |---|---|
//! | not sent, or not answered | up to the limit for a silent client |
//! | NACKed | without a limit |
//! | ACKed | for the grace period, and a listener also for the drain time, unless `v1` is a [deleted backend](super::deleted_backends) |

use alloc::collections::BTreeMap;
use core::time::Duration;

use portolan_core::{Draining, Name, ResourceSet, TypeUrl};

use super::changes::TypeChange;
use super::client_state::ClientState;
use super::context::{Context, Key};
use super::deleted_backends::DeletedBackends;
use crate::Variant;

/// The references that permitted changes dropped.
#[derive(Debug, Default)]
pub(super) struct FormerUsers {
    users: BTreeMap<DroppedReference, User>,
    /// When the next entry can change: at any time while the client has not ACKed a change.
    review_at: Duration,
    /// Since when the server waits for the answers that confirm the versions of a reconnect that [may hide a NACK](may_hide_nack).
    unconfirmed_since: Option<Duration>,
}

/// Sorted by the target, so that the users of one resource are adjacent.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct DroppedReference {
    /// `None` if the references of the previous version are unknown. It then counts as a user of each cluster.
    target: Option<Key>,
    referrer: Key,
}

/// Why the client may still use one resource.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    /// It NACKed the change of a user. The removal then waits without a time limit.
    pub(super) is_nacked: bool,
    /// Since when it has not answered the change of a user.
    pub(super) unanswered: Option<Duration>,
    /// The end of the grace period and drain time of the ACKed changes.
    pub(super) until: Option<Duration>,
    /// One of the users is a listener whose connections drain. This only selects the reported reason, because `until` includes the drain
    /// time.
    pub(super) drains: bool,
}

impl FormerUsers {
    /// Notes the references that the client's resources lose from the last plan to `permitted`.
    pub(super) fn add(
        &mut self,
        cx: &Context<'_>,
        change: &TypeChange<'_>,
        permitted: &ResourceSet,
        deleted: &DeletedBackends,
    ) {
        self.add_other_streams(cx, change, permitted);
        let Some(client) = change.client else { return };
        // A client that subscribes to both types by name, such as gRPC, has no connections of replaced listeners.
        let has_wildcard = client.is_wildcard() || cx.has_cluster_wildcard();
        let drains = change.resource_type.draining() == Draining::KeepsVersion && has_wildcard;
        let user = User::unsent(cx, drains);
        permitted.for_each_dropped_reference(&change.from, cx.config.references(), |dropped| {
            if can_delay_removal(cx, dropped.target()) && change.was_subscribed(dropped.referrer())
            {
                let target = (dropped.target().clone(), dropped.name().clone());
                let is_deleted =
                    dropped.target() == cx.cluster_type.url() && deleted.contains(dropped.name());
                let user = User::unsent(cx, drains && !is_deleted);
                self.insert(Some(target), change.key(dropped.referrer()), user);
            }
        });
        for name in change.from.pending() {
            // This plan replaces or removes a version from an earlier stream, which may have referred to anything.
            if !permitted.is_pending(name) && change.was_subscribed(name) {
                self.insert(None, change.key(name), user);
            }
        }
    }

    /// Notes the removed clusters of resources that another stream delivers.
    fn add_other_streams(
        &mut self,
        cx: &Context<'_>,
        change: &TypeChange<'_>,
        permitted: &ResourceSet,
    ) {
        let Some(published) = cx.published_clusters() else {
            return;
        };
        if !cx.has_cluster_wildcard() {
            return;
        }
        let url = cx.cluster_type.url();
        // This stream does not see the ACK, so the grace period starts at once.
        let user = User {
            stage: DropStage::Acked,
            since: cx.now,
            drains: false,
        };
        permitted.for_each_dropped_reference(&change.from, cx.config.references(), |dropped| {
            let referrer = dropped.referrer();
            if dropped.target() != url
                || change.was_subscribed(referrer)
                || published.contains(dropped.name())
            {
                return;
            }
            let mut parents = cx.referrers_of(change.url(), referrer);
            if parents.any(|parent| parent.reference().is_on_own_stream()) {
                let target = (url.clone(), dropped.name().clone());
                self.insert(Some(target), change.key(referrer), user);
            }
        });
    }

    /// Notes that the client's resources of a whole type are unknown, and are replaced.
    pub(super) fn add_unknown_type(&mut self, cx: &Context<'_>, url: &TypeUrl) {
        self.insert(None, (url.clone(), "*".into()), User::unsent(cx, true));
    }

    /// Notes that the client has referrers of this type from an earlier stream.
    pub(super) fn add_resumed(&mut self, cx: &Context<'_>, client: &dyn ClientState) {
        if may_hide_nack(client) {
            self.unconfirmed_since.get_or_insert(cx.now);
        }
    }

    fn insert(&mut self, target: Option<Key>, referrer: Key, user: User) {
        self.users
            .insert(DroppedReference { target, referrer }, user);
        self.review_at = Duration::ZERO;
    }

    pub(super) fn needs_review(&self, now: Duration) -> bool {
        self.unconfirmed_since.is_some() || (!self.users.is_empty() && self.review_at <= now)
    }

    /// Follows the client's answers, and forgets users whose time is over. `is_all_sent` is set if all permitted changes were
    /// sent. Returns whether a change newly counts as ACKed.
    pub(super) fn review(&mut self, cx: &Context<'_>, is_all_sent: bool) -> bool {
        if !self.needs_review(cx.now) {
            return false;
        }
        let mut has_new_ack = false;
        if self.unconfirmed_since.is_some() && self.confirm_resumed(cx) {
            self.unconfirmed_since = None;
            has_new_ack = true;
        }
        let mut review_at = Duration::MAX;
        self.users.retain(|reference, user| {
            let Some(stage) = user.current_stage(cx, &reference.referrer, is_all_sent) else {
                return false;
            };
            if stage == DropStage::Acked && user.stage != DropStage::Acked {
                has_new_ack = true;
            }
            user.enter(stage, cx.now);
            let end = user.end(cx);
            // After the ACK only the time matters. Before, each request may bring the answer.
            let next_change = if stage == DropStage::Acked {
                end
            } else {
                cx.now
            };
            review_at = review_at.min(next_change);
            cx.now < end
        });
        self.review_at = review_at;
        if self.users.is_empty() {
            // An emptied map keeps its root node, which would be a large part of an idle stream's memory.
            self.users = BTreeMap::new();
        }
        has_new_ack
    }

    /// Follows the answers to the first responses of a reconnect. Returns whether all of them have arrived.
    fn confirm_resumed(&mut self, cx: &Context<'_>) -> bool {
        let mut is_answered = true;
        for client in cx.referrers() {
            if !may_hide_nack(client) {
                continue;
            }
            for name in client.unreplaced().names() {
                if !client.uses_previous(&name) {
                    continue;
                }
                // The client NACKs the version that it reported, so it uses an older one with unknown references.
                let reference = DroppedReference {
                    target: None,
                    referrer: (client.url().clone(), name),
                };
                if !self.users.contains_key(&reference) {
                    let drains = client.resource_type().draining() == Draining::KeepsVersion;
                    self.insert(None, reference.referrer, User::unsent(cx, drains));
                }
            }
            let is_unsent =
                client.delivered().base().is_none() && cx.target.set(client.url()).is_some();
            if is_unsent || client.oldest_in_flight().is_some() {
                is_answered = false;
            }
        }
        is_answered
    }

    /// Sums up the users with unknown references, which apply to each cluster.
    pub(super) fn unknown_usage(&self, cx: &Context<'_>) -> Usage {
        let unconfirmed = Usage {
            unanswered: self.unconfirmed_since,
            ..Usage::default()
        };
        self.add_up(cx, None, unconfirmed)
    }

    /// Adds the users of a cluster to the [unknown ones](Self::unknown_usage).
    pub(super) fn usage(&self, cx: &Context<'_>, cluster: Key, unknown: Usage) -> Usage {
        self.add_up(cx, Some(cluster), unknown)
    }

    /// Whether the client uses a previous version that refers to the resource, because it NACKed the next one.
    pub(super) fn is_used_after_nack(&self, cx: &Context<'_>, key: Key) -> bool {
        self.add_up(cx, Some(key), Usage::default()).is_nacked
    }

    /// Whether the client has ACKed each change that dropped a reference to the resource.
    pub(super) fn has_acked_all(&self, cx: &Context<'_>, key: Key) -> bool {
        let usage = self.add_up(cx, Some(key), Usage::default());
        !usage.is_nacked && usage.unanswered.is_none()
    }

    fn add_up(&self, cx: &Context<'_>, target: Option<Key>, mut usage: Usage) -> Usage {
        if self.users.is_empty() {
            // The bound of the search would be allocated.
            return usage;
        }
        let first = DroppedReference {
            target,
            referrer: (TypeUrl::from_static(""), Name::from("")),
        };
        for (reference, user) in self.users.range(&first..) {
            if reference.target != first.target {
                break;
            }
            usage.drains |= user.drains;
            match user.stage {
                DropStage::Unsent | DropStage::Sent => {
                    usage.unanswered = usage.unanswered.max(Some(user.since))
                }
                DropStage::Nacked => usage.is_nacked = true,
                DropStage::Acked => usage.until = usage.until.max(Some(user.end(cx))),
            }
        }
        usage
    }
}

/// The previous version of one referrer.
#[derive(Clone, Copy, Debug)]
struct User {
    stage: DropStage,
    /// When the stage began. For `Sent`, this is the time at which the change was permitted.
    since: Duration,
    /// Connections continue with the previous version after the ACK.
    drains: bool,
}

/// The progress of the change that dropped a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DropStage {
    Unsent,
    Sent,
    Nacked,
    Acked,
}

impl User {
    fn unsent(cx: &Context<'_>, drains: bool) -> Self {
        Self {
            stage: DropStage::Unsent,
            since: cx.now,
            drains,
        }
    }

    /// The stage according to the client's answers, or `None` if no answer will arrive because the type is not requested.
    fn current_stage(
        &self,
        cx: &Context<'_>,
        (url, name): &Key,
        is_all_sent: bool,
    ) -> Option<DropStage> {
        if self.stage == DropStage::Acked {
            // The answers to later versions of the referrer do not bring this one back.
            return Some(DropStage::Acked);
        }
        let client = cx.requested(url)?;
        if client.uses_previous(name) {
            Some(DropStage::Nacked)
        } else if self.stage == DropStage::Unsent && !is_all_sent {
            // No response awaits an answer yet, which must not be mistaken for an ACK.
            Some(DropStage::Unsent)
        } else if client.awaits(name) {
            Some(DropStage::Sent)
        } else {
            Some(DropStage::Acked)
        }
    }

    fn enter(&mut self, stage: DropStage, now: Duration) {
        // The limit for a silent client counts from the permission, not from the sending.
        let was_just_sent = self.stage == DropStage::Unsent && stage == DropStage::Sent;
        if stage != self.stage && !was_just_sent {
            self.since = now;
        }
        self.stage = stage;
    }

    /// When the user no longer delays a removal, unless the client answers.
    fn end(&self, cx: &Context<'_>) -> Duration {
        let times = cx.times;
        let duration = match self.stage {
            DropStage::Nacked => Duration::MAX,
            DropStage::Unsent | DropStage::Sent => times.max_removal_delay(),
            DropStage::Acked if self.drains => {
                times.drain_time().saturating_add(times.grace_period())
            }
            DropStage::Acked => times.grace_period(),
        };
        self.since.saturating_add(duration)
    }
}

/// Whether a former user can delay the removal of resources of this type. Endpoints follow their clusters instead.
fn can_delay_removal(cx: &Context<'_>, url: &TypeUrl) -> bool {
    url == cx.cluster_type.url() || cx.referrers().any(|state| state.url() == url)
}

/// Whether the version of a type can cover resources that the client NACKed. A SotW response to names need not have all of
/// them, but its ACK makes the client report the version of the whole set.
fn may_hide_nack(client: &dyn ClientState) -> bool {
    client.subscription().variant() == Variant::Sotw && !client.is_wildcard()
}
