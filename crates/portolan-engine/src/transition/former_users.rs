//! Tracks the previous versions of referrers that the client may still use, by the resources that only they refer to.

use alloc::collections::BTreeMap;
use core::time::Duration;

use portolan_core::{Draining, Name, ResourceSet, TypeUrl};

use super::ClientState;
use super::changes::TypeChange;
use super::context::Context;
use super::plan::Key;
use crate::Variant;

/// The references that permitted changes dropped.
#[derive(Debug, Default)]
pub(super) struct FormerUsers {
    /// By the referenced resource and the referrer. A referrer with unknown references has no referenced resource.
    users: BTreeMap<(Option<Key>, Key), User>,
    /// When the next entry can change: at any time while the client has not ACKed a change.
    review_at: Duration,
    /// Since when the server waits for the answers that confirm the versions of a reconnect that [may hide a NACK](may_hide_nack).
    unconfirmed: Option<Duration>,
}

/// Whether the version of a type can cover resources that the client NACKed. A SotW response to names need not have all of
/// them, but its ACK makes the client report the version of the whole set.
fn may_hide_nack(client: &dyn ClientState) -> bool {
    client.subscription().variant() == Variant::Sotw && !client.is_wildcard()
}

#[derive(Clone, Copy, Debug)]
struct User {
    stage: Stage,
    /// When the stage began. For `Sent`, this is the time at which the change was permitted.
    since: Duration,
    /// Connections continue with the previous version after the ACK.
    drains: bool,
}

/// The progress of the change that dropped a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Unsent,
    Sent,
    Nacked,
    Acked,
}

/// Why the client may still use one resource.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    /// It NACKed the change of a user.
    pub(super) is_nacked: bool,
    /// Since when it has not answered the change of a user.
    pub(super) unanswered: Option<Duration>,
    /// The end of the grace period and drain time of the ACKed changes.
    pub(super) until: Option<Duration>,
    pub(super) drains: bool,
}

impl FormerUsers {
    /// Notes the references that the client's resources lose from the last plan to `permitted`.
    pub(super) fn add(
        &mut self,
        cx: &Context<'_>,
        change: &TypeChange<'_>,
        permitted: &ResourceSet,
    ) {
        self.add_other_streams(cx, change, permitted);
        let Some(client) = change.client else { return };
        // A client that subscribes to both types by name, such as gRPC, has no connections of replaced listeners.
        let has_wildcard =
            client.is_wildcard() || cx.clusters().is_some_and(|clusters| clusters.is_wildcard());
        let drains = change.resource_type.draining() == Draining::KeepsVersion && has_wildcard;
        permitted.for_each_dropped_reference(&change.from, cx.config.references(), |dropped| {
            let is_delayable = |url| {
                url == cx.cluster_type.url() || cx.referrers().any(|state| state.url() == url)
            };
            if is_delayable(dropped.target()) && change.was_subscribed(dropped.referrer()) {
                let target = (dropped.target().clone(), dropped.name().clone());
                self.insert(cx, Some(target), change.key(dropped.referrer()), drains);
            }
        });
        let unknown = change
            .from
            .pending()
            .filter(|name| !permitted.is_pending(name));
        for name in unknown.filter(|name| change.was_subscribed(name)) {
            self.insert(cx, None, change.key(name), drains);
        }
    }

    /// Notes the removed clusters of resources that another stream delivers. This stream does not see their ACK, so the grace
    /// period starts now.
    fn add_other_streams(
        &mut self,
        cx: &Context<'_>,
        change: &TypeChange<'_>,
        permitted: &ResourceSet,
    ) {
        let url = cx.cluster_type.url();
        let Some(published) = cx.target.set(url) else {
            return;
        };
        if !cx.clusters().is_some_and(|clusters| clusters.is_wildcard()) {
            return;
        }
        permitted.for_each_dropped_reference(&change.from, cx.config.references(), |dropped| {
            let parents = || cx.referrers_of(change.url(), dropped.referrer());
            if dropped.target() == url
                && !change.was_subscribed(dropped.referrer())
                && !published.contains(dropped.name())
                && parents().any(|parent| parent.reference().is_on_own_stream())
            {
                let user = User {
                    stage: Stage::Acked,
                    since: cx.now,
                    drains: false,
                };
                let target = (url.clone(), dropped.name().clone());
                self.users
                    .insert((Some(target), change.key(dropped.referrer())), user);
                self.review_at = Duration::ZERO;
            }
        });
    }

    /// Notes that the client's resources of a whole type are unknown, and are replaced.
    pub(super) fn add_unknown(&mut self, cx: &Context<'_>, url: &TypeUrl) {
        self.insert(cx, None, (url.clone(), "*".into()), true);
    }

    /// Notes that the client has referrers of this type from an earlier stream.
    pub(super) fn add_resumed(&mut self, cx: &Context<'_>, client: &dyn ClientState) {
        if may_hide_nack(client) {
            self.unconfirmed.get_or_insert(cx.now);
        }
    }

    /// Follows the answers to the first responses of a reconnect. If the client NACKs a resource there, it uses a version
    /// with unknown references. Returns whether the last answer has arrived.
    fn confirm(&mut self, cx: &Context<'_>) -> bool {
        let mut is_answered = true;
        for client in cx.referrers().filter(|client| may_hide_nack(*client)) {
            for name in client.unreplaced().names() {
                let referrer = (None, (client.url().clone(), name.clone()));
                if client.uses_previous(&name) && !self.users.contains_key(&referrer) {
                    let drains = client.resource_type().draining() == Draining::KeepsVersion;
                    self.insert(cx, None, referrer.1, drains);
                }
            }
            let is_due =
                client.delivered().base().is_none() && cx.target.set(client.url()).is_some();
            is_answered &= !is_due && client.oldest_in_flight().is_none();
        }
        self.unconfirmed.take_if(|_| is_answered).is_some()
    }

    fn insert(&mut self, cx: &Context<'_>, target: Option<Key>, referrer: Key, drains: bool) {
        let user = User {
            stage: Stage::Unsent,
            since: cx.now,
            drains,
        };
        self.users.insert((target, referrer), user);
        self.review_at = Duration::ZERO;
    }

    pub(super) fn needs_review(&self, now: Duration) -> bool {
        self.unconfirmed.is_some() || (!self.users.is_empty() && self.review_at <= now)
    }

    /// Follows the client's answers, and forgets users whose time is over. `is_sent` is set if all permitted changes were
    /// sent. Returns whether a change newly counts as ACKed.
    pub(super) fn review(&mut self, cx: &Context<'_>, is_sent: bool) -> bool {
        if !self.needs_review(cx.now) {
            return false;
        }
        let mut has_ack = self.unconfirmed.is_some() && self.confirm(cx);
        let mut review_at = Duration::MAX;
        self.users.retain(|(_, (url, name)), user| {
            let stage = match (user.stage, cx.requested(url)) {
                (Stage::Acked, _) => Stage::Acked,
                // The client has not requested the type, so no answer will arrive.
                (_, None) => return false,
                (_, Some(client)) if client.uses_previous(name) => Stage::Nacked,
                (Stage::Unsent, _) if !is_sent => Stage::Unsent,
                (_, Some(client)) if client.awaits(name) => Stage::Sent,
                _ => Stage::Acked,
            };
            // The limit for a silent client counts from the permission, not from the sending.
            let was_just_sent = user.stage == Stage::Unsent && stage == Stage::Sent;
            if stage != user.stage && !was_just_sent {
                user.since = cx.now;
                has_ack |= stage == Stage::Acked;
            }
            user.stage = stage;
            let end = user.end(cx);
            review_at = review_at.min(if stage == Stage::Acked { end } else { cx.now });
            cx.now < end
        });
        self.review_at = review_at;
        if self.users.is_empty() {
            // An emptied map keeps its root node, which would be a large part of an idle stream's memory.
            self.users = BTreeMap::new();
        }
        has_ack
    }

    /// Sums up the users of a resource, or with `None` those with unknown references.
    pub(super) fn usage(&self, cx: &Context<'_>, target: Option<Key>, mut usage: Usage) -> Usage {
        if target.is_none() {
            usage.unanswered = usage.unanswered.max(self.unconfirmed);
        }
        let first = (target, (TypeUrl::from_static(""), Name::from("")));
        let users = self.users.range(&first..);
        for (_, user) in users.take_while(|((target, _), _)| *target == first.0) {
            usage.drains |= user.drains;
            match user.stage {
                Stage::Nacked => usage.is_nacked = true,
                Stage::Acked => usage.until = usage.until.max(Some(user.end(cx))),
                _ => usage.unanswered = usage.unanswered.max(Some(user.since)),
            }
        }
        usage
    }

    /// Whether the client uses a previous version that refers to the resource, because it NACKed the next one.
    pub(super) fn is_used_after_nack(&self, cx: &Context<'_>, key: Key) -> bool {
        self.usage(cx, Some(key), Usage::default()).is_nacked
    }
}

impl User {
    /// When the user no longer delays a removal, unless the client answers.
    fn end(&self, cx: &Context<'_>) -> Duration {
        let times = cx.times;
        self.since.saturating_add(match self.stage {
            Stage::Nacked => Duration::MAX,
            Stage::Unsent | Stage::Sent => times.max_removal_delay(),
            Stage::Acked if self.drains => times.drain_time().saturating_add(times.grace_period()),
            Stage::Acked => times.grace_period(),
        })
    }
}
