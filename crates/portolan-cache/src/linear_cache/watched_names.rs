use std::collections::{BTreeSet, HashMap, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};

use portolan_core::{Generation, Name, ViewId};

/// The streams that watch each name, and a queue of changed names whose streams have to be woken.
///
/// A name remains here while a stream watches it or while it is queued.
#[derive(Debug, Default)]
pub(super) struct Watched {
    names: HashMap<Name, NameWatchers>,
    queue: VecDeque<Name>,
}

#[derive(Debug, Default)]
struct NameWatchers {
    views: BTreeSet<ViewId>,
    /// The publication that last changed the name.
    changed: Generation,
    /// Number of streams to visit since that publication, one round in total. The name is queued while this is not
    /// zero.
    left: usize,
    /// The stream that was visited last. The next round starts after it, so that frequent changes do not starve the
    /// last streams.
    visited: Option<ViewId>,
}

impl Watched {
    pub(super) fn add(&mut self, name: &Name, view: ViewId) {
        let watchers = match self.names.get_mut(name) {
            Some(watchers) => watchers,
            None => self.names.entry(name.clone()).or_default(),
        };
        if watchers.views.insert(view) && watchers.left > 0 {
            // Otherwise, the round would end before another stream is visited.
            watchers.left += 1;
        }
    }

    pub(super) fn remove(&mut self, name: &Name, view: ViewId) {
        let Some(watchers) = self.names.get_mut(name) else {
            return;
        };
        watchers.views.remove(&view);
        if watchers.views.is_empty() && watchers.left == 0 {
            self.names.remove(name);
        }
    }

    /// Records that a publication changed the name.
    pub(super) fn change(&mut self, name: &Name, generation: Generation) {
        let watchers = self.names.get_mut(name);
        let Some(watchers) = watchers.filter(|watchers| !watchers.views.is_empty()) else {
            return;
        };
        if watchers.left == 0 {
            self.queue.push_back(name.clone());
        }
        watchers.changed = generation;
        watchers.left = watchers.views.len();
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Returns a stream that watches the next queued name, if there still is one, and the publication that changed the
    /// name. Names are served round-robin.
    pub(super) fn visit(&mut self) -> Option<(ViewId, Generation)> {
        let name = self.queue.pop_front()?;
        let watchers = self.names.get_mut(&name).expect("a queued name exists");
        let after = watchers.visited.map_or(Unbounded, Excluded);
        let next = watchers.views.range((after, Unbounded)).next();
        watchers.visited = next.or_else(|| watchers.views.first()).copied();
        let visit = watchers.visited.map(|view| (view, watchers.changed));
        watchers.left -= 1;
        if watchers.views.is_empty() {
            self.names.remove(&name);
        } else if watchers.left > 0 {
            self.queue.push_back(name);
        }
        visit
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.names.is_empty() && self.queue.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn generation(number: u64) -> Generation {
        (0..number).fold(Generation::default(), |last, _| last.next())
    }

    fn visits(watched: &mut Watched) -> Vec<u64> {
        std::iter::from_fn(|| watched.visit())
            .map(|(view, _)| view.get())
            .collect()
    }

    #[test]
    fn a_round_visits_each_stream_once_and_continues_after_the_last_visited_one() {
        let (mut watched, name) = (Watched::default(), Name::from("a"));
        for view in 0..4 {
            watched.add(&name, ViewId::new(view));
        }
        watched.change(&name, generation(1));
        assert_eq!(watched.visit(), Some((ViewId::new(0), generation(1))));
        watched.change(&name, generation(2));
        assert_eq!(visits(&mut watched), [1, 2, 3, 0]);
    }

    #[test]
    fn a_stream_that_joins_during_a_round_does_not_replace_another() {
        let (mut watched, name) = (Watched::default(), Name::from("a"));
        for view in [1, 9] {
            watched.add(&name, ViewId::new(view));
        }
        watched.change(&name, generation(1));
        watched.add(&name, ViewId::new(5));
        assert_eq!(visits(&mut watched), [1, 5, 9]);
    }

    #[test]
    fn changed_names_are_served_round_robin() {
        let mut watched = Watched::default();
        let names = ["a", "b"].map(Name::from);
        for (at, name) in names.iter().enumerate() {
            for view in 0..2 {
                watched.add(name, ViewId::new(10 * at as u64 + view));
            }
            watched.change(name, generation(1));
        }
        assert_eq!(visits(&mut watched), [0, 10, 1, 11]);
    }

    #[test]
    fn a_name_is_removed_after_its_last_watcher_left_and_it_was_dequeued() {
        let (mut watched, name) = (Watched::default(), Name::from("a"));
        watched.add(&name, ViewId::new(0));
        watched.remove(&name, ViewId::new(0));
        assert!(watched.is_empty());
        watched.add(&name, ViewId::new(1));
        watched.change(&name, generation(1));
        watched.remove(&name, ViewId::new(1));
        watched.add(&name, ViewId::new(2));
        watched.remove(&name, ViewId::new(2));
        watched.change(&name, generation(2));
        assert_eq!(visits(&mut watched), []);
        assert!(watched.is_empty());
    }

    #[test]
    fn a_name_without_watchers_is_not_queued() {
        let mut watched = Watched::default();
        watched.change(&Name::from("a"), generation(1));
        assert!(!watched.has_queued());
    }
}
