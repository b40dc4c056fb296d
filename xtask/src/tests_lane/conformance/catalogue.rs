use std::fmt;

use anyhow::{Context, Result, bail, ensure};

use super::check_id;

/// The level of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    Must,
    Should,
    May,
}

impl Level {
    pub(super) const ALL: [Self; 3] = [Self::Must, Self::Should, Self::May];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Must => "MUST",
            Self::Should => "SHOULD",
            Self::May => "MAY",
        }
    }
}

#[derive(Debug)]
pub(super) struct Rule {
    pub(super) id: String,
    pub(super) group: String,
    pub(super) level: Level,
    pub(super) summary: String,
}

/// The rules, and the intentional deviations from them.
#[derive(Debug, Default)]
pub(super) struct Catalogue {
    pub(super) groups: Vec<String>,
    pub(super) rules: Vec<Rule>,
    pub(super) deviations: Vec<Deviation>,
}

/// A deviation from one rule or a range of rules: `C-007`, `C-312 to C-328`.
#[derive(Debug)]
pub(super) struct Deviation {
    first: String,
    last: String,
    reason: String,
}

impl Deviation {
    pub(super) fn covers(&self, id: &str) -> bool {
        (self.first.as_str()..=self.last.as_str()).contains(&id)
    }
}

impl fmt::Display for Deviation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.first == self.last {
            true => write!(f, "{}: {}", self.first, self.reason),
            false => write!(f, "{} to {}: {}", self.first, self.last, self.reason),
        }
    }
}

impl Catalogue {
    /// Reads the tables of all groups and of the section `## Deviations`.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut catalogue = Self::default();
        let mut section = String::new();
        for line in text.lines() {
            if let Some(heading) = line.strip_prefix("## ") {
                section = heading.split(':').next().unwrap_or_default().to_owned();
            }
            let Some(cells) = row(line, 'C') else {
                continue;
            };
            catalogue
                .row(&section, &cells)
                .with_context(|| line.to_owned())?;
        }
        ensure!(!catalogue.rules.is_empty(), "no rule is listed");
        Ok(catalogue)
    }

    fn row(&mut self, section: &str, cells: &[&str]) -> Result<()> {
        if section == "Deviations" {
            let [id, reason] = cells else {
                bail!("a deviation has an id and a reason");
            };
            let (first, last) = id.split_once(" to ").unwrap_or((id, id));
            let deviation = Deviation {
                first: check_id(first)?,
                last: check_id(last)?,
                reason: (*reason).to_owned(),
            };
            let mut before = self.deviations.iter();
            let is_twice = before.any(|d| d.covers(first) || d.covers(last));
            ensure!(!is_twice, "{id} is listed twice");
            self.deviations.push(deviation);
            return Ok(());
        }
        let [id, level, origin, summary] = cells else {
            bail!("a rule has an id, a level, an origin and a summary");
        };
        ensure!(
            ["spec", "client", "ours"].contains(origin),
            "an origin is spec, client or ours"
        );
        let level = Level::ALL.into_iter().find(|known| known.name() == *level);
        ensure!(
            self.rules.iter().all(|rule| rule.id != *id),
            "{id} is listed twice"
        );
        if self.groups.last().is_none_or(|last| last != section) {
            self.groups.push(section.to_owned());
        }
        self.rules.push(Rule {
            id: check_id(id)?,
            group: section.to_owned(),
            level: level.context("a level is MUST, SHOULD or MAY")?,
            summary: (*summary).to_owned(),
        });
        Ok(())
    }
}

/// The known faults that need a test, and the number of those that do not apply.
#[derive(Debug, Default)]
pub(super) struct Faults {
    pub(super) tested: Vec<String>,
    pub(super) not_applicable: usize,
}

impl Faults {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut faults = Self::default();
        for cells in text.lines().filter_map(|line| row(line, 'B')) {
            let [id, _summary, _report, status] = cells[..] else {
                bail!("a fault has an id, a summary, a report and a status: {cells:?}");
            };
            match status {
                "test" => faults.tested.push(check_id(id)?),
                status if status.starts_with("not applicable: ") => faults.not_applicable += 1,
                other => bail!("{id} has the unknown status {other:?}"),
            }
        }
        ensure!(!faults.tested.is_empty(), "no fault is listed");
        Ok(faults)
    }
}

/// The cells of a table row that starts with an id.
fn row(line: &str, letter: char) -> Option<Vec<&str>> {
    let inside = line.trim().strip_prefix('|')?.strip_suffix('|')?;
    let cells: Vec<&str> = inside.split('|').map(str::trim).collect();
    let rest = cells.first()?.strip_prefix(letter)?;
    let digits = rest.trim_prefix('-');
    digits
        .starts_with(|c: char| c.is_ascii_digit())
        .then_some(cells)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invalid_row_is_an_error() {
        let error = |row: &str| format!("{:#}", Catalogue::parse(row).unwrap_err());
        assert!(error("| C-1 | MUST | spec | x |").contains("\"C-1\" is not an id"));
        assert!(error("| C-001 | WILL | spec | x |").contains("a level is"));
        assert!(error("| C-001 | MUST |").contains("a summary"));
        assert!(error("| C-001 | MUST | spec | x |\n| C-001 | MAY | spec | y |").contains("twice"));
        assert!(error("| C-001 | MUST | | x |").contains("an origin is"));
        assert!(error("").contains("no rule"));
        let twice = "## Deviations\n| C-001 to C-003 | x |\n| C-002 | y |";
        assert!(error(twice).contains("twice"));
        assert!(error("## Deviations\n| C-001 to 3 | x |").contains("\"3\" is not an id"));
        assert!(Faults::parse("| B01 | x | | unknown |").is_err());
        assert!(Faults::parse("| B01 | x |").is_err());
    }
}
