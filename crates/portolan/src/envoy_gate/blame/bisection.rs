//! Finds the first item that Envoy rejects together with those before it.

use crate::envoy_gate::EnvoyGateError;
use crate::envoy_gate::process::Run;

/// The position of that item, or `None` if Envoy also rejects the empty list. `run` validates so many items from the start.
///
/// Envoy has rejected all items with `message`, which becomes the error of the shortest rejected list. The search first cuts
/// beside the `changed` items, so its runs depend on their number if one of them is the cause.
pub(super) fn first_invalid(
    changed: &[bool],
    message: &mut String,
    run: impl Fn(usize) -> Result<Run, EnvoyGateError>,
) -> Result<Option<usize>, EnvoyGateError> {
    let is_beside_change = |cut: &usize| changed[*cut] || (*cut > 0 && changed[cut - 1]);
    // The length of the shortest rejected list is within these bounds.
    let mut at_least = 0;
    let mut rejected = changed.len();
    while at_least < rejected {
        let cuts = Vec::from_iter((at_least..rejected).filter(is_beside_change));
        let middle = cuts.get(cuts.len() / 2).copied();
        let count = middle.unwrap_or_else(|| at_least.midpoint(rejected));
        match run(count)? {
            Run::Accepted => at_least = count + 1,
            Run::Rejected(error) => {
                rejected = count;
                *message = error;
            }
        }
    }
    Ok(rejected.checked_sub(1))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Searches with an Envoy that reports the last `bad` item. Returns the item, its message, and the number of runs.
    fn search(changed: &[bool], bad: &[usize]) -> (Option<usize>, String, usize) {
        let runs = Cell::new(0);
        let verdict = |count| bad.iter().rfind(|bad| **bad < count);
        let mut message = format!("{} is bad", verdict(changed.len()).unwrap());
        let found = first_invalid(changed, &mut message, |count| {
            runs.set(runs.get() + 1);
            Ok(verdict(count).map_or(Run::Accepted, |bad| Run::Rejected(format!("{bad} is bad"))))
        });
        (found.unwrap(), message, runs.get())
    }

    #[test]
    fn finds_the_first_invalid_item_and_its_message_whichever_items_have_changed() {
        for len in 1..7 {
            for pattern in 0..1 << len {
                let changed = Vec::from_iter((0..len).map(|at| pattern >> at & 1 == 1));
                for bad in 0..len {
                    let (found, message, _) = search(&changed, &[bad, len - 1]);
                    assert_eq!((found, message), (Some(bad), format!("{bad} is bad")));
                }
            }
        }
    }

    #[test]
    fn the_runs_for_one_changed_item_do_not_grow_with_the_list() {
        let mut changed = [false; 10_000];
        changed[1234] = true;
        let (found, _, runs) = search(&changed, &[1234]);
        assert_eq!((found, runs), (Some(1234), 2));
    }

    #[test]
    fn no_item_is_invalid_if_envoy_rejects_the_empty_list() {
        for changed in [&[][..], &[true, false, true]] {
            let found = first_invalid(changed, &mut String::new(), |_| {
                Ok(Run::Rejected(String::new()))
            });
            assert_eq!(found.unwrap(), None);
        }
    }
}
