//! Decides when a reconnecting client that subscribes to clusters by name is sent clusters.
//!
//! Suppose a gRPC client has a route to `v1`, and while it is disconnected the route moves to `v2` and `v1` is removed. The client
//! reconnects and requests `v1` first. A response would delete `v1` under the old route. So the server sends the listener and the
//! route, and answers the request for clusters when the client has ACKed them and has requested `v2`.

use core::time::Duration;

use portolan_core::{Reference, Strength, TypeUrl};

use crate::Variant;
use crate::transition::client_state::ClientState;
use crate::transition::context::Context;
use crate::transition::times::RESUME_TIME;

/// Whether the first response with clusters waits until the client has ACKed its routes. The client deletes a subscribed
/// cluster that is missing in this response, although its previous routes may still refer to the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::transition) enum RoutesFirst {
    #[default]
    No,
    /// The client reconnected, and has clusters from an earlier stream.
    Reconnected,
    Waits {
        since: Duration,
        /// When the client had ACKed all routes that it requested so far.
        acked: Option<Duration>,
        /// When to review the response again.
        deadline: Option<Duration>,
    },
}

/// The client's progress with its listeners and routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RouteProgress {
    /// Some are not sent or not ACKed yet.
    InFlight,
    /// The client has not requested all resources that they refer to. It may do so soon, or never.
    Acked,
    /// The client has requested all resources that they refer to.
    Complete,
}

impl RoutesFirst {
    /// Decides whether the response with clusters waits.
    pub(in crate::transition) fn delays(
        &mut self,
        cx: &Context<'_>,
        clusters: &dyn ClientState,
    ) -> bool {
        if !deletes_any(cx, clusters) {
            *self = Self::No;
        }
        self.review(progress(cx), cx.now, cx.times.max_update_delay())
    }

    /// Whether the client has answered the listeners and routes for which the response waits.
    pub(in crate::transition) fn is_outdated(&self, cx: &Context<'_>) -> bool {
        self.awaits_acks() && progress(cx) != RouteProgress::InFlight
    }

    /// The response waits for `limit` at most, and for [`RESUME_TIME`] at most after the client ACKed all its routes.
    fn review(&mut self, progress: RouteProgress, now: Duration, limit: Duration) -> bool {
        let (since, acked) = match *self {
            Self::No => return false,
            Self::Reconnected => (now, None),
            Self::Waits { since, acked, .. } => (since, acked),
        };
        let end = since.saturating_add(limit);
        let (acked, until) = match progress {
            RouteProgress::InFlight => (None, end),
            RouteProgress::Acked => {
                // The client may never request the remaining resources, so it only gets a short time.
                let acked = acked.unwrap_or(now);
                (Some(acked), acked.saturating_add(RESUME_TIME).min(end))
            }
            RouteProgress::Complete => (None, now),
        };
        if until <= now {
            *self = Self::No;
            return false;
        }
        *self = Self::Waits {
            since,
            acked,
            deadline: Some(until),
        };
        true
    }

    /// Whether a response waits, and the client had not ACKed its routes at the last review.
    pub(in crate::transition) fn awaits_acks(&self) -> bool {
        matches!(self, Self::Waits { acked: None, .. })
    }

    /// Whether it is time to review the response again. Returns `true` once.
    pub(in crate::transition) fn expire(&mut self, now: Duration) -> bool {
        match self {
            Self::Waits { deadline, .. } => deadline.take_if(|at| *at <= now).is_some(),
            _ => false,
        }
    }

    pub(in crate::transition) fn deadline(&self) -> Option<Duration> {
        match self {
            Self::Waits { deadline, .. } => *deadline,
            _ => None,
        }
    }
}

/// Whether the client is subscribed by name to a cluster that was removed. In delta, this only applies to clusters that the
/// client listed in its first request, because it has no others.
fn deletes_any(cx: &Context<'_>, clusters: &dyn ClientState) -> bool {
    let Some(published) = cx.target.set(clusters.url()) else {
        return false;
    };
    let subscription = clusters.subscription();
    for name in subscription.names().missing_in(published).iter() {
        // The name can be an alias or a glob.
        let exists = subscription.resolve(published, name).next().is_some();
        if !exists && (subscription.variant() == Variant::Sotw || clusters.delivered().claims(name))
        {
            return true;
        }
    }
    false
}

fn progress(cx: &Context<'_>) -> RouteProgress {
    for client in cx.referrers() {
        if let Some(set) = cx.target.set(client.url())
            && !client.has_answered(set)
        {
            return RouteProgress::InFlight;
        }
    }
    let route_type = cx.route_type();
    // If no subscribed referrer exists, the client has yet to request its listener.
    let mut progress = RouteProgress::Acked;
    for client in cx.referrers() {
        let Some(set) = cx.target.set(client.url()) else {
            continue;
        };
        for referrer in client.subscription().named(set) {
            let references = cx.facts(referrer).references();
            if references
                .iter()
                .any(|reference| is_unrequested(cx, route_type, reference))
            {
                return RouteProgress::Acked;
            }
            progress = RouteProgress::Complete;
        }
    }
    progress
}

/// Whether a reference names a cluster or a route configuration that the client needs, and has not requested.
fn is_unrequested(cx: &Context<'_>, route_type: Option<&TypeUrl>, reference: &Reference) -> bool {
    let url = reference.target();
    let is_cluster_or_routes = url == cx.cluster_type.url() || Some(url) == route_type;
    if reference.strength() != Strength::Hard || !is_cluster_or_routes {
        return false;
    }
    match cx.requested(url) {
        Some(client) => !client.subscription().covers_name(reference.name()),
        None => true,
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::RouteProgress::{Acked, Complete, InFlight};
    use super::*;

    /// Reviews a response at these times, in seconds. Returns for each time whether the response waits.
    fn waits(reviews: &[(u64, RouteProgress)]) -> Vec<bool> {
        let secs = Duration::from_secs;
        let mut first = RoutesFirst::Reconnected;
        let review =
            |(now, progress): &(u64, RouteProgress)| first.review(*progress, secs(*now), secs(20));
        reviews.iter().map(review).collect()
    }

    #[test]
    fn clusters_wait_until_the_client_requested_the_clusters_of_its_routes() {
        let reviews = [(0, InFlight), (5, InFlight), (6, Complete), (6, InFlight)];
        assert_eq!(waits(&reviews), [true, true, false, false]);
    }

    #[test]
    fn a_client_has_a_second_after_its_ack_to_request_more() {
        assert_eq!(waits(&[(0, InFlight), (7, Acked)]), [true, true]);
        let reviews = [(0, InFlight), (7, Acked), (8, Acked)];
        assert_eq!(waits(&reviews), [true, true, false]);
        let reviews = [(0, Acked), (0, InFlight), (7, Acked), (8, Acked)];
        assert_eq!(waits(&reviews), [true, true, true, false]);
    }

    #[test]
    fn clusters_wait_20_seconds_at_most() {
        let reviews = [(0, InFlight), (19, InFlight), (20, InFlight)];
        assert_eq!(waits(&reviews), [true, true, false]);
    }
}
