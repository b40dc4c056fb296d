//! The options for reading files.

use std::path::PathBuf;
use std::sync::Arc;

use glob::{Pattern, PatternError};
use portolan::consistency::FindingKind;
use portolan::core::{ResourceTypes, TypeUrl};
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan_files::Reader;

use crate::print::short;
use crate::proxies::{External, Proxies, SkippedCheck, read_bootstrap};

pub(crate) const HEADING: &str = "Reading files";

/// How files are read.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = limits())]
pub(crate) struct FileOptions {
    /// The type of resources without `@type`: Cluster, or a full name.
    #[arg(long = "type", value_name = "TYPE")]
    #[arg(help_heading = HEADING)]
    default_type: Option<String>,
    /// A descriptor set with further types: protoc --include_imports --descriptor_set_out=FILE.
    #[arg(long, value_name = "FILE")]
    #[arg(help_heading = HEADING)]
    descriptors: Vec<PathBuf>,
    /// A resource that clients get from elsewhere, for instance from their bootstrap: Cluster=control_plane. Without a
    /// name: all resources of this type.
    #[arg(long, value_name = "TYPE[=NAME]", value_parser = external)]
    #[arg(help_heading = HEADING)]
    external: Vec<External>,
    /// The bootstrap of the proxies. The checks and --envoy take its static resources, and its limit for regular
    /// expressions.
    #[arg(long, value_name = "FILE", value_parser = |path: &str| read_bootstrap(path).map(|(_, bootstrap)| Arc::new(bootstrap)))]
    #[arg(help_heading = HEADING)]
    bootstrap: Option<Arc<Bootstrap>>,
    /// Turn off a check that reports an error for a valid configuration: structure=cipher_suites. KIND is the word in brackets,
    /// and FIELD the last field in the message. Without a field: all checks of this kind.
    #[arg(long, value_name = "KIND[=FIELD]", value_parser = skipped_check)]
    #[arg(help_heading = HEADING)]
    skip_check: Vec<SkippedCheck>,
    /// Ignore the files and folders whose name, or whose path in the directory, matches this glob: 'kustomization.yaml',
    /// 'drafts', 'edge/*.old.yaml'.
    #[arg(long, value_name = "GLOB", value_parser = pattern)]
    #[arg(help_heading = HEADING)]
    pub(crate) exclude: Vec<Pattern>,
}

impl FileOptions {
    pub(crate) fn proxies(&self) -> Proxies {
        let bootstrap = self.bootstrap.clone();
        Proxies::new(self.external.clone(), bootstrap, self.skip_check.clone())
    }

    pub(crate) fn reader(&self) -> Result<Reader, String> {
        let mut reader = Reader::new();
        for file in &self.descriptors {
            let place = file.display();
            let set = std::fs::read(file).map_err(|error| format!("{place}: {error}"))?;
            reader = reader
                .with_descriptors(&set)
                .map_err(|error| format!("{place}: {error}"))?;
        }
        match &self.default_type {
            Some(name) => reader
                .with_default_type(name)
                .map_err(|error| format!("--type: {error}")),
            None => Ok(reader),
        }
    }
}

fn limits() -> String {
    format!(
        "Limits of a file: {} MiB, {} nested objects and lists, and aliases that repeat at most {} values or {0} MiB, and at most 256 values or 1 KiB for each byte of the file.",
        Reader::MAX_BYTES >> 20,
        Reader::MAX_DEPTH,
        Reader::MAX_ALIASED_VALUES,
    )
}

/// Parses a glob. As in `.gitignore`, a folder can have a slash at its end.
fn pattern(text: &str) -> Result<Pattern, PatternError> {
    Pattern::new(text.trim_start_matches("./").trim_end_matches('/'))
}

/// Parses `TYPE` or `TYPE=NAME`. The type is a message name, with or without its package.
fn external(text: &str) -> Result<External, String> {
    let (given, name) = match text.split_once('=') {
        Some((_, "")) => return Err("expected TYPE or TYPE=NAME".to_owned()),
        Some((given, name)) => (given, Some(name.to_owned())),
        None => (text, None),
    };
    let known = ResourceTypes::well_known();
    let is_meant = |url: &&TypeUrl| [short(url), url.message_name(), url.as_str()].contains(&given);
    let urls: Vec<_> = known.iter().map(|known| known.url()).collect();
    match urls.iter().copied().find(is_meant) {
        Some(url) => Ok((url.clone(), name)),
        None => {
            let names: Vec<_> = urls.into_iter().map(short).collect();
            Err(format!(
                "unknown type {given:?}; use one of {}",
                names.join(", ")
            ))
        }
    }
}

/// Parses `KIND` or `KIND=FIELD`.
fn skipped_check(text: &str) -> Result<SkippedCheck, String> {
    let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let (given, field) = match text.split_once('=') {
        Some((_, field)) if field.is_empty() || !field.chars().all(is_in_name) => {
            return Err(
                "FIELD must be the name of one field, without a path or an index".to_owned(),
            );
        }
        Some((given, field)) => (given, Some(field.to_owned())),
        None => (text, None),
    };
    // `unreferenced` never stops a deployment, and the folders set its policy.
    let all = FindingKind::ALL.iter().copied();
    let kinds: Vec<_> = all
        .filter(|kind| *kind != FindingKind::Unreferenced)
        .collect();
    match kinds.iter().find(|kind| kind.to_string() == given) {
        Some(kind) => Ok((*kind, field)),
        None => {
            let names: Vec<_> = kinds.iter().map(ToString::to_string).collect();
            Err(format!("the kind must be one of {}", names.join(", ")))
        }
    }
}
