//! Detects the responses that a polling Envoy does not apply. With REST, Envoy sends no NACK, and repeats its old version.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::sync::Mutex;

use portolan_core::internal::lock;

/// After this number of equal responses, a lost response is no likely explanation.
pub(crate) const ATTEMPTS: u8 = 3;

/// The maximum number of subscriptions. Beyond it, all counts restart, which removes those of disconnected clients.
const MAX_SUBSCRIPTIONS: usize = 200_000;

/// For each subscription that is out of date: the last pair of versions, and how often it occurred. Only hashes are stored.
#[derive(Debug, Default)]
pub(crate) struct IgnoredFetches(Mutex<HashMap<u64, (u64, u8)>>);

impl IgnoredFetches {
    /// Counts a response with the version `sent` to a request with the version `applied`. Returns `true` once, when the
    /// client has ignored [`ATTEMPTS`] such responses.
    pub(crate) fn count(&self, subscription: impl Hash, applied: &str, sent: &str) -> bool {
        let mut counts = lock(&self.0);
        let key = counts.hasher().hash_one(subscription);
        if applied == sent {
            counts.remove(&key);
            return false;
        }
        if counts.len() == MAX_SUBSCRIPTIONS {
            counts.clear();
        }
        let versions = counts.hasher().hash_one((applied, sent));
        let ignored = match counts.get(&key) {
            Some((last, ignored)) if *last == versions => ignored.saturating_add(1),
            _ => 0,
        };
        counts.insert(key, (versions, ignored));
        ignored == ATTEMPTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_version_is_reported_once() {
        let ignored = IgnoredFetches::default();
        for sent in ["2", "3"] {
            let reported = (0..300).filter(|_| ignored.count("a", "1", sent));
            assert_eq!(reported.collect::<Vec<_>>(), [3]);
        }
    }

    #[test]
    fn a_client_that_applies_versions_or_restarts_is_not_reported() {
        let ignored = IgnoredFetches::default();
        for polls in [[("1", "2"), ("2", "1")], [("", "1"), ("1", "1")]] {
            for (applied, sent) in polls.repeat(5) {
                assert!(!ignored.count("a", applied, sent));
            }
        }
    }
}
