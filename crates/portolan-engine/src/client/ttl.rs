use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use portolan_core::{Generation, Name, Resource, Version};

/// Shortest time between two refreshes of a resource, however short its TTL is.
const MIN_PERIOD: Duration = Duration::from_millis(10);

/// The resources of one type that the client deletes when their TTL ends. Empty on streams without TTLs.
#[derive(Debug, Default)]
pub(crate) struct Ttls {
    ttls: BTreeMap<Name, Ttl>,
    /// The same names, by the time of their next refresh.
    due: BTreeSet<(Duration, Name)>,
    /// Version and publication of the newest response that was no heartbeat. A refresh of single resources repeats both.
    newest: Option<(Version, Generation)>,
    /// Whether `poll_due` reported the first refresh, so that it is no deadline any longer.
    is_reported: bool,
}

/// The TTL of a resource that the client has.
#[derive(Clone, Debug)]
pub(crate) struct Ttl {
    /// The version that the client was sent.
    pub(crate) version: Version,
    pub(crate) ttl: Duration,
    /// When the TTL was sent last.
    sent: Duration,
    due: Duration,
    /// Whether a heartbeat does not suffice.
    needs_body: bool,
}

impl Ttl {
    /// Whether a heartbeat extends the TTL: the client has not deleted the resource yet.
    pub(crate) fn accepts_heartbeat(&self, now: Duration) -> bool {
        !self.needs_body && now < self.sent.saturating_add(self.ttl)
    }
}

impl Ttls {
    pub(crate) fn is_empty(&self) -> bool {
        self.ttls.is_empty()
    }

    /// The resource was sent, with a TTL or without one.
    pub(crate) fn sent(&mut self, resource: &Resource, now: Duration) {
        self.start(resource, now, period(resource.ttl()), false);
    }

    /// The client has the resource, and its TTL changed, or was sent on an earlier stream (`resumed`). Schedules a refresh if
    /// one is needed.
    pub(crate) fn update(&mut self, resource: &Resource, now: Duration, resumed: bool) {
        match (resource.ttl(), self.ttls.get(resource.name()).cloned()) {
            (new, Some(old)) if new == Some(old.ttl) => {}
            (_, Some(old)) => self.put(resource.name(), Ttl { due: now, ..old }),
            (Some(_), None) => self.start(resource, now, Duration::ZERO, !resumed),
            (None, None) => {}
        }
    }

    /// A heartbeat was sent.
    pub(crate) fn extend(&mut self, name: &Name, mut entry: Ttl, ttl: Duration, now: Duration) {
        entry.ttl = ttl;
        entry.sent = now;
        self.postpone(name, entry, now);
    }

    /// Schedules the next refresh without a heartbeat, because another response will hold the resource.
    pub(crate) fn postpone(&mut self, name: &Name, mut entry: Ttl, now: Duration) {
        entry.due = now.saturating_add(period(Some(entry.ttl)));
        self.put(name, entry);
    }

    pub(crate) fn put(&mut self, name: &Name, entry: Ttl) {
        self.remove(name);
        // Another refresh may be the first now.
        self.is_reported = false;
        self.due.insert((entry.due, name.clone()));
        self.ttls.insert(name.clone(), entry);
    }

    pub(crate) fn remove(&mut self, name: &Name) {
        if let Some(entry) = self.ttls.remove(name) {
            self.due.remove(&(entry.due, name.clone()));
        }
    }

    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Takes out the first resource whose refresh is due by `until`. Its refreshes end unless the caller puts it back or sends its body.
    pub(crate) fn pop(&mut self, until: Duration) -> Option<(Name, Ttl)> {
        self.due.first().filter(|(due, _)| *due <= until)?;
        self.is_reported = false;
        let (_, name) = self.due.pop_first()?;
        let entry = self.ttls.remove(&name)?;
        Some((name, entry))
    }

    /// How much too early a resource may be refreshed together with the first one.
    pub(crate) fn slack(&self) -> Duration {
        let first = self.due.first().and_then(|(_, name)| self.ttls.get(name));
        first.map_or(Duration::ZERO, |entry| entry.ttl / 8)
    }

    pub(crate) fn is_due(&self, now: Duration) -> bool {
        self.due.first().is_some_and(|(due, _)| *due <= now)
    }

    /// When the next refresh is due, unless [`poll_due`](Self::poll_due) reported it.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        let (due, _) = self.due.first().filter(|_| !self.is_reported)?;
        Some(*due)
    }

    /// Reports once that a refresh is due.
    pub(crate) fn poll_due(&mut self, now: Duration) -> bool {
        let expires = !self.is_reported && self.is_due(now);
        self.is_reported |= expires;
        expires
    }

    pub(crate) fn newest(&self) -> Option<&(Version, Generation)> {
        self.newest.as_ref()
    }

    pub(crate) fn set_newest(&mut self, version: Version, generation: Generation) {
        self.newest = Some((version, generation));
    }

    /// The client NACKed a heartbeat: it may have deleted resources.
    pub(crate) fn require_bodies(&mut self) {
        for entry in self.ttls.values_mut() {
            entry.needs_body = true;
        }
    }

    fn start(&mut self, resource: &Resource, now: Duration, wait: Duration, needs_body: bool) {
        let Some(ttl) = resource.ttl() else {
            return self.remove(resource.name());
        };
        let entry = Ttl {
            version: resource.version().clone(),
            ttl,
            sent: now,
            due: now.saturating_add(wait),
            needs_body,
        };
        self.put(resource.name(), entry);
    }
}

/// The time between two refreshes: half of the TTL, so that one may be late.
fn period(ttl: Option<Duration>) -> Duration {
    ttl.map_or(MIN_PERIOD, |ttl| (ttl / 2).max(MIN_PERIOD))
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::RUNTIME;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn resource(name: &str, seconds: u32) -> Resource {
        let builder = Resource::builder(RUNTIME, name, &b""[..]);
        builder.ttl(SECOND * seconds).build().unwrap()
    }

    #[test]
    fn a_refresh_is_due_at_half_of_the_ttl_and_reported_once() {
        let mut ttls = Ttls::default();
        ttls.sent(&resource("a", 4), SECOND);
        assert_eq!(ttls.deadline(), Some(SECOND * 3));
        assert!(!ttls.poll_due(SECOND * 2));
        assert!(ttls.poll_due(SECOND * 3));
        assert!(!ttls.poll_due(SECOND * 3));
        assert_eq!(ttls.deadline(), None);
        let (name, entry) = ttls.pop(SECOND * 3).unwrap();
        assert!(entry.accepts_heartbeat(SECOND * 4) && !entry.accepts_heartbeat(SECOND * 5));
        ttls.extend(&name, entry, SECOND * 4, SECOND * 3);
        assert_eq!(ttls.deadline(), Some(SECOND * 5));
    }

    #[test]
    fn sending_a_resource_postpones_its_refresh() {
        let mut ttls = Ttls::default();
        ttls.sent(&resource("a", 4), SECOND);
        ttls.sent(&resource("a", 4), SECOND * 2);
        assert_eq!(ttls.deadline(), Some(SECOND * 4));
        let forever = Resource::builder(RUNTIME, "a", &b""[..]).build().unwrap();
        ttls.sent(&forever, SECOND * 3);
        assert!(ttls.is_empty() && ttls.deadline().is_none());
    }

    #[test]
    fn a_postponed_refresh_is_due_again_after_half_of_the_ttl() {
        let mut ttls = Ttls::default();
        ttls.sent(&resource("a", 4), SECOND);
        let (name, entry) = ttls.pop(SECOND * 3).unwrap();
        ttls.postpone(&name, entry, SECOND * 3);
        assert_eq!(ttls.deadline(), Some(SECOND * 5));
        ttls.clear();
        assert!(ttls.is_empty() && ttls.deadline().is_none());
    }

    #[test]
    fn only_a_changed_ttl_is_sent_at_once() {
        let mut ttls = Ttls::default();
        ttls.sent(&resource("a", 4), SECOND);
        ttls.update(&resource("a", 4), SECOND * 2, true);
        assert!(!ttls.is_due(SECOND * 2));
        ttls.update(&resource("a", 8), SECOND * 2, true);
        assert!(ttls.is_due(SECOND * 2));
    }

    #[test]
    fn the_shortest_ttl_does_not_keep_a_stream_busy() {
        let mut ttls = Ttls::default();
        let builder = Resource::builder(RUNTIME, "a", &b""[..]);
        let brief = builder.ttl(Duration::from_nanos(1)).build().unwrap();
        ttls.sent(&brief, SECOND);
        assert_eq!(ttls.deadline(), Some(SECOND + MIN_PERIOD));
    }
}
