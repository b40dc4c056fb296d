//! Finds the invalid resource by validating parts of the snapshot.

use super::EnvoyGateError;
use super::fold::{Fold, FoldedResource, Key};
use super::process::Run;

/// How many resources that were inlined into the invalid part are left out in turn.
const MAX_PIECES: usize = 16;

/// The first part that Envoy rejects together with the parts before it, and the message for it. A part can be invalid
/// only in combination with others. `None` if Envoy's verdicts are inconsistent, or a run fails.
pub(super) fn first(
    parts: &[FoldedResource],
    run: impl Fn(&[FoldedResource]) -> Result<Run, EnvoyGateError>,
) -> Option<(String, usize)> {
    let mut accepted = 0;
    let mut rejected = parts.len();
    let mut reason = None;
    while rejected - accepted > 1 || reason.is_none() {
        // If the last rejected run was not the one that ends with the first invalid part, repeat that one for its
        // message.
        let middle = match rejected - accepted {
            0 => return None,
            1 => rejected,
            _ => accepted.midpoint(rejected),
        };
        match run(&parts[..middle]).ok()? {
            Run::Accepted if middle == rejected => return None,
            Run::Accepted => accepted = middle,
            Run::Rejected(message) => {
                rejected = middle;
                reason = Some(message);
            }
        }
    }
    let is_alone = rejected == 1 && matches!(run(&[]), Ok(Run::Rejected(_)));
    if is_alone {
        None
    } else {
        Some((reason?, rejected - 1))
    }
}

/// The resource in the last part that is invalid: the one without which Envoy accepts the part, or else the part
/// itself.
pub(super) fn piece(
    fold: &Fold<'_>,
    parts: &[FoldedResource],
    run: impl Fn(&[FoldedResource]) -> Result<Run, EnvoyGateError>,
) -> Key {
    let [before @ .., last] = parts else {
        unreachable!("the parts end with the invalid one");
    };
    let is_invalid = |piece: &&Key| {
        let Ok(without) = fold.without(piece, last) else {
            return false;
        };
        let mut parts = before.to_vec();
        parts.push(without);
        matches!(run(&parts), Ok(Run::Accepted))
    };
    let mut pieces = last.pieces().iter().take(MAX_PIECES);
    let invalid = pieces.find(is_invalid);
    invalid.unwrap_or_else(|| last.owner()).clone()
}

#[cfg(test)]
mod tests {
    use portolan_core::Snapshot;
    use portolan_resources::{AddTyped, build};

    use super::*;
    use crate::proxies::Proxies;

    /// Runs the search with an Envoy that rejects certain parts, each with its own message.
    fn first_of(parts: usize, bad: &[usize]) -> Option<(String, usize)> {
        let mut snapshot = Snapshot::builder();
        for at in 0..parts {
            let cluster = build::eds_cluster(format!("{at:02}"));
            snapshot.add(&cluster).unwrap();
        }
        let snapshot = snapshot.build();
        let parts = Fold::new(&snapshot, &Proxies::default()).parts().unwrap();
        first(&parts, |parts| {
            Ok(match bad.iter().find(|bad| **bad < parts.len()) {
                Some(bad) => Run::Rejected(format!("{bad} is bad")),
                None => Run::Accepted,
            })
        })
    }

    #[test]
    fn finds_the_first_invalid_part_and_its_message() {
        for parts in 1..9 {
            for bad in 0..parts {
                let expected = Some((format!("{bad} is bad"), bad));
                assert_eq!(first_of(parts, &[bad]), expected);
                assert_eq!(first_of(parts, &[bad, parts - 1]), expected);
            }
        }
    }

    #[test]
    fn no_part_is_invalid_if_envoy_rejects_the_empty_bootstrap() {
        assert_eq!(first_of(0, &[]), None);
        assert_eq!(first_of(3, &[]), None);
        let parts = Fold::new(&Snapshot::empty(), &Proxies::default())
            .parts()
            .unwrap();
        assert_eq!(first(&parts, |_| Ok(Run::Rejected(String::new()))), None);
    }
}
