//! Delays resources that newly refer to delayed resources. Otherwise the client would wait for the missing resource, and
//! serve without it after its initial fetch timeout.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use portolan_core::Name;

use super::plan::Key;
use super::times::Limit;

/// Why a resource is delayed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Delay {
    /// When the time limit started: at the first delay of the chain.
    pub(super) since: Duration,
    /// The longest in the chain.
    pub(super) limit: Limit,
    /// The cluster that the resource refers to, directly or through other resources.
    pub(super) awaits: Name,
    /// The client NACKed such a cluster, so that the time limit does not run.
    pub(super) nacked: bool,
}

/// A new reference of a resource.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) referrer: Key,
    /// The type, and a name, a prefix of names that ends in `/`, or `*`.
    pub(super) target: Key,
}

pub(super) type Delays = BTreeMap<Key, Delay>;

/// Adds the referrers of delayed resources. `since` returns when the delay of a single resource started.
pub(super) fn follow(delays: &mut Delays, links: &[Link], since: impl Fn(&Key) -> Duration) {
    let mut known = 0;
    while known != delays.len() {
        known = delays.len();
        for Link { referrer, target } in links {
            let delay = matching(delays, target).next();
            if let Some(mut delay) = delay.map(|(_, delay)| delay.clone()) {
                delay.since = since(referrer);
                delays.entry(referrer.clone()).or_insert(delay);
            }
        }
    }
    share_clocks(delays, links);
}

/// The delayed resources that match the target of a reference.
fn matching<'a>(delays: &'a Delays, target: &'a Key) -> impl Iterator<Item = (&'a Key, &'a Delay)> {
    let (url, name) = target;
    let is_all = name.as_str() == "*";
    let first = if is_all { "".into() } else { name.clone() };
    let from_first = delays.range((url.clone(), first)..);
    from_first.take_while(move |((of, found), _)| {
        let has_prefix = name.ends_with('/') && found.starts_with(name.as_str());
        of == url && (is_all || has_prefix || found == name)
    })
}

/// Gives all resources of a chain the same time limit, so that their delays end together. A NACK only spreads to referrers.
fn share_clocks(delays: &mut Delays, links: &[Link]) {
    let mut neighbours: BTreeMap<Key, Vec<(Key, bool)>> = BTreeMap::new();
    for Link { referrer, target } in links {
        for (target, _) in matching(delays, target) {
            for (from, to, is_referrer) in [(target, referrer, true), (referrer, target, false)] {
                let list = neighbours.entry(from.clone()).or_default();
                list.push((to.clone(), is_referrer));
            }
        }
    }
    let mut changed: Vec<_> = neighbours.keys().collect();
    while let Some(key) = changed.pop() {
        for (neighbour, is_referrer) in &neighbours[key] {
            let (own, other) = (&delays[key], &delays[neighbour]);
            let shared = Delay {
                since: other.since.min(own.since),
                limit: other.limit.max(own.limit),
                nacked: other.nacked || (own.nacked && *is_referrer),
                awaits: other.awaits.clone(),
            };
            if shared != *other {
                delays.insert(neighbour.clone(), shared);
                changed.push(neighbour);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use portolan_core::TypeUrl;
    use portolan_core::well_known::{LISTENER, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST};

    use super::*;

    const fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    fn key(url: &TypeUrl, name: &str) -> Key {
        (url.clone(), name.into())
    }

    fn link(from: (&TypeUrl, &str), to: (&TypeUrl, &str)) -> Link {
        Link {
            referrer: key(from.0, from.1),
            target: key(to.0, to.1),
        }
    }

    fn delay(since: Duration, nacked: bool) -> Delay {
        let awaits = "c".into();
        Delay {
            since,
            limit: Limit::Full,
            awaits,
            nacked,
        }
    }

    fn delays(of: &[(&TypeUrl, &str, u64, bool)]) -> Delays {
        let mut delays = Delays::default();
        for (url, name, since, nacked) in of {
            delays.insert(key(url, name), delay(secs(*since), *nacked));
        }
        delays
    }

    #[test]
    fn resources_that_refer_to_a_delayed_resource_are_delayed_with_it() {
        let mut delays = delays(&[(&VIRTUAL_HOST, "r/h", 3, false)]);
        let links = [
            link((&LISTENER, "l"), (&SCOPED_ROUTE, "*")),
            link((&LISTENER, "other"), (&ROUTE, "r/")),
            link((&SCOPED_ROUTE, "s"), (&ROUTE, "r")),
            link((&ROUTE, "r"), (&VIRTUAL_HOST, "r/")),
            link((&ROUTE, "q"), (&VIRTUAL_HOST, "q/")),
        ];
        follow(&mut delays, &links, |_| secs(5));
        let names: Vec<_> = delays.keys().map(|(_, name)| name.as_str()).collect();
        assert_eq!(names.len(), 4);
        for (url, name) in [(&LISTENER, "l"), (&SCOPED_ROUTE, "s"), (&ROUTE, "r")] {
            assert_eq!(delays[&key(url, name)], delay(secs(3), false));
        }
    }

    #[test]
    fn a_chain_has_the_clock_of_its_first_delay_in_both_directions() {
        let late = [
            (&ROUTE, "q", 9, false),
            (&ROUTE, "r", 7, false),
            (&ROUTE, "s", 8, false),
        ];
        let mut delays = delays(&late);
        let links = [
            link((&LISTENER, "l"), (&ROUTE, "q")),
            link((&LISTENER, "l"), (&ROUTE, "r")),
        ];
        follow(&mut delays, &links, |_| secs(1));
        let since = |url: &TypeUrl, name| delays[&key(url, name)].since;
        assert_eq!(since(&LISTENER, "l"), secs(1));
        assert_eq!(since(&ROUTE, "q"), secs(1));
        assert_eq!(since(&ROUTE, "r"), secs(1));
        assert_eq!(since(&ROUTE, "s"), secs(8));
    }

    #[test]
    fn a_chain_may_wait_as_long_as_the_longest_of_its_delays() {
        let mut delays = delays(&[(&ROUTE, "q", 1, false), (&ROUTE, "r", 1, false)]);
        delays.get_mut(&key(&ROUTE, "q")).unwrap().limit = Limit::Nack;
        let links = [
            link((&LISTENER, "l"), (&ROUTE, "q")),
            link((&LISTENER, "l"), (&ROUTE, "r")),
        ];
        follow(&mut delays, &links, |_| secs(1));
        assert!(delays.values().all(|d| d.limit == Limit::Full));
    }

    #[test]
    fn a_nacked_cluster_removes_the_time_limit_of_its_referrers_only() {
        let late = [(&ROUTE, "bad", 1, true), (&ROUTE, "late", 2, false)];
        let mut delays = delays(&late);
        let links = [
            link((&LISTENER, "l"), (&SCOPED_ROUTE, "s")),
            link((&SCOPED_ROUTE, "s"), (&ROUTE, "bad")),
            link((&SCOPED_ROUTE, "s"), (&ROUTE, "late")),
        ];
        follow(&mut delays, &links, |_| secs(3));
        let nacked = |url: &TypeUrl, name| delays[&key(url, name)].nacked;
        assert!(nacked(&LISTENER, "l") && nacked(&SCOPED_ROUTE, "s"));
        assert!(!nacked(&ROUTE, "late"));
    }
}
