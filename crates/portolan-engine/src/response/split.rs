use alloc::collections::VecDeque;
use alloc::vec::Vec;

use portolan_core::internal::split_by_len;
use portolan_core::{Name, Resource, ResponseSplit, Selection};

use super::{Encoding, Payload};
use crate::client::{Client, ResponseNames};

/// The length of a removed or missing name in a response, besides the name itself.
const NAME_OVERHEAD: usize = 16;

impl Client {
    /// The number of parts over which a response is [spread](Payload::spread).
    pub(super) fn spread(&self, at: usize, payload: &Payload) -> usize {
        let state = &self.types[at];
        // The parts must leave room among the responses in flight, or a NACK would arrive for a forgotten one.
        let max = self.stream.config.limits().unacked() / 4;
        if state.nacked.false_acks.is_some() && state.in_flight.awaited().count() <= 2 * max {
            payload.resources.len().min(max).max(1)
        } else {
            1
        }
    }
}

impl Payload {
    /// The approximate length in a message. It is never too low.
    pub(super) fn encoded_len(&self, encoding: Encoding) -> usize {
        let missing = self.missing.iter().chain(&self.missing);
        let names = self.removed.iter().chain(missing).map(name_len);
        encoding.len(&self.resources) + names.sum::<usize>()
    }

    /// Splits the response into parts of at most `max` bytes, as far as that is possible. No other response of the type is sent
    /// between them, and they are paced together.
    pub(super) fn split(
        self,
        encoding: Encoding,
        rule: ResponseSplit,
        max: usize,
    ) -> VecDeque<Self> {
        if rule == ResponseSplit::Never || self.encoded_len(encoding) <= max {
            return VecDeque::from([self]);
        }
        let reason = self.reason;
        let resources = encoding.split(self.resources, max).into_iter();
        let resources = resources.filter(|part| !part.is_empty());
        let resources = resources.map(|part| Self::new(reason, part));
        let removed = split_by_len(self.removed, max, name_len).into_iter();
        let removed = removed.map(|removed| Self {
            names: ResponseNames::Names(removed.clone()),
            removed,
            ..Self::new(reason, Selection::none())
        });
        let missing = split_by_len(self.missing, max / 2, name_len).into_iter();
        let missing = missing.map(|missing| Self {
            missing,
            ..Self::new(reason, Selection::none())
        });
        let mut parts: VecDeque<_> = match rule {
            ResponseSplit::RemovalsFirst => removed.chain(resources).chain(missing).collect(),
            _ => resources.chain(missing).chain(removed).collect(),
        };
        // The first part brings the resends that new resources need.
        for part in &mut parts {
            part.fresh = Selection::none();
        }
        if let Some(first) = parts.front_mut() {
            first.fresh = self.fresh;
        }
        parts
    }

    /// Spreads the resources over at most `max` parts. If re-sent resources prove nothing, only the first answer can tell which
    /// one is invalid.
    pub(super) fn spread(mut self, max: usize) -> VecDeque<Self> {
        let resources: Vec<_> = self.resources.iter().cloned().collect();
        let mut chunks = resources.chunks(resources.len().div_ceil(max).max(1));
        let select = |chunk: &[Resource]| Selection::of(chunk.to_vec());
        let Some(first) = chunks.next() else {
            return VecDeque::from([self]);
        };
        let names = first.iter().map(Resource::name).chain(&self.removed);
        let mut names: Vec<_> = names.cloned().collect();
        names.sort_unstable();
        self.resources = select(first);
        self.names = ResponseNames::Names(names);
        let reason = self.reason;
        let rest = chunks.map(|chunk| Self {
            fresh: Selection::none(),
            ..Self::new(reason, select(chunk))
        });
        [self].into_iter().chain(rest).collect()
    }
}

fn name_len(name: &Name) -> usize {
    name.len() + NAME_OVERHEAD
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use portolan_core::internal::EntryForm;

    use super::*;
    use crate::Reason;

    /// The length of each of [`names`].
    const EACH: usize = 4 + NAME_OVERHEAD;

    fn names(count: usize) -> Vec<Name> {
        vec![Name::from("name"); count]
    }

    /// The numbers of removed and missing names in each part.
    fn parts(removed: usize, missing: usize, max: usize) -> Vec<(usize, usize)> {
        let payload = Payload {
            missing: names(missing),
            removed: names(removed),
            ..Payload::new(Reason::Reply, Selection::none())
        };
        let encoding = Encoding {
            form: EntryForm::Delta,
            timed: false,
        };
        let parts = payload.split(encoding, ResponseSplit::RemovalsLast, max);
        let lens = |part: &Payload| (part.removed.len(), part.missing.len());
        parts.iter().map(lens).collect()
    }

    #[test]
    fn a_part_has_as_many_names_as_fit() {
        assert_eq!(parts(5, 0, 5 * EACH), [(5, 0)]);
        assert_eq!(parts(5, 0, 5 * EACH - 1), [(4, 0), (1, 0)]);
        assert_eq!(parts(7, 0, 3 * EACH), [(3, 0), (3, 0), (1, 0)]);
    }

    #[test]
    fn a_missing_name_needs_the_length_of_two() {
        assert_eq!(parts(0, 5, 10 * EACH), [(0, 5)]);
        assert_eq!(parts(0, 5, 4 * EACH), [(0, 2), (0, 2), (0, 1)]);
        assert_eq!(parts(1, 2, 4 * EACH), [(0, 2), (1, 0)]);
        assert_eq!(parts(1, 2, 5 * EACH), [(1, 2)]);
    }
}
