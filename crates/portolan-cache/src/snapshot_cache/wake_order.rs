use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::task::Waker;

use portolan_core::{Generation, Publication, Settlement, ViewId};

use super::changes::Changes;
use super::subscribers::{Slot, Subscribers, Visit};

/// A stream keeps the snapshot that it last loaded in memory. After one to two times this many changed resources, it is due
/// for a wake-up although none of them affects it.
pub(super) const MAX_BEHIND: usize = 1_024;

/// The newest publication of the group, if it has data.
pub(super) type Current<'a> = Option<&'a Arc<Publication>>;

/// The streams of a group, and the order in which they are woken.
///
/// A stream *sleeps* from a load until it is woken. It is *narrow* if it wakes by name, and *broad* if each
/// publication does. It only becomes narrow while it has the newest publication, so it cannot miss a change.
#[derive(Debug, Default)]
pub(super) struct StreamTable {
    entries: Vec<Option<StreamEntry>>,
    free: Vec<Slot>,
    /// The sleeping streams of each kind, by the generation that they loaded.
    broad: BTreeSet<(Generation, Slot)>,
    narrow: BTreeSet<(Generation, Slot)>,
    /// The number of narrow streams, including those that do not sleep.
    narrow_len: usize,
    pub(super) subscribers: Subscribers,
    /// The last publication that affected all streams.
    everything: Generation,
    aging: Aging,
    /// Broad, affected and aged streams are woken round-robin, so that no kind delays another.
    kind: u8,
}

#[derive(Debug)]
struct StreamEntry {
    view: ViewId,
    waker: Arc<Waker>,
    /// The newest generation when the stream last loaded, or when it was opened.
    seen: Generation,
    wakes_by_name: bool,
    /// From the wake-up to the next load: the newest publication up to which nothing affected the stream.
    skipped: Option<Arc<Publication>>,
    /// The publication on which the stream last settled, and that settlement extended over skipped ones. The status and the waits read it
    /// instead of waking the stream, so a generation that is too new is a false ACK.
    settled: Option<(Generation, Settlement)>,
}

/// Wakes streams that are far behind. Each changed resource wakes at most one, so a group never wakes at once for this.
#[derive(Debug, Default)]
struct Aging {
    /// The number of changed resources since the publication `mark`.
    changes: usize,
    mark: Generation,
    /// The streams that loaded before this publication are due.
    floor: Generation,
    /// How many due streams the announcer may still wake. Each changed resource adds one.
    credit: usize,
}

impl StreamTable {
    pub(super) fn len(&self) -> usize {
        self.entries.len() - self.free.len()
    }

    pub(super) fn narrow_len(&self) -> usize {
        self.narrow_len
    }

    pub(super) fn join(&mut self, view: ViewId, waker: Arc<Waker>, seen: Generation) -> Slot {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.entries.push(None);
            self.entries.len() - 1
        });
        self.entries[slot] = Some(StreamEntry {
            view,
            waker,
            seen,
            wakes_by_name: false,
            skipped: None,
            settled: None,
        });
        self.broad.insert((seen, slot));
        slot
    }

    /// Returns the entry, so that the caller can drop it without a lock.
    pub(super) fn leave(&mut self, slot: Slot) -> impl Sized + use<> {
        self.end_sleep(slot, None);
        self.free.push(slot);
        let entry = self.entries[slot].take();
        self.narrow_len -= usize::from(entry.as_ref().is_some_and(|entry| entry.wakes_by_name));
        entry
    }

    /// Records that the publication `last` followed `before`.
    pub(super) fn publish(&mut self, changes: &Changes, before: Current<'_>, last: Generation) {
        if self.narrow_len == 0 {
            return;
        }
        match changes {
            Changes::Identifiers(types) => {
                for changed in types {
                    self.subscribers.change(changed, before, last);
                }
            }
            Changes::Everything => {
                self.everything = last;
                self.subscribers.change_everything(before);
            }
        }
        let aging = &mut self.aging;
        let weight = changes.weight();
        aging.changes += weight;
        if aging.changes >= MAX_BEHIND {
            (aging.floor, aging.changes) = (mem::replace(&mut aging.mark, last), 0);
        }
        aging.credit = match first_before(&self.narrow, aging.floor) {
            Some(_) => (aging.credit + weight).min(self.narrow.len()),
            None => 0,
        };
    }

    /// Marks a stream as up to date. Returns the newest publication up to which nothing affected it.
    #[inline]
    pub(super) fn load(
        &mut self,
        slot: Slot,
        current: Current<'_>,
        last: Generation,
    ) -> Option<Arc<Publication>> {
        if self.entry(slot).seen == last {
            return None;
        }
        self.end_sleep(slot, current);
        let entry = self.entry(slot);
        entry.seen = last;
        let skipped = entry.skipped.take();
        let wakes_by_name = entry.wakes_by_name;
        self.sleepers(wakes_by_name).insert((last, slot));
        skipped
    }

    pub(super) fn wakes_by_name(&self, slot: Slot) -> bool {
        self.entries[slot]
            .as_ref()
            .is_some_and(|entry| entry.wakes_by_name)
    }

    /// Sets the kind of a stream. Returns its waker if it may have missed a publication.
    pub(super) fn set_wakes_by_name(
        &mut self,
        slot: Slot,
        wakes_by_name: bool,
        last: Generation,
    ) -> Option<Arc<Waker>> {
        let entry = self.entry(slot);
        let is_current = entry.seen == last;
        if entry.wakes_by_name == wakes_by_name || (wakes_by_name && !is_current) {
            return None;
        }
        let slept = self.end_sleep(slot, None);
        self.entry(slot).wakes_by_name = wakes_by_name;
        self.narrow_len =
            self.narrow_len + usize::from(wakes_by_name) - usize::from(!wakes_by_name);
        if is_current {
            self.sleepers(wakes_by_name).insert((last, slot));
        }
        (slept && !is_current).then(|| Arc::clone(&self.entry(slot).waker))
    }

    /// Returns the waker of a narrow stream that is behind, because a name may have changed before the stream subscribed to it.
    pub(super) fn catch_up(&mut self, slot: Slot, current: Current<'_>) -> Option<Arc<Waker>> {
        let entry = self.entry(slot);
        let is_behind = entry.wakes_by_name && entry.seen < current?.generation();
        if is_behind {
            self.wake(slot, current)
        } else {
            None
        }
    }

    /// Stores a settlement. A repeated one changes nothing, because the stored one may already cover later, skipped publications.
    #[inline]
    pub(super) fn settle(&mut self, slot: Slot, settlement: Settlement) {
        let settled = &mut self.entry(slot).settled;
        let generation = settlement.generation();
        let is_known = |(since, known): (Generation, Settlement)| {
            (since, known.is_rejecting()) == (generation, settlement.is_rejecting())
        };
        if !settled.is_some_and(is_known) {
            *settled = Some((generation, settlement));
        }
    }

    /// See [`IdleProgress::settled`](portolan_core::internal::IdleProgress::settled).
    pub(super) fn settled(
        &self,
        (slot, view): (Slot, ViewId),
        current: Current<'_>,
    ) -> Option<(Generation, Settlement)> {
        let entry = self.entries[slot]
            .as_ref()
            .filter(|entry| entry.view == view)?;
        match self.subscribers.announced(current) {
            Some(announced) if self.narrow.contains(&(entry.seen, slot)) => {
                entry.settled_through(announced.generation())
            }
            _ => entry.settled,
        }
    }

    /// Whether [`next_outdated`](Self::next_outdated) has work.
    pub(super) fn has_outdated(&self, last: Generation) -> bool {
        first_before(&self.broad, last).is_some()
            || self.subscribers.has_queued()
            || self.aged().is_some()
    }

    /// Takes one step, which may yield an outdated stream. The caller drops `unused` without a lock.
    pub(super) fn next_outdated(
        &mut self,
        current: &Arc<Publication>,
        unused: &mut Vec<Arc<Publication>>,
    ) -> Option<Arc<Waker>> {
        for _ in 0..3 {
            self.kind = (self.kind + 1) % 3;
            let slot = match self.kind {
                0 => first_before(&self.broad, current.generation()),
                1 => self.next_affected(unused),
                _ => self.aged().inspect(|_| self.aging.credit -= 1),
            };
            if let Some(slot) = slot {
                return self.wake(slot, Some(current));
            }
        }
        None
    }

    fn next_affected(&mut self, unused: &mut Vec<Arc<Publication>>) -> Option<Slot> {
        let slot = match self.subscribers.visit() {
            Visit::Stream(slot, changed) => {
                return (self.entry(slot).seen < changed).then_some(slot);
            }
            Visit::Everything => first_before(&self.narrow, self.everything),
            Visit::Done => None,
        };
        if slot.is_none() {
            unused.extend(self.subscribers.pop());
        }
        slot
    }

    fn aged(&self) -> Option<Slot> {
        if self.aging.credit > 0 {
            first_before(&self.narrow, self.aging.floor)
        } else {
            None
        }
    }

    /// Returns the waker of a stream, unless it was already woken since it last loaded.
    fn wake(&mut self, slot: Slot, current: Current<'_>) -> Option<Arc<Waker>> {
        let slept = self.end_sleep(slot, current);
        slept.then(|| Arc::clone(&self.entry(slot).waker))
    }

    /// Returns whether the stream slept. With `current`, a narrow stream notes the publications that did not affect it. Call it before
    /// `Subscribers::pop` removes an entry that affects the stream, or that change would count as skipped.
    fn end_sleep(&mut self, slot: Slot, current: Current<'_>) -> bool {
        let entry = self.entry(slot);
        let seen = entry.seen;
        let wakes_by_name = entry.wakes_by_name;
        let slept = self.sleepers(wakes_by_name).remove(&(seen, slot));
        let announced = current.and_then(|_| self.subscribers.announced(current));
        let skipped = announced.filter(|last| slept && wakes_by_name && last.generation() > seen);
        if let Some(skipped) = skipped.cloned() {
            let entry = self.entry(slot);
            entry.settled = entry.settled_through(skipped.generation());
            entry.skipped = Some(skipped);
        }
        slept
    }

    fn sleepers(&mut self, wakes_by_name: bool) -> &mut BTreeSet<(Generation, Slot)> {
        if wakes_by_name {
            &mut self.narrow
        } else {
            &mut self.broad
        }
    }

    #[inline]
    fn entry(&mut self, slot: Slot) -> &mut StreamEntry {
        let entry = self.entries[slot].as_mut();
        entry.expect("a stream ends its subscriptions before it leaves")
    }
}

impl StreamEntry {
    /// The settlement, given that no publication after the loaded one and up to `through` affects the stream.
    fn settled_through(&self, through: Generation) -> Option<(Generation, Settlement)> {
        let (since, settlement) = self.settled?;
        Some(if since == self.seen && through > since {
            (since, Settlement::new(through, settlement.is_rejecting()))
        } else {
            (since, settlement)
        })
    }
}

/// The stream with the oldest load, if this was before `generation`.
fn first_before(sleepers: &BTreeSet<(Generation, Slot)>, generation: Generation) -> Option<Slot> {
    let (seen, slot) = sleepers.first()?;
    (*seen < generation).then_some(*slot)
}
