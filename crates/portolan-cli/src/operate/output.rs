//! Lines and tables from the JSON of a control plane. Each line is escaped as a whole, so no field can be forgotten.

use std::fmt::Display;
use std::time::{Duration, SystemTime};

use portolan::admin::api::NoteJson;
use portolan::core::internal::text::abbreviate;

use crate::print::{counted, say};
use crate::terminal::{escape, shell_word};

/// The number of characters of a cell, except in the last column.
const MAX_CELL: usize = 80;
/// The number of groups that a note names.
const MAX_NOTED_GROUPS: usize = 3;
/// The number of characters of a line.
const MAX_LINE: usize = 2_000;

/// A text for the terminal.
#[derive(Debug, Default)]
pub(super) struct Lines(Vec<String>);

impl Lines {
    pub(super) fn add(&mut self, line: impl Display) {
        self.0
            .push(abbreviate(&escape(&line.to_string()), MAX_LINE).into_owned());
    }

    /// Starts a paragraph.
    pub(super) fn gap(&mut self) {
        if self.0.last().is_some_and(|last| !last.is_empty()) {
            self.0.push(String::new());
        }
    }

    /// Adds a table as a paragraph, unless it has no rows.
    pub(super) fn table<const N: usize>(
        &mut self,
        titles: [&str; N],
        rows: impl Iterator<Item = [String; N]>,
    ) {
        let limit = |column: usize| if column + 1 < N { MAX_CELL } else { MAX_LINE };
        let cells = |row: [String; N]| {
            std::array::from_fn(|at| abbreviate(&escape(&row[at]), limit(at)).into_owned())
        };
        let rows: Vec<[String; N]> = [titles.map(str::to_owned)]
            .into_iter()
            .chain(rows)
            .map(cells)
            .collect();
        if rows.len() == 1 {
            return;
        }
        let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max();
        let widths: [usize; N] = std::array::from_fn(|column| width(column).unwrap_or_default());
        self.gap();
        for row in &rows {
            let cells = row
                .iter()
                .zip(widths)
                .map(|(cell, width)| format!("{cell:width$}"));
            self.add(cells.collect::<Vec<_>>().join("  ").trim_end());
        }
    }

    /// Adds a paragraph with what an ACK does not cover.
    pub(super) fn notes(&mut self, notes: &[NoteJson], now: SystemTime) {
        if !notes.is_empty() {
            self.gap();
        }
        for note in notes {
            let named = &note.groups[..note.groups.len().min(MAX_NOTED_GROUPS)];
            let mut line = "Note".to_owned();
            if !named.is_empty() {
                line += &format!(" for {}", named.join(", "));
            }
            let more = note.group_count.saturating_sub(named.len());
            if more > 0 {
                line += &format!(" and {}", counted(more, "more group"));
            }
            line += &format!(": {}", note.text);
            let end = note.until.as_deref().and_then(parse_time);
            if let Some(left) = end.and_then(|end| end.duration_since(now).ok()) {
                line += &format!(", for about {} more", in_largest_unit(left));
            }
            self.add(line + ".");
        }
    }

    /// Counts the entries that a list leaves out.
    pub(super) fn omitted(&mut self, number: usize, noun: &str) {
        if number > 0 {
            self.add(format_args!(
                "and {}",
                counted(number, &format!("more {noun}"))
            ));
        }
    }

    pub(super) fn print(&self) {
        self.0.iter().for_each(say);
    }

    pub(super) fn print_to_stderr(&self) {
        self.0.iter().for_each(|line| eprintln!("{line}"));
    }
}

/// The time that has passed, in its largest unit.
pub(super) fn age(time: SystemTime, now: SystemTime) -> String {
    in_largest_unit(now.duration_since(time).unwrap_or_default())
}

fn in_largest_unit(time: Duration) -> String {
    match time.as_secs() {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} d", seconds / 86_400),
    }
}

/// A time from the JSON.
pub(super) fn parse_time(text: &str) -> Option<SystemTime> {
    humantime::parse_rfc3339(text).ok()
}

/// Like [`shell_word`], for a line of limited length.
pub(super) fn quote(text: &str) -> Option<String> {
    shell_word(text).filter(|_| text.len() < MAX_LINE / 4)
}
