use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::Name;

/// A shorter lease is renewed as if it had this length, so that it does not keep the stream busy.
const MIN_LEASE: Duration = Duration::from_millis(100);

/// The load assignments with `endpoint_stale_after`. Envoy discards their endpoints unless the server re-sends them in time.
///
/// Unlike a TTL, such a lease is a part of the resource. It applies to every Envoy, and a heartbeat does not extend it.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    /// Most streams have none.
    schedule: Option<Box<Schedule>>,
    /// Whether the schedule includes the assignments that the client has from an earlier stream.
    pub(crate) includes_resumed: bool,
}

#[derive(Debug, Default)]
struct Schedule {
    renewals: BTreeMap<Name, Renewal>,
    /// No renewal is due before this time. `None` while `is_due` is set.
    next: Option<Duration>,
    is_due: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Renewal {
    /// From this time on, the assignment joins the response that renews another one.
    earliest: Duration,
    /// Half of the lease, so that one renewal may be late.
    latest: Duration,
}

impl Leases {
    /// Notes that an assignment with this lease was sent.
    pub(crate) fn start(&mut self, name: &Name, lease: Duration, now: Duration) {
        let lease = lease.max(MIN_LEASE);
        let renewal = Renewal {
            earliest: now.saturating_add(lease / 8 * 3),
            latest: now.saturating_add(lease / 2),
        };
        let schedule = self.schedule.get_or_insert_default();
        schedule.renewals.insert(name.clone(), renewal);
        if !schedule.is_due && schedule.next.is_none_or(|next| renewal.latest < next) {
            schedule.next = Some(renewal.latest);
        }
    }

    /// Makes the renewal of an assignment due at once, unless it is scheduled already.
    pub(crate) fn renew_now(&mut self, name: &Name) {
        let schedule = self.schedule.get_or_insert_default();
        if !schedule.renewals.contains_key(name) {
            schedule.renewals.insert(name.clone(), Renewal::default());
            schedule.next = None;
            schedule.is_due = true;
        }
    }

    /// When to call [`expire`](Self::expire).
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.schedule.as_ref()?.next
    }

    /// Returns once for each deadline that it has passed.
    pub(crate) fn expire(&mut self, now: Duration) -> bool {
        let Some(schedule) = &mut self.schedule else {
            return false;
        };
        let expires = schedule.next.take_if(|next| *next <= now).is_some();
        schedule.is_due |= expires;
        expires
    }

    /// Takes the names out of the schedule that need a renewal now. Only `start` or `renew_now` schedules them again.
    pub(crate) fn take_due(&mut self, now: Duration) -> Vec<Name> {
        let mut due = Vec::new();
        let Some(schedule) = self.schedule.as_mut().filter(|schedule| schedule.is_due) else {
            return due;
        };
        for (name, renewal) in &schedule.renewals {
            if renewal.earliest <= now {
                due.push(name.clone());
            }
        }
        schedule
            .renewals
            .retain(|_, renewal| now < renewal.earliest);
        schedule.next = schedule
            .renewals
            .values()
            .map(|renewal| renewal.latest)
            .min();
        schedule.is_due = false;
        due
    }
}
