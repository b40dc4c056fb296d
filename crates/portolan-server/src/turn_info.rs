use std::time::Instant;

use portolan_core::Generation;

/// Describes one *turn*, in which a stream loads a publication and compares it with the resources that it has sent.
#[derive(Clone, Copy, Debug)]
pub struct TurnInfo {
    pub(crate) generation: Generation,
    pub(crate) previous: Option<Generation>,
    /// The newest publication up to which nothing affected the stream since `previous`.
    pub(crate) skipped: Option<Generation>,
    pub(crate) noticed: Option<tokio::time::Instant>,
    pub(crate) outcome: TurnOutcome,
}

impl TurnInfo {
    /// The publication.
    #[must_use]
    pub fn generation(&self) -> Generation {
        self.generation
    }

    /// Whether the stream loads this publication for the first time. It loads again after each request.
    #[must_use]
    pub fn is_first_load(&self) -> bool {
        self.previous
            .is_none_or(|previous| previous < self.generation)
    }

    /// Number of publications that the stream skipped since its last turn, because a newer one followed. The count
    /// starts at the first publication that affected the stream.
    #[must_use]
    pub fn superseded(&self) -> u64 {
        let since = |previous: Generation| self.generation.get().saturating_sub(previous.get());
        self.previous
            .max(self.skipped)
            .map_or(0, |previous| since(previous).saturating_sub(1))
    }

    /// The time when the source notified the server of this publication. If there were several notifications since the
    /// last turn, this is the first. `None` if the publication is older than the stream, or was already loaded.
    #[must_use]
    pub fn noticed(&self) -> Option<Instant> {
        self.noticed.map(tokio::time::Instant::into_std)
    }

    /// The result of the turn.
    #[must_use]
    pub fn outcome(&self) -> TurnOutcome {
        self.outcome
    }
}

/// The result of a turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TurnOutcome {
    /// There are changes, and the first response follows.
    Answered,
    /// All changes wait until the client has read an earlier response.
    Paced,
    /// There are no changes for this stream.
    Unchanged,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(previous: Option<u64>, generation: u64) -> TurnInfo {
        let number = |n| (0..n).fold(Generation::default(), |generation, _| generation.next());
        TurnInfo {
            generation: number(generation),
            previous: previous.map(number),
            skipped: None,
            noticed: None,
            outcome: TurnOutcome::Unchanged,
        }
    }

    #[test]
    fn publications_before_the_first_turn_are_not_superseded() {
        assert_eq!(turn(None, 7).superseded(), 0);
        assert!(turn(None, 7).is_first_load());
    }

    #[test]
    fn publications_between_two_turns_are_superseded() {
        assert_eq!(turn(Some(3), 4).superseded(), 0);
        assert_eq!(turn(Some(3), 7).superseded(), 3);
        assert_eq!(turn(Some(3), 3).superseded(), 0);
        assert!(!turn(Some(3), 3).is_first_load());
    }
}
