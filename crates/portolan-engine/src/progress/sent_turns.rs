//! Decides which publication the answers to a type have completed.
//!
//! The generation of an answered response is not enough: a reply has the newest generation even while that publication's changes are
//! paced, and a delta client can answer out of order. Each turn therefore notes what its responses complete, and that counts once the
//! client has answered them and all earlier ones. SotW, delta and split responses need no cases.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use portolan_core::Generation;
use portolan_core::internal::Checkpoint;

use crate::Nonce;

/// Heartbeats can add turns while an old response stays unanswered. Forgetting a turn only prolongs its waits.
const MAX_TURNS: usize = 64;

/// The turns with unanswered responses of one type, oldest first.
#[derive(Debug, Default)]
pub(super) struct SentTurns(VecDeque<SentTurn>);

#[derive(Clone, Copy, Debug)]
pub(super) struct SentTurn {
    /// The responses of the turn are those after this one, up to `last`.
    after: Nonce,
    last: Nonce,
    /// The publication from which they were built.
    pub(super) generation: Generation,
    /// Whether they may contain versions that this publication does not have. Their NACK is then not decisive for the publication.
    pub(super) has_delays: bool,
    /// The newest turn that had nothing to send beyond these responses.
    completes: Option<Checkpoint>,
    /// The oldest publication that their answers do not complete.
    open_since: Generation,
    /// Whether a delay has begun since `completes`. A later turn must not replace that one, which also covers the delayed resource.
    precedes_delay: bool,
}

impl SentTurn {
    /// The turn that has sent all changes to a settled client.
    pub(super) fn first(generation: Generation, after: Nonce, last: Nonce) -> Self {
        let mut turn = Self::new(generation, after, last);
        turn.complete(Checkpoint {
            turn: 0,
            generation,
        });
        turn
    }

    /// A turn whose responses complete nothing.
    pub(super) fn new(generation: Generation, after: Nonce, last: Nonce) -> Self {
        Self {
            after,
            last,
            generation,
            has_delays: false,
            completes: None,
            open_since: Generation::default(),
            precedes_delay: false,
        }
    }

    fn complete(&mut self, turn: Checkpoint) {
        self.completes = Some(turn);
        self.open_since = turn.generation.next();
    }
}

impl SentTurns {
    pub(super) fn push(&mut self, turn: SentTurn) {
        if self.0.len() == MAX_TURNS {
            self.0.pop_front();
        }
        self.0.push_back(turn);
    }

    /// This turn has nothing to send beyond the responses up to `newest`.
    pub(super) fn complete(&mut self, newest: Nonce, turn: Checkpoint) {
        let is_replaceable = |last: &SentTurn| newest <= last.last && !last.precedes_delay;
        if !self.0.back().is_some_and(is_replaceable) {
            self.push(SentTurn::new(turn.generation, newest, newest));
        }
        if let Some(last) = self.0.back_mut() {
            last.complete(turn);
        }
    }

    /// Adds work of the publication `since`. It can be in any response in flight, or still unsent.
    pub(super) fn reopen(&mut self, since: Generation) {
        for turn in &mut self.0 {
            turn.open_since = turn.open_since.min(since);
        }
    }

    pub(super) fn note_new_delay(&mut self) {
        if let Some(last) = self.0.back_mut() {
            last.precedes_delay = true;
        }
    }

    /// A transition delays changes of this publication.
    pub(super) fn note_delays(&mut self, generation: Generation) {
        for turn in &mut self.0 {
            turn.has_delays |= turn.generation == generation;
        }
    }

    /// The turn that has sent a response.
    pub(super) fn find(&self, nonce: Nonce) -> Option<&SentTurn> {
        let mut turns = self.0.iter();
        turns.find(|turn| turn.after < nonce && nonce <= turn.last)
    }

    /// Takes out the turns before the oldest unanswered response, and raises `open_since` by them. Returns the turns that they complete,
    /// oldest first.
    pub(super) fn take_answered(
        &mut self,
        oldest_awaited: Option<Nonce>,
        open_since: &mut Generation,
    ) -> Vec<Checkpoint> {
        let is_answered = |turn: &mut SentTurn| oldest_awaited.is_none_or(|old| turn.last < old);
        let mut completed = Vec::new();
        while let Some(turn) = self.0.pop_front_if(is_answered) {
            *open_since = turn.open_since.max(*open_since);
            let is_not_reopened = |own: &Checkpoint| own.generation < turn.open_since;
            completed.extend(turn.completes.filter(is_not_reopened));
        }
        completed
    }

    pub(super) fn clear(&mut self) {
        self.0 = VecDeque::new();
    }
}
