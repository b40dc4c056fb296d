//! Gate: phrases that a newcomer has to decode become rarer, crate by crate. `xtask/prose.txt` holds the ceilings.

mod text;

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Result, ensure};

use self::text::{HABITS, habits, paragraphs, sentences};
use crate::workspace::Workspace;

const CEILINGS: &str = "xtask/prose.txt";
const HEADER: &str = "# Written by `cargo xtask prose --lower`.";

/// Words of one area, and how often each habit occurs in them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Count {
    words: usize,
    habits: [usize; HABITS.len()],
}

type Counts = BTreeMap<String, Count>;

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let ceilings = parse(&fs::read_to_string(workspace.path(CEILINGS))?);
    let mut rises = Vec::new();
    let counts = count(workspace, |_, _, _, _| {})?;
    for (area, count) in &counts {
        let ceiling = ceilings.get(area).copied().unwrap_or_default();
        for (habit, (name, _)) in HABITS.iter().enumerate() {
            if rises_above(*count, ceiling, habit) {
                let (now, before) = (count.habits[habit], ceiling.habits[habit]);
                rises.push(format!("{area}: {name} rose from {before} to {now}"));
            }
        }
    }
    ensure!(
        rises.is_empty(),
        "{}\n`cargo xtask prose --list <area>` shows the sentences; CONTRIBUTING.md has the rules",
        rises.join("\n")
    );
    let total = counts
        .values()
        .map(|count| count.habits.iter().sum::<usize>());
    Ok(format!("{} phrases left", total.sum::<usize>()))
}

/// Prints each counted phrase of an area.
pub(crate) fn list(workspace: &Workspace, area: &str) -> Result<()> {
    let print = |path: &str, line, habit: &str, sentence: &str| {
        if area_of(path) == Some(area) {
            println!("{path}:{line}: {habit}: {sentence}");
        }
    };
    count(workspace, print).map(drop)
}

/// Lowers the ceilings to the present counts, and prints the counts per 1,000 words. An area keeps its ceilings while
/// one of its counts is higher.
pub(crate) fn lower(workspace: &Workspace) -> Result<()> {
    let ceilings = parse(&fs::read_to_string(workspace.path(CEILINGS)).unwrap_or_default());
    let names = HABITS.map(|(name, _)| format!("{name:>7}")).concat();
    let mut table = format!("{HEADER}\n{:<22}{:>7}{names}\n", "# area", "words");
    println!("per 1,000 words: {names}");
    for (area, mut count) in count(workspace, |_, _, _, _| {})? {
        let rates = count
            .habits
            .map(|n| format!("{:>7.1}", 1000.0 * n as f32 / count.words as f32));
        println!("{area:<22}{}", rates.concat());
        if let Some(ceiling) = ceilings.get(&area) {
            let words = count.words;
            let of_equal_size = Count { words, ..*ceiling };
            if (0..HABITS.len()).any(|habit| rises_above(count, of_equal_size, habit)) {
                count = *ceiling;
            }
        }
        let habits = count.habits.map(|n| format!("{n:>7}")).concat();
        table += &format!("{area:<22}{:>7}{habits}\n", count.words);
    }
    Ok(fs::write(workspace.path(CEILINGS), table)?)
}

/// Both the number and the rate have to rise: deleting good text raises the rate, and adding it raises the number.
/// One occurrence, and one more in 2,000 words, is always allowed: some are the right word.
fn rises_above(count: Count, ceiling: Count, habit: usize) -> bool {
    let (now, before) = (count.habits[habit], ceiling.habits[habit]);
    now > 1 + count.words / 2000
        && now > before
        && now * ceiling.words.max(1) > before * count.words
}

fn parse(table: &str) -> Counts {
    let rows = table.lines().filter(|line| !line.starts_with('#'));
    let row = |line: &str| {
        let mut cells = line.split_whitespace();
        let area = cells.next()?.to_owned();
        let mut next = || cells.next()?.parse().ok();
        let words = next()?;
        let mut habits = [0; HABITS.len()];
        for habit in &mut habits {
            *habit = next()?;
        }
        Some((area, Count { words, habits }))
    };
    rows.filter_map(row).collect()
}

fn area_of(path: &str) -> Option<&str> {
    let is_text = path.ends_with(".rs") || path.ends_with(".md");
    match path.split('/').collect::<Vec<_>>()[..] {
        _ if !is_text || path.contains("/generated/") => None,
        ["crates", area, ..] => Some(area),
        [_] => Some("docs"),
        [area, ..] => Some(area),
        [] => None,
    }
}

/// Calls `found` with path, line, habit and sentence of each occurrence.
fn count(workspace: &Workspace, mut found: impl FnMut(&str, usize, &str, &str)) -> Result<Counts> {
    let mut counts = Counts::new();
    for path in workspace.files()? {
        let Some(area) = area_of(&path) else { continue };
        let count = counts.entry(area.to_owned()).or_default();
        let text = fs::read_to_string(workspace.path(&path))?;
        for (line, paragraph) in paragraphs(&text, path.ends_with(".rs")) {
            for sentence in sentences(&paragraph) {
                count.words += sentence.split_whitespace().count();
                for habit in habits(sentence) {
                    count.habits[habit] += 1;
                    found(&path, line, HABITS[habit].0, sentence);
                }
            }
        }
    }
    counts.retain(|_, count| count.words > 0);
    Ok(counts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_habit_rises_only_if_its_number_and_its_rate_rise() {
        let count = |words, n| Count {
            words,
            habits: [n; HABITS.len()],
        };
        let ceiling = count(10_000, 50);
        assert!(rises_above(count(10_000, 51), ceiling, 0));
        assert!(!rises_above(count(5_000, 50), ceiling, 0));
        assert!(!rises_above(count(20_000, 100), ceiling, 0));
    }

    #[test]
    fn a_new_area_may_have_one_occurrence_in_2000_words_and_one_more() {
        let count = |n| Count {
            words: 2000,
            habits: [n; HABITS.len()],
        };
        assert!(!rises_above(count(2), Count::default(), 0));
        assert!(rises_above(count(3), Count::default(), 0));
    }

    #[test]
    fn the_table_is_read_as_it_is_written() {
        let row = "portolan-core            100      1      2      3      4";
        let counts = parse(&format!("{HEADER}\n{row}\n"));
        assert_eq!(
            counts["portolan-core"],
            Count {
                words: 100,
                habits: [1, 2, 3, 4]
            }
        );
    }
}
