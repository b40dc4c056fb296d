//! Compares the promises of two versions. `xtask/api/src/promises.rs` derives them from rustdoc's JSON, one per line.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

/// Starts a line that lists all members that a user's code has to name: the variants of an exhaustive enum, the fields of
/// an exhaustive struct, or the required items of a trait. A later version may require fewer, but no others.
const MEMBERS: &str = "members ";

/// Lines with their number of occurrences. The lines omit modules and crates, so items with the same name can have equal ones.
#[derive(Debug, Default)]
pub(super) struct Promises(BTreeMap<String, usize>);

impl Promises {
    pub(super) fn parse<'a>(texts: impl IntoIterator<Item = &'a str>) -> Self {
        let mut promises = Self::default();
        for line in texts.into_iter().flat_map(str::lines) {
            *promises.0.entry(line.to_owned()).or_default() += 1;
        }
        promises
    }

    pub(super) fn len(&self) -> usize {
        self.0.values().sum()
    }

    /// Adds the promises of a later release.
    pub(super) fn extend(&mut self, later: Self) {
        for (line, count) in later.0 {
            let known = self.0.entry(line).or_default();
            *known = count.max(*known);
        }
    }

    /// The promises that a later version does not repeat verbatim.
    ///
    /// Use it for the generated messages, many of which share a name. With [`broken_in`](Self::broken_in), a `Config`
    /// without fields would hide a new field in any other `Config`.
    pub(super) fn changed_in(&self, later: &Self) -> Vec<String> {
        let mut changed = Vec::new();
        for (line, count) in &self.0 {
            if later.0.get(line).is_none_or(|found| found < count) {
                changed.push(line.clone());
            }
        }
        changed
    }

    /// The promises that a later version does not keep.
    pub(super) fn broken_in(&self, later: &Self) -> Vec<String> {
        let broken = self
            .0
            .iter()
            .filter(|(line, count)| later.count(line) < **count);
        broken.map(|(line, _)| line.clone()).collect()
    }

    /// How many items keep a promise.
    fn count(&self, promise: &str) -> usize {
        let Some((owner, known)) = members(promise) else {
            return self.0.get(promise).copied().unwrap_or_default();
        };
        let keeps = |line: &str| {
            members(line).is_some_and(|(other, all)| {
                other == owner && all.iter().all(|name| known.contains(name))
            })
        };
        let keeping = self.0.iter().filter(|(line, _)| keeps(line));
        keeping.map(|(_, count)| count).sum()
    }
}

impl Display for Promises {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut lines = self
            .0
            .iter()
            .flat_map(|(line, count)| std::iter::repeat_n(line, *count));
        lines.try_for_each(|line| writeln!(f, "{line}"))
    }
}

fn members(line: &str) -> Option<(&str, Vec<&str>)> {
    let (owner, names) = line.strip_prefix(MEMBERS)?.split_once(" =")?;
    Some((owner, names.split_whitespace().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broken(released: &str, later: &str) -> Vec<String> {
        Promises::parse([released]).broken_in(&Promises::parse([later]))
    }

    #[test]
    fn items_can_be_added_but_not_removed_or_changed() {
        assert!(broken("fn a(u8)", "fn a(u8)\nfn b()").is_empty());
        assert_eq!(
            broken("fn a(u8)\nfn b()", "fn a(u16)"),
            ["fn a(u8)", "fn b()"]
        );
    }

    #[test]
    fn an_item_does_not_replace_another_with_the_same_name() {
        assert_eq!(broken("fn a()\nfn a()", "fn a()"), ["fn a()"]);
    }

    #[test]
    fn a_trait_can_require_fewer_items_but_no_others() {
        let released = "members trait T = a b";
        assert!(broken(released, "members trait T = a").is_empty());
        assert_eq!(broken(released, "members trait T = a b c"), [released]);
        assert_eq!(broken(released, "members trait U = a"), [released]);
    }

    #[test]
    fn messages_can_be_added_but_cannot_gain_fields_or_variants() {
        let text = "members struct Config =\nmembers struct Config = port\nmembers enum Kind = Tcp";
        let changed =
            |later: String| Promises::parse([text]).changed_in(&Promises::parse([&*later]));
        assert!(changed(format!("{text}\nmembers struct New = name")).is_empty());
        assert_eq!(
            changed(text.replace("port", "port host")),
            ["members struct Config = port"]
        );
        assert_eq!(
            changed(text.replace("Tcp", "Tcp Udp")),
            ["members enum Kind = Tcp"]
        );
    }

    #[test]
    fn a_release_keeps_the_promises_of_items_that_are_now_hidden() {
        let mut released = Promises::parse(["fn hidden()\nfn a()"]);
        released.extend(Promises::parse(["fn a()\nfn new()"]));
        assert_eq!(released.to_string(), "fn a()\nfn hidden()\nfn new()\n");
    }
}
