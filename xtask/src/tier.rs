//! Runs a tier, which is a list of lanes, and reports the result and the time of each gate and each lane.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::workspace::Workspace;

/// A check of the repository. To add one, create a module with a [`Run`], and add it to a list in `ci.rs`.
pub(crate) struct Gate {
    pub(crate) name: &'static str,
    pub(crate) about: &'static str,
    checks: Checks,
}

enum Checks {
    One(Run),
    /// The same kind of check with different clients, servers or arguments, each with its name.
    Variants(&'static [(&'static str, Run)]),
}

/// Returns a short description of what was checked. A gate that cannot run returns an error, like one that finds a fault.
type Run = fn(&Workspace) -> Result<String>;

pub(crate) const fn gate(name: &'static str, about: &'static str, run: Run) -> Gate {
    let checks = Checks::One(run);
    Gate {
        name,
        about,
        checks,
    }
}

pub(crate) const fn gate_with_variants(
    name: &'static str,
    about: &'static str,
    variants: &'static [(&'static str, Run)],
) -> Gate {
    let checks = Checks::Variants(variants);
    Gate {
        name,
        about,
        checks,
    }
}

impl Gate {
    pub(crate) fn variant_names(&self) -> Vec<&'static str> {
        self.variants().iter().map(|(name, _)| *name).collect()
    }

    /// Returns a gate that runs only this variant.
    pub(crate) fn variant(&self, name: &str) -> Option<Self> {
        let (_, run) = self.variants().iter().find(|(known, _)| *known == name)?;
        Some(gate(self.name, self.about, *run))
    }

    fn variants(&self) -> &'static [(&'static str, Run)] {
        match self.checks {
            Checks::One(_) => &[],
            Checks::Variants(variants) => variants,
        }
    }

    /// A failed variant does not stop the later ones, so a missing tool hides no other result.
    fn run(&self, workspace: &Workspace) -> Result<String> {
        if let Checks::One(run) = self.checks {
            return run(workspace);
        }
        let mut passed = Vec::new();
        let mut failed = Vec::new();
        let mut errors = Vec::new();
        for &(name, run) in self.variants() {
            match run(workspace) {
                Ok(text) => passed.push(format!("{name} {text}").trim_end().to_owned()),
                Err(error) => {
                    failed.push(name);
                    errors.push(format!("{name}: {error:#}"));
                }
            }
        }
        // The summary repeats only the first line.
        ensure!(
            failed.is_empty(),
            "{}\n{}",
            failed.join(", "),
            errors.join("\n")
        );
        Ok(passed.join("; "))
    }
}

/// Gates that run in this order, because the later ones reuse the builds or the results of the earlier ones.
pub(crate) struct Lane {
    pub(crate) name: &'static str,
    pub(crate) gates: &'static [Gate],
}

impl Lane {
    pub(crate) const fn new(name: &'static str, gates: &'static [Gate]) -> Self {
        Self { name, gates }
    }
}

/// Runs the lanes that the arguments name, or else all. The options are `--fail-fast` and `--skip GATE`. An error names
/// the gates that failed.
pub(crate) fn run(workspace: &Workspace, tier: &[Lane], arguments: &[&str]) -> Result<()> {
    let options = Options::parse(tier, arguments)?;
    let results = Results::of(workspace, tier, &options);
    // The output of the gates lies between their lines, so all lines are repeated.
    println!("\n{}", results.lines.join("\n"));
    println!("{}", results.conclusion(tier, &options)?);
    Ok(())
}

pub(crate) fn run_one(workspace: &Workspace, gate: &Gate) -> Result<()> {
    ensure!(report(gate, workspace).0, "failed: {}", gate.name);
    Ok(())
}

#[derive(Default)]
struct Results {
    /// A line for each gate that ran, and one after each lane.
    lines: Vec<String>,
    passed: usize,
    failed: Vec<&'static str>,
    duration: Duration,
}

impl Results {
    fn of(workspace: &Workspace, tier: &[Lane], options: &Options<'_>) -> Self {
        let mut results = Self::default();
        for lane in tier.iter().filter(|lane| options.selects(lane)) {
            results.run_lane(workspace, lane, options);
            if results.must_stop(options) {
                break;
            }
        }
        results
    }

    fn run_lane(&mut self, workspace: &Workspace, lane: &Lane, options: &Options<'_>) {
        let started = Instant::now();
        for gate in lane.gates {
            if options.skipped.contains(&gate.name) {
                continue;
            }
            let (holds, text) = report(gate, workspace);
            self.lines.extend(text.lines().next().map(str::to_owned));
            if holds {
                self.passed += 1;
            } else {
                self.failed.push(gate.name);
            }
            if self.must_stop(options) {
                break;
            }
        }
        let duration = started.elapsed();
        self.duration += duration;
        let minutes = format!("{:.1} min", duration.as_secs_f32() / 60.0);
        let line = line("lane", lane.name, duration, &minutes);
        println!("{line}");
        self.lines.push(line);
    }

    fn must_stop(&self, options: &Options<'_>) -> bool {
        options.fail_fast && !self.failed.is_empty()
    }

    /// Returns the closing line. It counts all gates of the tier, so that a partial run does not look like a whole one.
    fn conclusion(&self, tier: &[Lane], options: &Options<'_>) -> Result<String> {
        let mut end = String::new();
        if !options.lanes.is_empty() {
            end += &format!("; lanes: {}", options.lanes.join(", "));
        }
        if !options.skipped.is_empty() {
            end += &format!("; skipped: {}", options.skipped.join(", "));
        }
        end += &format!(" ({} s)", self.duration.as_secs());
        ensure!(
            self.failed.is_empty(),
            "failed: {}{end}",
            self.failed.join(", ")
        );
        let gates: usize = tier.iter().map(|lane| lane.gates.len()).sum();
        Ok(format!("{} of {gates} gates hold{end}", self.passed))
    }
}

/// Runs `gate` and prints its result. Returns whether it passed, and the printed text.
fn report(gate: &Gate, workspace: &Workspace) -> (bool, String) {
    let started = Instant::now();
    let result = gate.run(workspace);
    let (word, text) = match &result {
        Ok(text) => ("ok", text.clone()),
        Err(error) => ("FAIL", format!("{error:#}")),
    };
    let line = line(word, gate.name, started.elapsed(), &text);
    println!("{line}");
    (result.is_ok(), line)
}

fn line(word: &str, name: &str, duration: Duration, text: &str) -> String {
    let seconds = duration.as_secs_f32();
    let line = format!("{word:<5} {name:<14} {seconds:>6.1} s  {text}");
    line.trim_end().to_owned()
}

#[derive(Default)]
struct Options<'a> {
    /// Empty for all lanes.
    lanes: Vec<&'a str>,
    fail_fast: bool,
    skipped: Vec<&'a str>,
}

impl<'a> Options<'a> {
    fn parse(tier: &[Lane], arguments: &[&'a str]) -> Result<Self> {
        let lanes: Vec<_> = tier.iter().map(|lane| lane.name).collect();
        let mut options = Self::default();
        let mut arguments = arguments.iter();
        while let Some(&argument) = arguments.next() {
            match argument {
                "--fail-fast" => options.fail_fast = true,
                "--skip" => {
                    let name = *arguments
                        .next()
                        .context("--skip needs the name of a gate")?;
                    let mut gates = tier.iter().flat_map(|lane| lane.gates);
                    let is_known = gates.any(|gate| gate.name == name);
                    ensure!(is_known, "this tier has no gate `{name}`");
                    options.skipped.push(name);
                }
                _ if argument.starts_with('-') => {
                    bail!("unknown option `{argument}`; there are --fail-fast and --skip GATE")
                }
                _ if lanes.contains(&argument) => options.lanes.push(argument),
                _ => bail!(
                    "unknown lane `{argument}`; the lanes are {}",
                    lanes.join(", ")
                ),
            }
        }
        Ok(options)
    }

    fn selects(&self, lane: &Lane) -> bool {
        self.lanes.is_empty() || self.lanes.contains(&lane.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: &[Gate] = &[
        gate("no-tool", "", |_| bail!("cannot run\nand a detail")),
        gate("runs", "", |_| Ok(String::new())),
    ];
    const SECOND: &[Gate] = &[gate("runs-too", "", |_| Ok(String::new()))];
    const TIER: &[Lane] = &[Lane::new("first", FIRST), Lane::new("second", SECOND)];

    fn closing_line(arguments: &[&str]) -> String {
        let workspace = Workspace::locate().unwrap();
        let result = Options::parse(TIER, arguments)
            .and_then(|options| Results::of(&workspace, TIER, &options).conclusion(TIER, &options));
        result.unwrap_or_else(|error| format!("error: {error}"))
    }

    /// The first two words of each line of the summary. The line must go on with a time.
    fn summary(arguments: &[&str]) -> Vec<String> {
        let options = Options::parse(TIER, arguments).unwrap();
        let results = Results::of(&Workspace::locate().unwrap(), TIER, &options);
        let mut summary = Vec::new();
        for line in results.lines {
            let words: Vec<_> = line.split_whitespace().collect();
            assert!(words[2].parse::<f32>().is_ok() && words[3] == "s", "{line}");
            summary.push(words[..2].join(" "));
        }
        summary
    }

    #[test]
    fn all_lanes_run_after_a_failure_and_each_gate_and_lane_has_a_time() {
        let expected = [
            "FAIL no-tool",
            "ok runs",
            "lane first",
            "ok runs-too",
            "lane second",
        ];
        assert_eq!(summary(&[]), expected);
    }

    #[test]
    fn fail_fast_also_leaves_out_the_later_lanes() {
        assert_eq!(summary(&["--fail-fast"]), ["FAIL no-tool", "lane first"]);
    }

    #[test]
    fn a_named_lane_runs_alone() {
        assert_eq!(summary(&["second"]), ["ok runs-too", "lane second"]);
        assert!(closing_line(&["second"]).starts_with("1 of 3 gates hold; lanes: second"));
    }

    #[test]
    fn a_gate_that_cannot_run_fails_unless_a_flag_names_it() {
        assert!(closing_line(&[]).starts_with("error: failed: no-tool"));
        assert!(
            closing_line(&["--skip", "runs"]).starts_with("error: failed: no-tool; skipped: runs")
        );
        let skipped = closing_line(&["--skip", "no-tool"]);
        assert!(skipped.starts_with("2 of 3 gates hold; skipped: no-tool"));
    }

    #[test]
    fn all_variants_run_after_a_failure_and_each_can_run_alone() {
        const GATE: Gate = gate_with_variants(
            "clients",
            "",
            &[
                ("go", |_| bail!("no Go")),
                ("rust", |_| Ok("3 cases".to_owned())),
                ("java", |_| bail!("no Java")),
            ],
        );
        let workspace = Workspace::locate().unwrap();
        let error = GATE.run(&workspace).unwrap_err();
        assert_eq!(error.to_string(), "go, java\ngo: no Go\njava: no Java");
        let alone = GATE.variant("rust").unwrap();
        assert_eq!(alone.run(&workspace).unwrap(), "3 cases");
        assert!(GATE.variant("node").is_none());
    }

    #[test]
    fn a_misspelled_argument_is_an_error() {
        assert_eq!(
            closing_line(&["--skip", "notool"]),
            "error: this tier has no gate `notool`"
        );
        assert_eq!(
            closing_line(&["third"]),
            "error: unknown lane `third`; the lanes are first, second"
        );
        assert!(closing_line(&["--skip"]).starts_with("error: --skip needs"));
        assert!(closing_line(&["--skip-all"]).starts_with("error: unknown option"));
    }
}
