//! `portolan export`: writes the resources of a group as the files of Envoy's filesystem subscription.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use portolan::consistency::Severity;
use portolan::core::Snapshot;
use portolan_files::{FileFormat, SubscriptionError, SubscriptionFiles};

use crate::files::FileOptions;
use crate::findings::some_of;
use crate::folders::{Folders, is_ignored};
use crate::print::{complain, say};

/// Writes the resources in a directory as files that Envoy follows without a control plane.
///
/// The directory is read and checked as by `portolan serve`, but a file without a value is an error. Run the command again after each change: it replaces the changed
/// files by atomic moves, new clusters before their routes and removed clusters last. `portolan bootstrap --files` prints the
/// bootstrap for these files. A run waits until an earlier one for the same output has ended, and then reads the directory.
#[derive(Debug, clap::Args)]
pub(crate) struct ExportArgs {
    /// The directory with the resources.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// The directory that Envoy reads. It is created if necessary.
    #[arg(long, value_name = "DIR")]
    to: PathBuf,
    /// Write the resources of this folder together with the shared ones.
    #[arg(long, value_name = "FOLDER")]
    group: Option<String>,
    /// The path under which Envoy finds the written directory, for instance in its container [default: the absolute path
    /// of --to].
    #[arg(long, value_name = "PATH")]
    path_for_envoy: Option<String>,
    /// Write encoded messages instead of JSON. Types from --descriptors need this.
    #[arg(long)]
    binary: bool,
    /// The time between changed clusters and changed listeners or routes.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = humantime::parse_duration)]
    warming_time: Duration,
    /// The time for which a removed cluster outlives the listeners and routes that used it.
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = humantime::parse_duration)]
    grace_period: Duration,
    /// Also write changes that delete the last listener or cluster, or most of them.
    #[arg(long)]
    allow_mass_deletion: bool,
    #[command(flatten)]
    options: FileOptions,
}

pub(crate) fn run(args: ExportArgs) -> ExitCode {
    match export(args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            complain(format_args!("error: {error}"));
            ExitCode::FAILURE
        }
    }
}

fn export(args: ExportArgs) -> Result<(), Box<dyn std::error::Error>> {
    let mut folders =
        Folders::load(&args.directory, &args.options).map_err(|error| error.to_string())?;
    if is_read_again(&args) {
        return Err(
            "--to is in the directory of the resources, where its files would be read as resources"
                .into(),
        );
    }
    // The lock creates the output directory, which a failing run must not do.
    if let Err(error) = snapshot_of(&folders, &args) {
        print_findings(&folders);
        return Err(error.into());
    }

    let mut files = SubscriptionFiles::new(&args.to)?
        .with_format(file_format(args.binary))
        .with_warming_time(args.warming_time)
        .with_grace_period(args.grace_period);
    if let Some(path) = &args.path_for_envoy {
        files = files.with_path_for_envoy(path);
    }
    if args.allow_mass_deletion {
        files = files.allow_mass_deletion();
    }
    // Only files that were read under the lock are at least as new as those of each earlier run.
    let lock = files.lock()?;
    folders
        .reload()
        .map_err(|error| format!("{}: {error}", args.directory.display()))?;
    print_findings(&folders);
    let snapshot = snapshot_of(&folders, &args)?;

    // Before the files change, because a running Envoy reads them at once.
    let subscriptions = files.subscriptions(snapshot);
    if let Some(warning) = inotify_warning(subscriptions, inotify_limit()) {
        complain(warning);
    }
    let written = files
        .write_locked(snapshot, &lock)
        .map_err(|error| match error {
            SubscriptionError::MassDeletion(_) => {
                format!("{error}; --allow-mass-deletion permits it")
            }
            error => error.to_string(),
        })?;
    for (verb, paths) in [
        ("wrote", written.replaced()),
        ("deleted", written.removed()),
    ] {
        for path in paths {
            say(format_args!("{verb} {}", args.to.join(path).display()));
        }
    }
    let len = snapshot.len();
    say(format_args!("{}: {len} resources", args.to.display()));
    Ok(())
}

fn print_findings(folders: &Folders) {
    let mut found = folders.findings();
    found.retain(|found| found.severity != Severity::Info);
    folders.locate(&mut found);
    found.iter().for_each(complain);
}

/// The resources to write, or the reason why there are none.
fn snapshot_of<'f>(folders: &'f Folders, args: &ExportArgs) -> Result<&'f Snapshot, String> {
    let names: Vec<_> = folders.groups().filter_map(|(name, _)| name).collect();
    let hint = match names.len() {
        0 => String::new(),
        len => format!(
            "; the folders for --group are {}",
            some_of(names.iter(), len)
        ),
    };
    let group = folders.group(&args.group);
    let group = group.ok_or_else(|| format!("--group names no folder with resources{hint}"))?;
    if let Some(reason) = group.verdict().obstacle() {
        let hint = if args.group.is_none() { &*hint } else { "" };
        return Err(format!("nothing is written, because {reason}{hint}"));
    }
    // Unlike `serve`, this command does not know the resources that the file had.
    if group.has_blank_file() || folders.shared().has_blank_file() {
        return Err("nothing is written, because a file has no value, and a program may still be writing it".into());
    }
    Ok(group.snapshot())
}

/// The number of inotify instances that all processes of a user may have. If this system has no such limit, Envoy runs on another
/// one, so the default of Linux applies.
fn inotify_limit() -> usize {
    let text = std::fs::read_to_string("/proc/sys/fs/inotify/max_user_instances");
    text.ok()
        .and_then(|text| text.trim().parse().ok())
        .unwrap_or(128)
}

/// Warns from half the limit, because a changed cluster exists twice while it warms, and so does Envoy during a hot restart.
fn inotify_warning(subscriptions: usize, limit: usize) -> Option<String> {
    let needed = 2 * subscriptions;
    let effect = if subscriptions > limit {
        "Envoy aborts when it reads them"
    } else {
        "Envoy can need twice as many during a change, and aborts at the limit"
    };
    if needed <= limit {
        return None;
    }

    Some(format!(
        "warning: these files need {subscriptions} inotify instances, and a user may have {limit}. {effect}. \
             On its machine, set fs.inotify.max_user_instances to more than {needed}, or use `portolan serve`"
    ))
}

/// Whether the output is the directory of the resources, or a folder of it that is neither hidden nor excluded.
fn is_read_again(args: &ExportArgs) -> bool {
    let real = |path: &PathBuf| path.canonicalize().or_else(|_| std::path::absolute(path));
    let (Ok(input), Ok(output)) = (real(&args.directory), real(&args.to)) else {
        return false;
    };
    output.strip_prefix(input).is_ok_and(|inner| {
        let mut folders = inner.ancestors();
        !folders.any(|folder| is_ignored(&args.options.exclude, folder))
    })
}

pub(crate) fn file_format(is_binary: bool) -> FileFormat {
    if is_binary {
        FileFormat::Binary
    } else {
        FileFormat::Json
    }
}

#[cfg(test)]
mod tests {
    use super::inotify_warning;

    #[test]
    fn the_warning_about_inotify_starts_above_half_the_limit() {
        assert_eq!(inotify_warning(64, 128), None);
        for (subscriptions, text) in [
            (65, "during a change"),
            (128, "more than 256"),
            (129, "aborts when it reads them"),
        ] {
            let warning = inotify_warning(subscriptions, 128).unwrap();
            assert!(warning.contains(text), "{warning}");
        }
    }
}
