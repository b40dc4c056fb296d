//! Reads a directory of resources. Files of the directory itself are for all nodes, those of a folder for one group.

use std::collections::BTreeMap;
use std::path::PathBuf;

use portolan::consistency::Severity;
use portolan::core::{ResourceError, Snapshot, SnapshotBuilder};
use portolan_directory::Files;
use portolan_files::{Content, Reader, merge};

use crate::files::{External, collect};
use crate::findings::{Found, find};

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
