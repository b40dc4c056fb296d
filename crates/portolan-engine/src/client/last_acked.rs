use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use portolan_core::{Name, Resource, Selection};

/// How many NACKs one missing resource may cause: Envoy's unified mux has a watch for each `ConfigSource` of a name.
const PER_MISSING: usize = 4;

/// Most NACKs of the first responses of a stream that may be about resources which they lack.
const MAX_REPEATS: usize = 16;

/// The resources that a client ACKed last, of a type whose SotW responses hold every subscribed resource
/// ([`SotwMode::Complete`](portolan_core::SotwMode::Complete)). They replace newer versions that the client NACKed, and removed
/// resources as long as the client subscribes to them.
///
/// Envoy's unified mux NACKs a response once for each resource that it had received before and that the response lacks. Such
/// a NACK does not concern the resources in the response. So before a response lacks a resource, the server sends the ACKed
/// ones alone until the client ACKs them.
#[derive(Debug, Default)]
pub(crate) struct LastAcked {
    /// `None` if the client has not ACKed any response on this stream.
    acked: Option<Selection>,
    /// Resources that the client NACKed, of which it never ACKed a version. No response has lacked them since.
    unacked: BTreeSet<Name>,
    /// How many more NACKs of the ACKed resources alone may be about missing ones. At 0, the server clears `unacked` and stops restoring.
    expected: usize,
    /// How often the first response was repeated.
    repeats: usize,
}

/// Why a client NACKed a response with every subscribed resource.
#[derive(Debug)]
pub(crate) enum NackCause {
    /// One of these resources is invalid.
    Invalid(Vec<Name>),
    /// The response may lack a resource that the client has from an earlier stream. These must be sent once more.
    Missing(Vec<Name>),
    /// The response lacks a resource: the client had ACKed everything in it.
    Lacking,
}

impl LastAcked {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Resource> {
        self.acked.iter().flat_map(Selection::iter)
    }

    pub(crate) fn acked(&mut self, resources: Selection) {
        self.acked = Some(resources);
        self.unacked.clear();
    }

    pub(crate) fn has_acked(&self, resource: &Resource) -> bool {
        let acked = self
            .acked
            .as_ref()
            .and_then(|acked| acked.get(resource.name()));
        acked.is_some_and(|acked| acked.same_content(resource))
    }

    /// The client, with this number of subscribed names, NACKed a response with these resources.
    pub(crate) fn nacked(&mut self, sent: &Selection, subscribed: usize) -> NackCause {
        let acked = |name: &Name| self.acked.as_ref().and_then(|acked| acked.get(name));
        let fresh = sent.iter().filter(|resource| !self.has_acked(resource));
        let fresh: Vec<_> = fresh.map(|resource| resource.name().clone()).collect();
        if fresh.is_empty() {
            self.expected = self.expected.saturating_sub(1);
            if self.expected == 0 {
                self.unacked.clear();
            }
            return NackCause::Lacking;
        }
        let lacks = subscribed.saturating_sub(sent.len());
        let repeats = lacks.saturating_mul(PER_MISSING).min(MAX_REPEATS);
        if self.acked.is_none() && self.repeats < repeats {
            self.repeats += 1;
            return NackCause::Missing(fresh);
        }
        let unacked = fresh.iter();
        let unacked = unacked.filter(|name| acked(name).is_none());
        self.unacked.extend(unacked.cloned());
        self.expected = subscribed.saturating_add(1);
        NackCause::Invalid(fresh)
    }

    /// Whether the client would NACK these resources, because they lack one that it is subscribed to.
    pub(crate) fn is_lacking(
        &self,
        resources: &Selection,
        is_subscribed: impl Fn(&Name) -> bool,
    ) -> bool {
        let mut unacked = self.unacked.iter().filter(|name| is_subscribed(name));
        unacked.any(|name| resources.get(name).is_none())
    }

    /// Whether the ACKed resources must be sent alone, so that the client does not NACK later responses.
    pub(crate) fn must_restore(&self) -> bool {
        !self.unacked.is_empty() && self.iter().next().is_some()
    }
}

#[cfg(test)]
mod tests {
    use core::assert_matches;

    use portolan_core::well_known::SECRET;

    use super::*;

    fn secrets(secrets: &[(&str, &'static [u8])]) -> Selection {
        let secrets = secrets.iter();
        Selection::of(secrets.map(|(name, body)| {
            let secret = Resource::builder(SECRET, *name, *body).build();
            secret.expect("a name and a body")
        }))
    }

    fn invalid(cause: NackCause) -> Vec<Name> {
        match cause {
            NackCause::Invalid(names) => names,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn only_resources_that_were_never_acked_can_be_invalid() {
        let mut last = LastAcked::default();
        last.acked(secrets(&[("a", b"1"), ("b", b"1")]));
        let cause = last.nacked(&secrets(&[("a", b"2"), ("b", b"1")]), 2);
        assert_eq!(invalid(cause), ["a".into()]);
        assert!(!last.must_restore());
    }

    #[test]
    fn a_new_resource_that_was_nacked_is_missing_from_the_next_response() {
        let mut last = LastAcked::default();
        last.acked(secrets(&[("a", b"1")]));
        let cause = last.nacked(&secrets(&[("a", b"1"), ("b", b"1")]), 2);
        assert_eq!(invalid(cause), ["b".into()]);
        let acked = secrets(&[("a", b"1")]);
        assert!(last.is_lacking(&acked, |_| true) && !last.is_lacking(&acked, |_| false));
        for _ in 0..3 {
            assert!(last.must_restore());
            assert_matches!(last.nacked(&acked, 2), NackCause::Lacking);
        }
        assert!(
            !last.must_restore(),
            "a client that NACKs all is left alone"
        );
    }

    /// How often a client NACKs this response until it counts as invalid, if the client subscribes to so many names.
    fn repeats(last: &mut LastAcked, response: &Selection, subscribed: usize) -> usize {
        let nacks = core::iter::repeat_with(|| last.nacked(response, subscribed));
        let missing = |cause: &NackCause| matches!(cause, NackCause::Missing(_));
        nacks.take_while(missing).count()
    }

    #[test]
    fn a_first_response_is_repeated_for_each_watch_of_a_missing_resource() {
        let first = secrets(&[("a", b"1")]);
        for (subscribed, expected) in [(1, 0), (2, PER_MISSING), (3, 2 * PER_MISSING)] {
            let mut last = LastAcked::default();
            assert_eq!(repeats(&mut last, &first, subscribed), expected);
            assert_eq!(invalid(last.nacked(&first, subscribed)), ["a".into()]);
        }
        let many = repeats(&mut LastAcked::default(), &first, 1_000);
        assert_eq!(many, MAX_REPEATS);
    }

    #[test]
    fn a_response_is_not_repeated_once_the_client_acked_one_on_the_stream() {
        let mut last = LastAcked::default();
        last.acked(secrets(&[("a", b"1")]));
        assert_eq!(repeats(&mut last, &secrets(&[("a", b"2")]), 2), 0);
    }
}
