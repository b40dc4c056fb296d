//! `portolan plan`

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use portolan::explain::RequestChangeKind;
use serde_json::json;

use super::assumptions::{Assumptions, HarmlessFilters};
use super::comparison::{Comparison, rank};
use super::new_findings::NewFindings;
use super::output::{INVALID, fail};
use super::plan_text;
use super::source::ConfigFiles;
use super::unfollowed::unfollowed_sources;
use crate::files::FileOptions;
use crate::findings::Found;
use crate::print::{complain, print_json, say};

/// The exit code if no change fails the plan, but the search has gaps or cannot judge a change.
const INCOMPLETE: u8 = 3;

/// Lists the edits that change the way of requests, the worst first, each with a curl command.
///
/// A changed listener, route or filter whose effect the search cannot compute makes the plan incomplete. It lists at
/// most 200 edits. For each group, it stops after two billion steps, which are some seconds, or 64 MiB of regular
/// expressions, and reports that.
///
/// It also names the clusters, secrets and runtime layers that differ. These do not affect the exit code.
///
/// A newly missing resource is listed first. It is an error if NEW is a bootstrap without another source for it,
/// such as CDS, and otherwise a warning.
///
/// Exit code: 0 if no change was found; 1 for a change; 2 if a file cannot be read, or if only NEW has such an error or another
/// error of `portolan check`; 3 if no change fails the plan, but the search has left something out or has found a change of the
/// kind `unknown`.
#[derive(Debug, clap::Args)]
pub(crate) struct PlanArgs {
    /// The configuration before the change: a directory as `portolan serve` reads it, or a file such as a bootstrap or a config
    /// dump.
    old: PathBuf,
    /// The configuration after the change.
    new: PathBuf,
    /// Compare only this folder. Default: all folders.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Exit with 1 only for this kind of change, and for the kinds before it in this list.
    #[arg(long, value_name = "KIND", default_value = "settings", value_parser = kinds())]
    fail_on: usize,
    /// Print JSON instead of text.
    #[arg(long)]
    json: bool,
    /// Print Markdown, for a comment on a pull request.
    #[arg(long, conflicts_with = "json")]
    markdown: bool,
    #[command(flatten)]
    harmless: HarmlessFilters,
    #[command(flatten)]
    options: FileOptions,
}

fn kinds() -> impl clap::builder::TypedValueParser<Value = usize> {
    PossibleValuesParser::new(RequestChangeKind::NAMES.iter().map(|(_, name)| *name))
        .map(|name| rank(&name))
}

pub(crate) fn plan(args: &PlanArgs) -> ExitCode {
    compare(args).unwrap_or_else(|error| {
        if args.markdown {
            say(plan_text::markdown_of_failure(&error));
        }
        fail(&error)
    })
}

/// Prints the plan. After an error, it has printed nothing to standard output.
fn compare(args: &PlanArgs) -> Result<ExitCode, String> {
    let old = ConfigFiles::load(&args.old, &args.options)?;
    let new = ConfigFiles::load(&args.new, &args.options)?;
    let sides = [&old, &new];
    ConfigFiles::check_group(&sides, args.group.as_deref())?;
    let groups = groups_of(sides, args.group.as_deref());
    let assumptions = Assumptions::new(&args.options.proxies(), &args.harmless);
    let comparison = Comparison::new(sides, &groups, &assumptions);
    let mut unfollowed = Vec::new();
    unfollowed.extend(unfollowed_sources(&args.old, &old));
    unfollowed.extend(unfollowed_sources(&args.new, &new));
    let findings = NewFindings::between(sides, &groups, &args.options);

    for warning in &unfollowed {
        complain(format_args!("warning: {warning}"));
    }
    let mut plan = json!(comparison);
    plan["errors"] = findings.errors.iter().map(Found::json).collect();
    plan["warnings"] = findings.warnings.iter().map(Found::json).collect();
    if args.json {
        print_json(&plan);
    } else if args.markdown {
        say(plan_text::markdown(&plan, &findings, &unfollowed));
    } else {
        say(plan_text::for_terminal(&plan, &findings));
    }
    // Such a change can be of any kind, so no `--fail-on` lets it pass.
    let has_unknown = comparison.kinds().any(|kind| kind == "unknown");
    Ok(if !findings.errors.is_empty() {
        ExitCode::from(INVALID)
    } else if comparison.kinds().any(|kind| rank(kind) <= args.fail_on) {
        ExitCode::FAILURE
    } else if comparison.has_gaps() || has_unknown {
        ExitCode::from(INCOMPLETE)
    } else {
        ExitCode::SUCCESS
    })
}

/// The groups to compare. `None` has the nodes without a folder.
fn groups_of<'f>(
    sides: [&'f ConfigFiles; 2],
    chosen: Option<&'f str>,
) -> BTreeSet<Option<&'f str>> {
    if chosen.is_some() {
        return BTreeSet::from([chosen]);
    }
    let folders = sides.into_iter().flat_map(ConfigFiles::folders);
    let mut groups: BTreeSet<_> = folders.map(Some).collect();
    if groups.is_empty() || sides.into_iter().any(ConfigFiles::serves_without_folder) {
        groups.insert(None);
    }
    groups
}
