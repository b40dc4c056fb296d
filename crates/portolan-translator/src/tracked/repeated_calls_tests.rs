//! A function that runs again takes its parts and their unchanged values from its previous run.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use portolan_core::{Generation, SnapshotBuilder};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner};

use super::assembly::inclusions::Inclusion;
use super::groups::{Groups, Root};
use super::{Part, Reader, Table, Tables};
use crate::{BoxError, Outcome, Revision};

thread_local! {
    /// The lookups of parts and of their runs on this thread.
    static LOOKUPS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn count_lookup() {
    LOOKUPS.set(LOOKUPS.get() + 1);
}

/// How `SUM` calls `ITEM` for a key.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    Include,
    Value,
    LastGood,
}

/// The keys are `list/position`, and the values have the key of an item.
const CALLS: Table<(Call, String)> = Table::new("calls");
/// An item without a number fails.
const NUMBERS: Table<u64> = Table::new("numbers");
/// Makes an item fail although its object exists, so that it keeps its last good run.
const INVALID: u64 = u64::MAX;

const SUM: Part<u64> = Part::new("sum", sum);
const ITEM: Part<u64> = Part::new("item", item);

/// The result depends on the order of the values.
fn sum(list: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<u64, BoxError> {
    let mut sum = 0_u64;
    for (_, (call, key)) in model.entries(CALLS, &format!("{list}/")) {
        let value = match call {
            Call::Include => {
                model.include(ITEM, key);
                continue;
            }
            Call::Value => model.include_value(ITEM, key),
            Call::LastGood => model.include_last_good(ITEM, key),
        };
        sum = sum.wrapping_mul(31).wrapping_add(value.unwrap_or(7));
    }
    Ok(sum)
}

fn item(key: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<u64, BoxError> {
    let number = *model.get(NUMBERS, key).ok_or("no number")?;
    if number == INVALID {
        return Err("invalid number".into());
    }
    // Two numbers have one value, so an edit can end at this part.
    Ok(number / 2)
}

/// By function and key: the value, whether the part is included, and the numbers of its users and readers.
type Description = BTreeMap<(&'static str, bool, Arc<str>), (Option<u64>, bool, usize, usize)>;

struct Bed {
    groups: Groups<u8>,
    tables: Tables,
    revision: Revision,
}

impl Bed {
    /// The group 0 has the list `a`, and the group 1 also has `b`.
    fn new(tables: Tables) -> Self {
        let root: Root<u8> = Arc::new(|group, model, _| {
            model.include_value(SUM, "a")?;
            if *group == 1 {
                model.include(SUM, "b");
            }
            Ok(())
        });
        let mut bed = Self {
            groups: Groups::new(&root, &Tables::new()),
            tables,
            revision: Revision::NONE,
        };
        bed.edit(|_| {});
        bed
    }

    fn edit(&mut self, edit: impl FnOnce(&mut Tables)) {
        edit(&mut self.tables);
        self.revision = self.revision.next();
        self.groups.advance(&self.tables, self.revision);
    }

    fn update(&self, group: u8) -> Description {
        let groups = &self.groups;
        let updated = groups.update(&self.tables, self.revision, &group, String::new);
        let assembly = updated.unwrap();
        let describe = |inclusion: &Inclusion| {
            let run = &inclusion.run;
            let function = &run.part.function;
            let value = if run.has_value() {
                run.value().ok()
            } else {
                None
            };
            let users = inclusion.users().count();
            let readers = inclusion.readers().count();
            (
                (
                    function.name,
                    function.is_fallback(),
                    Arc::clone(&run.part.key),
                ),
                (value, inclusion.reach.is_included, users, readers),
            )
        };
        let description = assembly.inclusions().iter().map(describe).collect();
        let generation = Generation::default();
        groups.conclude(&group, assembly, &Outcome::Published { generation });
        description
    }
}

fn put_call(tables: &mut Tables, list: &str, position: usize, call: Call, item: usize) {
    let key = format!("{list}/{position:04}");
    tables.insert(CALLS, &key, (call, item.to_string()));
}

#[test]
fn an_edit_of_one_item_looks_up_no_other_item() {
    for call in [Call::Include, Call::Value, Call::LastGood] {
        let mut tables = Tables::new();
        for item in 0..500 {
            put_call(&mut tables, "a", 2 * item, call, item);
            tables.insert(NUMBERS, item.to_string(), 0);
        }
        let mut bed = Bed::new(tables);
        bed.update(0);
        let edits: [&dyn Fn(&mut Tables); 3] = [
            &|tables| tables.insert(NUMBERS, "250", 2),
            &|tables| put_call(tables, "a", 301, call, 500),
            &|tables| (100..110).for_each(|at| tables.remove(CALLS, format!("a/{at:04}"))),
        ];
        for (number, edit) in edits.into_iter().enumerate() {
            bed.edit(edit);
            LOOKUPS.set(0);
            let description = bed.update(0);
            let lookups = LOOKUPS.get();
            assert!(
                lookups < 30,
                "{lookups} lookups for {call:?}, edit {number}"
            );
            assert_eq!(description, Bed::new(bed.tables.clone()).update(0));
        }
    }
}

#[test]
fn a_lagging_group_gets_the_last_good_value_between_two_equal_errors() {
    let mut tables = Tables::new();
    put_call(&mut tables, "a", 1, Call::LastGood, 0);
    let mut bed = Bed::new(tables);
    let sum_of = |description: Description| description[&("sum", false, Arc::from("a"))].0;
    for number in [2, INVALID] {
        bed.edit(|tables| tables.insert(NUMBERS, "0", number));
        assert_eq!(sum_of(bed.update(0)), Some(1));
        assert_eq!(sum_of(bed.update(1)), Some(1));
    }
    bed.edit(|tables| tables.insert(NUMBERS, "0", 4));
    assert_eq!(sum_of(bed.update(1)), Some(2));
    bed.edit(|tables| tables.insert(NUMBERS, "0", INVALID));
    assert_eq!(sum_of(bed.update(0)), Some(2));
    bed.edit(|tables| {
        tables.insert(NUMBERS, "1", 0);
        put_call(tables, "a", 2, Call::Include, 1);
    });
    assert_eq!(sum_of(bed.update(0)), Some(2));
}

#[test]
fn updated_groups_equal_new_ones_in_random_histories() {
    let call = prop::sample::select(&[Call::Include, Call::Value, Call::LastGood][..]);
    let edit = (0..4_u8, 0..40_usize, call, 0..12_usize, 0..6_u64);
    // Each round has the edits of one model, and the groups that translate it. The other groups fall behind.
    let rounds = vec((vec(edit, 1..4), vec(0..2_u8, 0..3)), 1..30);
    let config = ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(64)
    };
    let result = TestRunner::new(config).run(&rounds, |rounds| {
        let mut tables = Tables::new();
        for position in 0..40 {
            put_call(&mut tables, "a", position, Call::Value, position % 12);
            tables.insert(NUMBERS, (position % 12).to_string(), 0);
        }
        let mut bed = Bed::new(tables);
        for (edits, groups) in rounds {
            bed.edit(|tables| {
                for (kind, position, call, item, number) in edits {
                    let list = ["a", "b"][usize::from(number == 0)];
                    match kind {
                        0 => put_call(tables, list, position, call, item),
                        1 => tables.remove(CALLS, format!("{list}/{position:04}")),
                        2 if number < 2 => tables.remove(NUMBERS, item.to_string()),
                        _ => tables.insert(NUMBERS, item.to_string(), number),
                    }
                }
            });
            for group in BTreeSet::from_iter(groups) {
                prop_assert_eq!(
                    bed.update(group),
                    Bed::new(bed.tables.clone()).update(group)
                );
            }
        }
        Ok(())
    });
    result.unwrap();
}
