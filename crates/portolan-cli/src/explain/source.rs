//! A directory or a file, as the configuration of Envoys.

use std::path::Path;

use portolan::consistency::{Finding, FindingKind, Policy, Severity};
use portolan::core::well_known::LISTENER;
use portolan::core::{Name, Snapshot, TypeUrl};
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan_files::{Content, Merged, Place, merge};
use serde_json::Value;

use crate::files::FileOptions;
use crate::findings::{self, Found, some_of};
use crate::folders::{Folders, Group, GroupVerdict};
use crate::print::complain;
use crate::terminal::escape;

pub(super) enum ConfigFiles {
    Directory(Box<Folders>),
    File(Box<Content>, Merged),
}

impl ConfigFiles {
    /// The error has a line for each problem.
    pub(super) fn load(path: &Path, options: &FileOptions) -> Result<Self, String> {
        let lines = |found: &[Found]| {
            found
                .iter()
                .map(Found::to_string)
                .collect::<Vec<_>>()
                .join("\n")
        };
        let shown = escape(&path.to_string_lossy());
        if path.is_dir() {
            let folders = Folders::load(path, options).map_err(|found| found.to_string())?;
            let mut found = folders.findings();
            let has_errors = found.iter().any(Found::is_error);
            found.retain(|finding| finding.is_unreadable() || finding.kind == "duplicate");
            if !found.is_empty() {
                return Err(lines(&found));
            } else if has_errors {
                complain(format_args!(
                    "warning: {shown} has errors, so it would not be served; `portolan check` lists them"
                ));
            }
            return Ok(Self::Directory(Box::new(folders)));
        }
        let reader = options.reader().map_err(|error| escape(&error))?;
        let content = if path.as_os_str() == "-" {
            reader.read_from("<stdin>", std::io::stdin().lock())
        } else {
            reader.read_file(path)
        };
        let content = content.map_err(|error| lines(&findings::of_unreadable(&error)))?;
        if content.is_blank() {
            // A command that failed to fetch a dump leaves such a file.
            complain(format_args!("warning: {shown} is empty"));
        }
        for rejection in content.rejections() {
            complain(format_args!("warning: {}", escape(&rejection.to_string())));
        }
        let merged = merge(std::slice::from_ref(&content));
        match merged.conflicts().first() {
            Some(conflict) => Err(escape(&conflict.to_string())),
            None => Ok(Self::File(Box::new(content), merged)),
        }
    }

    pub(super) fn contents(&self) -> Vec<&Content> {
        match self {
            Self::Directory(folders) => folders.contents().collect(),
            Self::File(content, _) => vec![&**content],
        }
    }

    pub(super) fn folders(&self) -> Vec<&str> {
        match self {
            Self::Directory(folders) => folders.groups().filter_map(|(name, _)| name).collect(),
            Self::File(..) => Vec::new(),
        }
    }

    pub(super) fn serves_without_folder(&self) -> bool {
        match self {
            Self::Directory(folders) => serves_without_folder(folders),
            Self::File(..) => true,
        }
    }

    /// A misspelled group would silently get the shared files.
    pub(super) fn check_group(sources: &[&Self], group: Option<&str>) -> Result<(), String> {
        let folders: Vec<_> = sources.iter().flat_map(|source| source.folders()).collect();
        match group.filter(|name| !folders.contains(name)) {
            Some(name) if folders.is_empty() => {
                Err(format!("--group {name:?}: the files have no folders"))
            }
            Some(name) => Err(format!(
                "--group {name:?}: the folders are {}",
                some_of(folders.iter(), folders.len())
            )),
            None => Ok(()),
        }
    }

    pub(super) fn snapshot(&self, group: Option<&str>) -> &Snapshot {
        match self {
            Self::Directory(folders) => group_of(folders, group).snapshot(),
            Self::File(_, merged) => merged.snapshot(),
        }
    }

    /// Whether two config dumps differ in fields that the reader does not know, and has left out.
    pub(super) fn differ_in_dropped_fields(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::File(own, _), Self::File(other, _)) => {
                own.dropped_fields() != other.dropped_fields()
            }
            (Self::File(content, _), _) | (_, Self::File(content, _)) => {
                !content.dropped_fields().is_empty()
            }
            _ => false,
        }
    }

    pub(super) fn is_dump(&self) -> bool {
        matches!(self, Self::File(content, _) if content.is_dump())
    }

    /// The sections of a file that is a bootstrap.
    pub(super) fn bootstrap(&self) -> Option<Bootstrap> {
        match self {
            Self::Directory(_) => None,
            Self::File(content, _) => content.bootstrap(),
        }
    }

    /// The findings of `portolan check` for the resources of a group. Those of a file lack the shadowed routes.
    pub(super) fn findings(&self, group: Option<&str>, options: &FileOptions) -> Vec<Finding> {
        match self {
            Self::Directory(folders) => group_of(folders, group).findings().to_vec(),
            Self::File(content, merged) => {
                let proxies = options
                    .proxies()
                    .or_sections_of(std::slice::from_ref(&**content));
                let checks = proxies
                    .checks()
                    .with_policy(FindingKind::Shadowed, Policy::Ignore);
                checks.check(merged.snapshot()).findings().to_vec()
            }
        }
    }

    pub(super) fn place(&self, group: Option<&str>, url: &TypeUrl, name: &Name) -> Option<&Place> {
        match self {
            Self::Directory(folders) => folders.place(group_of(folders, group), url, name),
            Self::File(_, merged) => merged.place(url, name),
        }
    }

    /// Moves each position from the resource to the field.
    pub(super) fn locate_fields(&self, found: &mut [Found]) {
        match self {
            Self::Directory(folders) => folders.locate(found),
            Self::File(content, _) => findings::locate(found, |_| Some(&**content)),
        }
    }

    /// Adds `file` and `line` to the sources of these steps, each of which has its group. It parses their files again.
    pub(super) fn locate<'g, 'v>(
        &self,
        steps: impl Iterator<Item = (Option<&'g str>, &'v mut Value)>,
    ) {
        let sources = steps.filter_map(|(group, step)| Some((group, step.get_mut("source")?)));
        let sources: Vec<_> = sources.collect();
        let of_source = |(group, source): &(Option<&str>, &mut Value)| {
            let [url, name, path] =
                ["type", "name", "path"].map(|field| source[field].as_str().unwrap_or_default());
            let (url, name) = (TypeUrl::from(url), Name::from(name));
            let place = self.place(*group, &url, &name);
            let mut found = Found::new(Severity::Info, "", "").at(place);
            path.clone_into(&mut found.field);
            found
        };
        let mut found: Vec<_> = sources.iter().map(of_source).collect();
        self.locate_fields(&mut found);
        for ((_, source), found) in sources.into_iter().zip(found) {
            if let Some((file, (line, _))) = found.file.zip(found.position) {
                source["file"] = file.to_string_lossy().into();
                source["line"] = line.into();
            }
        }
    }
}

/// Whether nodes without a folder get listeners.
pub(super) fn serves_without_folder(folders: &Folders) -> bool {
    let listeners = folders.shared().snapshot().set(&LISTENER);
    folders.shared().verdict() != GroupVerdict::Incomplete
        && listeners.is_some_and(|set| !set.is_empty())
}

/// A group without a folder gets the shared files.
fn group_of<'f>(folders: &'f Folders, group: Option<&str>) -> &'f Group {
    folders
        .group(&group.map(str::to_owned))
        .unwrap_or_else(|| folders.shared())
}

/// `file:line` of a step, or nothing.
pub(super) fn place(step: &Value) -> Option<String> {
    let source = &step["source"];
    Some(format!(
        "{}:{}",
        escape(source["file"].as_str()?),
        source["line"]
    ))
}
