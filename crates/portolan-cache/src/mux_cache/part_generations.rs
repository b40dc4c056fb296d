use std::collections::VecDeque;

use portolan_core::Generation;

/// Maximum number of stored publications with responses that are not settled.
const SENT: usize = 256;

/// Maximum number of stored publications without a response.
const UNSENT: usize = 8;

/// The generations of the parts for each recent publication of a stream.
#[derive(Debug, Default)]
pub(super) struct Trail(VecDeque<Mark>);

#[derive(Debug)]
struct Mark {
    generation: Generation,
    parts: Box<[Option<Generation>]>,
    sent: bool,
}

impl Trail {
    /// Records that `generation` consists of these publications of the parts.
    pub(super) fn push(&mut self, generation: Generation, parts: Box<[Option<Generation>]>) {
        self.0.push_back(Mark {
            generation,
            parts,
            sent: false,
        });
        let unsent = self.0.iter().filter(|mark| !mark.sent).count();
        if unsent > UNSENT {
            let first = self.0.iter().position(|mark| !mark.sent);
            first.map(|at| self.0.remove(at));
        } else if self.0.len() > SENT + UNSENT {
            self.0.pop_front();
        }
    }

    /// The generations of the parts, or `None` if they are no longer stored.
    pub(super) fn at(&self, generation: Generation) -> Option<&[Option<Generation>]> {
        let at = self.find(generation)?;
        Some(&self.0[at].parts)
    }

    /// Records that a response was built from `generation`, so that an ACK or NACK will follow.
    pub(super) fn note_sent(&mut self, generation: Generation) {
        if let Some(at) = self.find(generation) {
            self.0[at].sent = true;
        }
    }

    /// Removes all earlier publications after the stream settled on `generation`.
    pub(super) fn settle(&mut self, generation: Generation) {
        let before = self.0.partition_point(|mark| mark.generation < generation);
        self.0.drain(..before);
    }

    fn find(&self, generation: Generation) -> Option<usize> {
        self.0
            .binary_search_by_key(&generation, |mark| mark.generation)
            .ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn generation(number: u64) -> Generation {
        (0..number).fold(Generation::default(), |last, _| last.next())
    }

    fn walk(trail: &mut Trail, numbers: std::ops::RangeInclusive<u64>, sent: bool) {
        for number in numbers {
            let number = generation(number);
            trail.push(number, [Some(number)].into());
            if sent {
                trail.note_sent(number);
            }
        }
    }

    #[test]
    fn publications_with_a_response_are_stored_longer_but_not_indefinitely() {
        let mut trail = Trail::default();
        walk(&mut trail, 1..=1, true);
        walk(&mut trail, 2..=1_000, false);
        assert!(trail.at(generation(1)).is_some());
        assert_eq!(trail.0.len(), 1 + UNSENT);
        walk(&mut trail, 1_001..=2_000, true);
        assert!(trail.at(generation(1)).is_none());
        assert!(trail.at(generation(2_000)).is_some());
        assert!(trail.0.len() <= SENT + UNSENT);
        trail.settle(generation(1_999));
        assert_eq!(trail.0.len(), 2);
    }
}
