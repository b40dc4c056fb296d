//! Reads a directory of resources. Files of the directory itself are for all nodes, those of a folder for one group.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use portolan::consistency::Severity;
use portolan::core::well_known::{CLUSTER, SECRET};
use portolan::core::{ResourceError, Snapshot, SnapshotBuilder};
use portolan::translator::{Change, Follower, Publisher};
use portolan_directory::{DirectorySource, Files};
use portolan_files::{Content, Reader, merge};

use crate::files::{External, FileOptions, collect};
use crate::findings::{Found, find};
use crate::print::{complain, say};

/// The directory of `portolan serve`, and how it is read.
#[derive(Debug, clap::Args)]
pub(super) struct DirectoryArgs {
    /// The directory.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Also publish changes that delete the last listener or cluster, or most resources of a type.
    #[arg(long)]
    allow_mass_deletion: bool,
    #[command(flatten)]
    options: FileOptions,
}

impl DirectoryArgs {
    pub(super) fn path(&self) -> &Path {
        &self.directory
    }

    pub(super) fn external_clusters(&self) -> Vec<String> {
        let external = self.options.external.iter();
        let clusters = external.filter(|(url, _)| *url == CLUSTER);
        clusters.filter_map(|(_, name)| name.clone()).collect()
    }
}

/// Follows the directory until it is dropped.
#[derive(Debug)]
pub(super) struct Following {
    follower: Follower,
    has_secrets: Arc<AtomicBool>,
}

impl Following {
    pub(super) fn follower(&self) -> &Follower {
        &self.follower
    }

    /// The source lists the directory twice per second anyway.
    pub(super) fn reload(&self) {}

    pub(super) fn has_secrets(&self) -> bool {
        self.has_secrets.load(Ordering::Relaxed)
    }
}

/// Publishes the directory and each valid change. Fails only for invalid options.
pub(super) async fn follow(
    args: DirectoryArgs,
    publisher: &Publisher<Resources, String>,
) -> Result<Following, String> {
    let directory = Directory {
        path: args.directory.clone(),
        reader: args.options.reader()?,
        external: args.options.external,
    };
    let change = match args.allow_mass_deletion {
        true => Change::config().allow_mass_deletion(),
        false => Change::config(),
    };
    let source = DirectorySource::new(args.directory, ["json", "yaml", "yml"], move |files| {
        read(&directory, files)
    });
    let sink = publisher.clone();
    let has_secrets = Arc::<AtomicBool>::default();
    let seen = Arc::clone(&has_secrets);
    let follower = Follower::spawn("directory", source, move |resources: Resources| {
        seen.store(resources.has_secrets(), Ordering::Relaxed);
        if let Err(error) = sink.update_with(resources, change.clone()) {
            complain(format_args!("error: {error}"));
        }
    });
    publisher.show_source(&follower);
    Ok(Following {
        follower,
        has_secrets,
    })
}

/// Parses the files, and prints their errors, their warnings and the number of resources.
fn read(directory: &Directory, files: &Files) -> Result<Resources, &'static str> {
    let (resources, warnings) = directory.read(files).map_err(|errors| {
        errors.iter().for_each(complain);
        "the files have errors, so clients keep the previous resources"
    })?;
    warnings.iter().for_each(|warning| complain(&warning.text));
    let path = directory.path.display();
    let (common, groups) = resources.counts();
    say(format_args!("{path}: {common} resources"));
    for (group, count) in groups {
        say(format_args!("{path}/{group}: {count} resources"));
    }
    Ok(resources)
}

/// The directory and how to read it.
#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    pub(super) reader: Reader,
    pub(super) external: Vec<External>,
}

/// The resources of each group.
#[derive(Clone, Debug)]
pub(super) struct Resources {
    /// The resources of nodes without a folder.
    common: Snapshot,
    groups: BTreeMap<String, Snapshot>,
}

/// The errors of the files, each with its place.
pub(super) type Errors = Vec<String>;

impl Resources {
    pub(super) fn has_secrets(&self) -> bool {
        let mut snapshots = self.groups.values().chain([&self.common]);
        snapshots.any(|snapshot| snapshot.set(&SECRET).is_some_and(|set| !set.is_empty()))
    }

    /// Copies the resources of a group.
    pub(super) fn translate(
        &self,
        group: &String,
        out: &mut SnapshotBuilder,
    ) -> Result<(), ResourceError> {
        let resources = self.groups.get(group).unwrap_or(&self.common);
        for (type_url, set) in resources.sets() {
            out.put_set(type_url, set.clone())?;
        }
        Ok(())
    }

    /// The number of resources of nodes without a folder, and of the nodes of each folder.
    pub(super) fn counts(&self) -> (usize, impl Iterator<Item = (&str, usize)>) {
        let len = |snapshot: &Snapshot| snapshot.sets().map(|(_, set)| set.len()).sum();
        let groups = self.groups.iter();
        (
            len(&self.common),
            groups.map(move |(name, snapshot)| (name.as_str(), len(snapshot))),
        )
    }
}

impl Directory {
    /// Parses and checks the files. Returns the warnings as well, or all errors.
    pub(super) fn read(&self, files: &Files) -> Result<(Resources, Vec<Found>), Errors> {
        let contents = files
            .iter()
            .map(|(file, text)| self.reader.read(self.path.join(file), text));
        let mut common = Vec::new();
        let mut folders = BTreeMap::<String, Vec<Content>>::new();
        for (file, content) in files.keys().zip(collect(contents)?) {
            match file.iter().collect::<Vec<_>>()[..] {
                [] | [_] => common.push(content),
                [folder, _] => {
                    let group = folder.to_string_lossy().into_owned();
                    folders.entry(group).or_default().push(content);
                }
                [folder, nested, ..] => {
                    let nested = self.path.join(folder).join(nested);
                    let place = nested.display();
                    return Err(vec![format!(
                        "{place}: a folder cannot contain other folders"
                    )]);
                }
            }
        }

        let mut found = Vec::new();
        let groups = folders.into_iter().map(|(name, files)| {
            let all: Vec<_> = common.iter().cloned().chain(files).collect();
            (name, self.snapshot(&all, &mut found))
        });
        let groups = groups.collect();
        let common = self.snapshot(&common, &mut found);
        let resources = Resources { common, groups };
        let (errors, warnings): (Vec<_>, Vec<_>) = found
            .into_iter()
            .partition(|found| found.severity == Severity::Error);
        match errors.is_empty() {
            true => Ok((resources, warnings)),
            false => Err(errors.into_iter().map(|error| error.text).collect()),
        }
    }

    /// Merges the files of a group. Adds errors and warnings to `found`, unless another group has them as well.
    fn snapshot(&self, files: &[Content], found: &mut Vec<Found>) -> Snapshot {
        let merged = merge(files);
        for fault in find(files, &merged, &self.external, []) {
            if fault.severity != Severity::Info && !found.contains(&fault) {
                found.push(fault);
            }
        }
        merged.snapshot().clone()
    }
}
