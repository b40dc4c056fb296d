//! The order of the jobs for changes of different sizes.

use super::*;
use crate::Change;

const GROUPS: u32 = 100;

struct Fleet {
    schedule: Schedule<u32>,
    revision: Revision,
}

impl Fleet {
    fn settled() -> Self {
        let mut fleet = Self {
            schedule: Schedule::new(Duration::MAX, 0),
            revision: Revision::NONE,
        };
        fleet.change(Change::config());
        for group in 0..GROUPS {
            fleet.schedule.add_group(group, None, Duration::ZERO);
        }
        fleet.run(GROUPS);
        fleet
    }

    fn record(&mut self, change: Change<u32>) {
        self.revision = self.revision.next();
        let mut changes = PendingChanges::new();
        changes.add(change, self.revision, 0);
        self.schedule.update(self.revision, changes);
    }

    fn change(&mut self, change: Change<u32>) {
        self.record(change);
        self.schedule.release(Duration::ZERO);
    }

    fn run(&mut self, jobs: u32) -> Vec<u32> {
        let run = |_| {
            let (job, _) = self.schedule.next(Duration::ZERO).unwrap();
            assert_eq!(self.schedule.finish(&job, Ending::Current, None), None);
            job.group
        };
        (0..jobs).map(run).collect()
    }
}

#[test]
fn a_small_change_passes_a_change_of_all_groups() {
    for large in [Change::config(), Change::config().in_groups(0..GROUPS)] {
        let mut fleet = Fleet::settled();
        fleet.change(large);
        assert_eq!(fleet.run(2), [0, 1]);
        fleet.change(Change::endpoints().in_groups([1, 50, 99]));
        assert_eq!(fleet.run(4), [1, 50, 99, 2]);
        fleet.run(GROUPS - 5);
        assert!(fleet.schedule.is_idle());
    }
}

#[test]
fn a_small_change_comes_first_if_the_debounce_releases_it_with_a_large_one() {
    let mut fleet = Fleet::settled();
    fleet.record(Change::config());
    fleet.change(Change::endpoints().in_groups([99]));
    assert_eq!(fleet.run(2), [99, 0]);
}

#[test]
fn changes_of_equal_size_keep_their_order() {
    let mut fleet = Fleet::settled();
    fleet.change(Change::config().in_groups([7, 8]));
    fleet.change(Change::endpoints().in_groups([1, 2]));
    assert_eq!(fleet.run(4), [7, 8, 1, 2]);
}

#[test]
fn constant_small_changes_do_not_starve_a_large_one() {
    let mut fleet = Fleet::settled();
    fleet.change(Change::config());
    let mut translated = BTreeSet::new();
    for _ in 0..9 * GROUPS {
        fleet.change(Change::endpoints().in_groups([0]));
        translated.extend(fleet.run(1));
    }
    assert_eq!(translated.len(), GROUPS as usize);
}

#[test]
fn no_later_change_passes_an_urgent_one() {
    let mut fleet = Fleet::settled();
    fleet.change(Change::config().urgent());
    fleet.change(Change::endpoints().in_groups([99]));
    assert_eq!(fleet.run(GROUPS), Vec::from_iter(0..GROUPS));
}
