//! `portolan check`: reports errors of files like a compiler. These are missing references, conflicts, unreferenced
//! resources, invalid fields, and fields that do not fit together.

mod report;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use portolan::consistency::{Checks, FindingKind, Severity};
use portolan::core::{Name, Snapshot, TypeUrl};
use portolan::envoy_gate::Verdict;
use portolan::translator::internal::with_causes;
use portolan_files::{Content, Place, merge};

use self::report::{Format, GroupReport, Report};
use crate::explain::{Assumptions, ExpectationFile, HarmlessFilters};
use crate::files::FileOptions;
use crate::findings::{self, Found, Local};
use crate::folders::{Folders, GroupVerdict, is_excluded};
use crate::print::short;
use crate::proxies::Proxies;

/// Checks files of xDS resources, or a directory as `portolan serve` reads it.
///
/// All files together are one snapshot, as one node would receive it. A directory has a verdict for each of its folders.
///
/// A file is JSON or YAML with one or more documents. A document is a resource in the protobuf JSON format with its
/// `@type`, a list of resources, a discovery response, a bootstrap, a config dump or a client status response. Use
/// envoy.service.discovery.v3.Resource for a resource with aliases or a TTL, or for a message without a name field.
///
/// Exit code: 0 without errors, 1 with errors, 2 if a file cannot be read or parsed.
#[derive(Debug, clap::Args)]
pub(crate) struct CheckArgs {
    /// The files to check, or one directory. The name `-` reads standard input.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    #[command(flatten)]
    options: FileOptions,
    /// Also validate the resources with this Envoy binary.
    #[arg(long, value_name = "PATH")]
    envoy: Option<PathBuf>,
    /// Also check the expectations in this file: a YAML list of requests, each with its outcome.
    #[arg(long, value_name = "FILE")]
    expect: Option<PathBuf>,
    #[command(flatten)]
    harmless: HarmlessFilters,
    /// The form of the output.
    #[arg(long, value_enum, default_value_t = Format::Text)]
    format: Format,
    /// Exit with 1 also for warnings.
    #[arg(long)]
    deny_warnings: bool,
    /// Report settings that do not work, in Envoy or in gRPC, as errors instead of as infos.
    #[arg(long)]
    deny_no_effect: bool,
}

/// The exit code if a file cannot be read.
const UNREADABLE: u8 = 2;

pub(crate) fn run(args: CheckArgs) -> ExitCode {
    let report = match &args.files[..] {
        [directory] if directory.is_dir() => of_directory(directory, &args),
        _ => portolan_files::internal::on_one_thread(&|| read_files(&args))
            .map(|contents| of_files(&contents, &args)),
    };
    let mut report = report.unwrap_or_else(Report::unreadable);
    for found in &mut report.findings {
        if args.deny_no_effect && found.is(FindingKind::NoEffect) {
            found.severity = Severity::Error;
        }
    }
    report.print(args.format);
    let has_warnings = report.count(Severity::Warning) > 0;
    if report.findings.iter().any(Found::is_unreadable) {
        ExitCode::from(UNREADABLE)
    } else if report.count(Severity::Error) > 0 || args.deny_warnings && has_warnings {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

fn of_directory(path: &Path, args: &CheckArgs) -> Result<Report, Vec<Found>> {
    let folders = Folders::load(path, &args.options).map_err(|found| vec![*found])?;
    let mut report = Report {
        findings: folders.findings(),
        resources: Some(folders.groups().map(|(_, group)| group.own().len()).sum()),
        ..Report::default()
    };
    report.findings.extend(folders.overrides());
    folders.locate(&mut report.findings);
    if let Some(path) = &args.expect {
        let file = ExpectationFile::read(path).map_err(|found| vec![*found])?;
        let assumptions = Assumptions::new(&args.options.proxies(), &args.harmless);
        report
            .findings
            .extend(file.check_folders(&folders, &assumptions));
    }
    let mut binary = args.envoy.as_deref();
    for (folder, group) in folders.groups() {
        let mut obstacle = group.verdict().obstacle();
        if let Some(envoy) = binary.filter(|_| group.verdict() == GroupVerdict::Served) {
            let place = |url: &_, name: &_| folders.place(group, url, name);
            let proxies = &args.options.proxies();
            if let Some(mut found) = ask_envoy(envoy, group.snapshot(), proxies, place) {
                if found.is_unreadable() {
                    // Envoy gave no verdict. One such error is enough, so the other groups do not run it.
                    binary = None
                } else {
                    obstacle = Some("Envoy rejects the resources");
                    found.folders.extend(folder.map(str::to_owned));
                }
                report.findings.push(found);
            }
        }
        report.groups.push(GroupReport {
            folder: folder.map(str::to_owned),
            resources: group.snapshot().len(),
            obstacle,
        });
    }
    Ok(report)
}

/// Returns the content of all files, or the errors of all files that cannot be read.
fn read_files(args: &CheckArgs) -> Result<Vec<Content>, Vec<Found>> {
    let reader = args.options.reader();
    let reader = reader.map_err(|error| vec![Found::unreadable(error)])?;
    let mut contents = Vec::new();
    let mut errors = Vec::new();
    let files = args.files.iter();
    for file in files.filter(|file| !is_excluded(&args.options.exclude, file)) {
        let content = if file.as_os_str() == "-" {
            reader.read_from("<stdin>", std::io::stdin().lock())
        } else if file.is_dir() {
            let reason = "is a directory, which must be the only input of a check";
            errors.push(Found::unreadable(reason).in_file(file));
            continue;
        } else {
            reader.read_file(file)
        };
        match content {
            Ok(content) => contents.push(content),
            // A pattern of the shell can match the files of other tools.
            Err(error) if args.files.len() > 1 && file.is_file() => {
                let name = Path::new(file.file_name().unwrap_or_default());
                errors.extend(findings::of_excludable(&error, name));
            }
            Err(error) => errors.extend(findings::of_unreadable(&error)),
        }
    }
    if errors.is_empty() {
        Ok(contents)
    } else {
        Err(errors)
    }
}

fn of_files(contents: &[Content], args: &CheckArgs) -> Report {
    let proxies = &args.options.proxies().or_sections_of(contents);
    let merged = merge(contents);
    let warnings = contents.iter();
    let warnings = warnings.flat_map(|content| findings::of_file(content, proxies));
    let conflicts = merged.conflicts().iter();
    let conflicts = conflicts.map(|conflict| {
        Found::new(Severity::Error, "duplicate", conflict.text()).at(conflict.place())
    });
    let mut found: Vec<_> = warnings.chain(conflicts).collect();

    // A part of a configuration can be checked by itself.
    let absent = merged.absent_types();
    let elsewhere = absent.keys().cloned();
    let checks = elsewhere.fold(proxies.checks(), Checks::with_external_type);
    let snapshot = merged.snapshot();
    let local = Local::of(contents.iter());
    for finding in checks.check(snapshot).findings() {
        if !local.explains(finding) {
            let place = merged.place(finding.type_url(), finding.name());
            found.push(Found::of(finding, snapshot, place));
        }
    }
    let named = |content| Some((Content::resources(content).first()?.0.file(), content));
    let by_file: BTreeMap<_, _> = contents.iter().filter_map(named).collect();
    findings::locate(&mut found, |file| by_file.get(file).copied());
    if let Some(binary) = &args.envoy {
        let place = |url: &_, name: &_| merged.place(url, name);
        found.extend(ask_envoy(binary, snapshot, proxies, place));
    }
    let assumptions = Assumptions::new(proxies, &args.harmless);
    match args.expect.as_deref().map(ExpectationFile::read) {
        Some(Ok(file)) => found.extend(file.broken(snapshot, &assumptions, |_| true)),
        Some(Err(invalid)) => found.push(*invalid),
        None => {}
    }
    let unchecked = absent.iter().map(|(url, n)| (short(url).to_owned(), *n));
    let sizes = contents.iter().map(|content| content.resources().len());
    Report {
        findings: found,
        resources: Some(sizes.sum()),
        unchecked: unchecked.collect(),
        groups: Vec::new(),
    }
}

/// The error of Envoy, or the reason why it gives no verdict.
fn ask_envoy<'p>(
    binary: &Path,
    snapshot: &Snapshot,
    proxies: &Proxies,
    place: impl Fn(&TypeUrl, &Name) -> Option<&'p Place>,
) -> Option<Found> {
    let rejection = match proxies.gate(binary).validate(snapshot) {
        Ok(Verdict::Rejected(rejection)) => rejection,
        Ok(_) => return None,
        Err(error) => return Some(Found::unreadable(with_causes(&error))),
    };
    let says = rejection.message();
    Some(match rejection.type_url().zip(rejection.name()) {
        Some((url, name)) => {
            let message = format!("{} {name:?}: {says}", short(url));
            Found::new(Severity::Error, "envoy", message).at(place(url, name))
        }
        None => Found::new(Severity::Error, "envoy", says),
    })
}
