//! Reads the table "From task to patch".

use portolan_tests::{TestError, ensure};

const PAGE: &str = include_str!("../../../../../../crates/portolan-resources/src/build/tasks.md");

const CASES: [&str; 6] = [
    include_str!("access.rs"),
    include_str!("clusters.rs"),
    include_str!("filters.rs"),
    include_str!("listeners.rs"),
    include_str!("tcp.rs"),
    include_str!("udp.rs"),
];

/// The text of the line whose task starts with these words, up to its first punctuation.
pub(super) fn line(task: &str) -> Result<&'static str, TestError> {
    let found = lines().find(|(words, _)| *words == task);
    Ok(found
        .ok_or_else(|| format!("the table has no task {task:?}"))?
        .1)
}

/// Like [`line()`], with another value in it, such as a time that a test can wait for.
pub(super) fn line_with(task: &str, value: &str, other: &str) -> Result<String, TestError> {
    let text = line(task)?;
    ensure(text.contains(value), format!("no {value:?} in {text}"))?;
    Ok(text.replace(value, other))
}

pub(super) fn is_covered() -> Result<(), TestError> {
    ensure(lines().next().is_some(), "the table is empty")?;
    for (task, _) in lines() {
        let has_case = CASES.iter().any(|case| case.contains(&format!("{task:?}")));
        ensure(has_case, format!("no case for {task:?}"))?;
    }
    Ok(())
}

/// The first words of each task, and its text.
fn lines() -> impl Iterator<Item = (&'static str, &'static str)> {
    let rows = PAGE
        .lines()
        .skip_while(|row| *row != "# From task to patch");
    rows.filter_map(|row| {
        let (start, text) = row
            .strip_prefix("| ")?
            .strip_suffix("` |")?
            .rsplit_once("| `")?;
        let task = start.split(['|', ',', ';', '.']).next()?;
        Some((task.trim_end(), text))
    })
}
