//! Gate: the cost of a stream does not grow with the number of resources, and that of a large change is not quadratic.
//! Callgrind counts instructions, so the result does not depend on the machine and its load.

use std::path::PathBuf;
use std::thread;

use anyhow::{Context, Result, ensure};

use crate::program::Program;
use crate::tools;
use crate::workspace::{Workspace, capture};

/// Numbers of resources, in ascending order.
const SIZES: [usize; 3] = [1_000, 10_000, 100_000];

/// The function in `benches/src/bin/growth` that contains the measured code.
const COUNTED: &str = "growth::counted";

/// Allowed increase of a constant cost from the smallest to the largest size. Searching takes more steps in larger
/// sets.
const MAX_RATIO: f64 = 1.5;

/// Allowed cost of a step relative to its reference step. Safe transitions add about 5 % to a push, and a compiler that inlines
/// differently can add as much again.
const MAX_BESIDE: f64 = 1.1;

pub(crate) fn run(workspace: &Workspace) -> Result<String> {
    let valgrind = tools::require(workspace, "valgrind")?;
    let program = build(workspace)?;
    let profiles = workspace.path("target/growth");
    std::fs::create_dir_all(&profiles)?;
    let runs = thread::scope(|scope| {
        let count = |size: usize| {
            let profile = profiles.join(format!("callgrind.out.{size}"));
            let mut command = workspace.command("valgrind");
            command
                .args(["--tool=callgrind", "--combine-dumps=yes"])
                .arg(format!("--toggle-collect={COUNTED}"))
                .arg(format!("--dump-after={COUNTED}"))
                .arg(format!("--callgrind-out-file={}", profile.display()))
                .arg(&program)
                .arg(size.to_string());
            scope.spawn(move || -> Result<Vec<Step>> {
                let _ = std::fs::remove_file(&profile);
                let steps = capture(&mut command)?;
                let profile = std::fs::read_to_string(&profile)?;
                steps_of(&steps, &profile)
            })
        };
        SIZES
            .map(count)
            .map(|run| run.join().expect("nothing in it panics"))
            .into_iter()
            .collect::<Result<Vec<_>>>()
    })?;
    let costs = side_by_side(runs)?;
    print!("{}", table(&costs));
    let grown: Vec<_> = costs.iter().filter_map(Cost::finding).collect();
    ensure!(grown.is_empty(), "{}", grown.join("\n"));
    Ok(format!("{} costs, {valgrind}", costs.len()))
}

/// Builds the measured program and returns its path.
fn build(workspace: &Workspace) -> Result<PathBuf> {
    let programs = Program::build(&mut workspace.cargo([
        "build",
        "--quiet",
        "--release",
        "--package=portolan-benches",
        "--bin=growth",
    ]))?;
    let program = programs.into_iter().next();
    Ok(program.context("cargo has built no program")?.path)
}

/// The allowed growth of a cost, as printed by the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Growth {
    Flat,
    Chunks,
    Names,
    Versions,
    Connection,
    Resources,
    Validation,
    References,
    Linear,
}

impl Growth {
    fn parse(text: &str) -> Option<Self> {
        let all = [
            Self::Flat,
            Self::Chunks,
            Self::Names,
            Self::Versions,
            Self::Connection,
            Self::Resources,
            Self::Validation,
            Self::References,
            Self::Linear,
        ];
        all.into_iter().find(|growth| format!("{growth:?}") == text)
    }

    /// Maximum number of instructions for each additional resource.
    fn max_slope(self) -> Option<f64> {
        match self {
            Self::Flat | Self::Validation | Self::Linear => None,
            // A service counts as ten resources. Sufficient to read its reference, but not to search the name in a set.
            Self::References => Some(35.0),
            // A chunk has about 100 resources. Accessing each of them would cost ten times as much.
            Self::Chunks => Some(3.0),
            // Sufficient to read, sort and compare a name once, but not twice.
            Self::Names => Some(1_600.0),
            // Sufficient to copy and sort a name with its version, and to report its removal.
            Self::Versions => Some(6_000.0),
            // Sufficient to sort and store a name, and to search it once.
            Self::Connection => Some(3_000.0),
            // Sufficient to read the references of a cluster and its endpoints, to validate both, and to update the
            // index.
            Self::Resources => Some(110_000.0),
        }
    }

    /// Maximum ratio between the largest and the smallest size, for a cost without a maximum slope.
    fn max_ratio(self) -> f64 {
        match self {
            // These steps only have the first two sizes. A quadratic cost has the ratio 100.
            Self::Linear => 10.0 * MAX_RATIO,
            _ => MAX_RATIO,
        }
    }

    /// Maximum number of instructions for all sizes.
    fn max_total(self) -> u64 {
        match self {
            // Sufficient for one pass over a cluster with TLS and a health check, but not for a second one. A pass takes
            // about 17,000 instructions; the rest is the margin for other compilers.
            Self::Validation => 24_000,
            _ => u64::MAX,
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Step {
    growth: Growth,
    what: String,
    /// The reference step.
    beside: Option<String>,
    instructions: u64,
}

/// The steps that a run printed, with the corresponding totals of its profile.
fn steps_of(printed: &str, profile: &str) -> Result<Vec<Step>> {
    let totals = profile
        .lines()
        .filter_map(|line| line.strip_prefix("totals: "))
        .map(|total| total.trim().parse().context("a total is no number"));
    let mut totals = totals.collect::<Result<Vec<u64>>>()?;
    // The profile of the code after the last step, which is empty.
    let rest = totals.pop().context("the profile is empty")?;
    let lines: Vec<_> = printed.lines().collect();
    ensure!(
        lines.len() == totals.len() && rest == 0,
        "{} steps have {} counts: is `{COUNTED}` still what callgrind sees?",
        lines.len(),
        totals.len()
    );
    let step = |(line, instructions): (&str, u64)| {
        let (growth, what) = line.split_once('\t')?;
        let (what, beside) = what.split_once('\t')?;
        Some(Step {
            growth: Growth::parse(growth)?,
            what: what.to_owned(),
            beside: Some(beside.to_owned()).filter(|beside| !beside.is_empty()),
            instructions,
        })
    };
    let steps: Option<Vec<_>> = lines.into_iter().zip(totals).map(step).collect();
    steps.context("the program does not say how a step may grow")
}

/// A step with its costs for all sizes.
#[derive(Debug)]
struct Cost {
    growth: Growth,
    what: String,
    instructions: Vec<u64>,
    /// The costs of the reference step.
    beside: Option<Vec<u64>>,
}

fn side_by_side(runs: Vec<Vec<Step>>) -> Result<Vec<Cost>> {
    let mut costs: Vec<Cost> = Vec::new();
    let mut beside = Vec::new();
    for (run, steps) in runs.into_iter().enumerate() {
        for (at, step) in steps.into_iter().enumerate() {
            if run == 0 {
                costs.push(Cost {
                    growth: step.growth,
                    what: step.what,
                    instructions: vec![step.instructions],
                    beside: None,
                });
                beside.push(step.beside);
                continue;
            }
            let cost = costs.get_mut(at).filter(|cost| cost.what == step.what);
            let cost = cost.context("the steps depend on the size")?;
            cost.instructions.push(step.instructions);
        }
    }
    // Slow steps are only measured for smaller sizes, but for at least two.
    let once = costs.iter().find(|cost| cost.instructions.len() == 1);
    ensure!(once.is_none(), "a step was counted at one size: {once:?}");
    for (at, what) in beside.into_iter().enumerate() {
        if let Some(what) = what {
            let other = costs.iter().find(|cost| cost.what == what);
            let other = other.with_context(|| format!("nothing is called {what}"))?;
            costs[at].beside = Some(other.instructions.clone());
        }
    }
    Ok(costs)
}

impl Cost {
    #[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
    fn ends(&self) -> (f64, f64) {
        let end = |end: Option<&u64>| end.copied().unwrap_or_default() as f64;
        (
            end(self.instructions.first()),
            end(self.instructions.last()),
        )
    }

    fn ratio(&self) -> f64 {
        let (small, large) = self.ends();
        large / small
    }

    /// Instructions for each additional resource.
    #[expect(clippy::cast_precision_loss, reason = "sizes are far below 2^52")]
    fn slope(&self) -> f64 {
        let (small, large) = self.ends();
        let largest = SIZES[self.instructions.len() - 1];
        (large - small) / (largest - SIZES[0]) as f64
    }

    /// The cost relative to the reference step. This is the median of all sizes, because the counts include the
    /// allocator, whose cost at a single size can differ by a thousand instructions.
    #[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
    fn ratio_beside(&self) -> Option<f64> {
        let pairs = self.instructions.iter().zip(self.beside.as_ref()?);
        let mut ratios: Vec<_> = pairs
            .map(|(own, other)| *own as f64 / *other as f64)
            .collect();
        ratios.sort_unstable_by(f64::total_cmp);
        ratios.get(ratios.len() / 2).copied()
    }

    /// The reason why the step fails, if any.
    fn finding(&self) -> Option<String> {
        self.finding_of_growth().or_else(|| {
            let ratio = self.ratio_beside()?;
            // This condition is also true for NaN.
            let is_right = ratio <= MAX_BESIDE;
            let what = &self.what;
            let finding = format!("{what}: {ratio:.3} times the step beside, limit {MAX_BESIDE}");
            (!is_right).then_some(finding)
        })
    }

    fn finding_of_growth(&self) -> Option<String> {
        let (what, ratio, slope) = (&self.what, self.ratio(), self.slope());
        let most = self.growth.max_total();
        if self.instructions.iter().any(|count| *count > most) {
            return Some(format!("{what}: more than {most} instructions"));
        }
        let max_ratio = self.growth.max_ratio();
        match self.growth.max_slope() {
            // This condition is also true for NaN.
            None if ratio <= max_ratio => None,
            None => Some(format!(
                "{what}: {ratio:.2} times as much among the most, limit {max_ratio}"
            )),
            Some(max) if slope <= max => None,
            Some(max) => Some(format!("{what}: {slope:.2} more per resource, limit {max}")),
        }
    }
}

fn table(costs: &[Cost]) -> String {
    let mut text = format!("{:<60}", "instructions among");
    for size in SIZES {
        text += &format!("{size:>12}");
    }
    text += &format!(
        "{:>8}{:>14}{:>8}  allowed\n",
        "ratio", "per resource", "beside"
    );
    for cost in costs {
        text += &format!("{:<60}", cost.what);
        for at in 0..SIZES.len() {
            let count = cost.instructions.get(at).map(u64::to_string);
            text += &format!("{:>12}", count.unwrap_or_default());
        }
        let allowed = match cost.growth.max_slope() {
            None if cost.growth.max_total() < u64::MAX => cost.growth.max_total().to_string(),
            None => format!("ratio {}", cost.growth.max_ratio()),
            Some(max) => format!("{max} per resource"),
        };
        let beside = cost.ratio_beside().map(|ratio| format!("{ratio:.3}"));
        let beside = beside.unwrap_or_default();
        let (ratio, slope) = (cost.ratio(), cost.slope());
        text += &format!("{ratio:>8.2}{slope:>14.3}{beside:>8}  {allowed}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cost<const N: usize>(growth: Growth, instructions: [u64; N]) -> Cost {
        Cost {
            growth,
            what: "push".to_owned(),
            instructions: instructions.to_vec(),
            beside: None,
        }
    }

    #[test]
    fn each_step_has_its_count() {
        let profile = "part: 1\ntotals: 7\npart: 2\ntotals: 8\npart: 3\ntotals: 0\n";
        let steps = steps_of("Flat\ta push\t\nNames\ta request\ta push\n", profile).unwrap();
        let seen: Vec<_> = steps
            .iter()
            .map(|step| (step.growth, &*step.what, step.instructions))
            .collect();
        assert_eq!(
            seen,
            [(Growth::Flat, "a push", 7), (Growth::Names, "a request", 8)]
        );
        let beside: Vec<_> = steps.iter().map(|step| step.beside.as_deref()).collect();
        assert_eq!(beside, [None, Some("a push")]);
    }

    #[test]
    fn counts_without_a_step_are_an_error() {
        let profile = "totals: 7\ntotals: 0\n";
        assert!(steps_of("Flat\ta\t\nFlat\tb\t\n", profile).is_err());
        assert!(steps_of("Flat\ta\t\n", "totals: 7\ntotals: 1\n").is_err());
        assert!(steps_of("Bounded\ta\t\n", profile).is_err());
        assert!(steps_of("Flat\ta\t\n", "").is_err());
        assert!(steps_of("Flat\ta\t\n", profile).is_ok());
    }

    #[test]
    fn a_constant_cost_is_judged_by_its_ratio() {
        assert_eq!(cost(Growth::Flat, [1000, 1200, 1500]).finding(), None);
        assert_eq!(
            cost(Growth::Flat, [1000, 1200, 1510]).finding().as_deref(),
            Some("push: 1.51 times as much among the most, limit 1.5")
        );
        assert!(cost(Growth::Flat, [0, 0, 0]).finding().is_some());
    }

    #[test]
    fn a_linear_cost_may_grow_a_little_faster_than_the_size() {
        assert_eq!(cost(Growth::Linear, [1000, 15_000]).finding(), None);
        assert!(cost(Growth::Linear, [1000, 15_100]).finding().is_some());
    }

    #[test]
    fn a_promised_cost_is_judged_by_the_total() {
        let validation = |count| cost(Growth::Validation, [count; 3]).finding();
        assert_eq!(validation(24_000), None);
        assert_eq!(
            validation(24_001).as_deref(),
            Some("push: more than 24000 instructions")
        );
    }

    #[test]
    fn a_step_with_fewer_sizes_is_judged_by_their_number() {
        let limit = 9_000 * 110_000;
        assert_eq!(cost(Growth::Resources, [1, limit]).finding(), None);
        assert!(
            cost(Growth::Resources, [1, limit + 9_000])
                .finding()
                .is_some()
        );
    }

    #[test]
    fn a_growing_cost_is_judged_by_its_slope() {
        assert_eq!(cost(Growth::Chunks, [1000, 9000, 200_000]).finding(), None);
        assert_eq!(
            cost(Growth::Chunks, [1000, 9000, 991_000])
                .finding()
                .as_deref(),
            Some("push: 10.00 more per resource, limit 3")
        );
    }

    #[test]
    fn a_step_is_compared_with_its_reference_at_most_sizes() {
        let run = |other: u64, own: u64| {
            let step = |what: &str, beside: Option<&str>, instructions| Step {
                growth: Growth::Flat,
                what: what.to_owned(),
                beside: beside.map(str::to_owned),
                instructions,
            };
            vec![step("a", None, other), step("b", Some("a"), own)]
        };
        let costs = |runs| side_by_side(runs).unwrap().pop().unwrap();
        assert_eq!(
            costs(vec![run(100, 110), run(100, 90), run(100, 120)]).finding(),
            None
        );
        assert_eq!(
            costs(vec![run(100, 90), run(100, 111), run(100, 112)])
                .finding()
                .as_deref(),
            Some("b: 1.110 times the step beside, limit 1.1")
        );
        let mut alone = run(1, 1);
        drop(alone.remove(0));
        assert!(side_by_side(vec![alone]).is_err());
    }

    #[test]
    fn all_runs_must_have_the_same_steps() {
        let run = |what: &str| {
            vec![Step {
                growth: Growth::Flat,
                what: what.to_owned(),
                beside: None,
                instructions: 1,
            }]
        };
        assert_eq!(
            side_by_side(vec![run("a"), run("a")]).unwrap()[0].instructions,
            [1, 1]
        );
        assert!(side_by_side(vec![run("a"), run("b")]).is_err());
        assert!(side_by_side(vec![run("a"), run("a"), vec![]]).is_ok());
        assert!(side_by_side(vec![run("a"), vec![]]).is_err());
    }
}
