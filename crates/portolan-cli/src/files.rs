//! The options for reading files.

use std::path::PathBuf;
use std::sync::Arc;

use glob::{Pattern, PatternError};
use portolan::core::{ResourceTypes, TypeUrl};
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan_files::Reader;

use crate::print::short;
use crate::proxies::{Proxies, read_bootstrap};

/// A resource that clients get from elsewhere. Without a name: all resources of the type.
pub(crate) type External = (TypeUrl, Option<String>);

/// How files are read.
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = limits())]
pub(crate) struct FileOptions {
    /// The type of resources without `@type`: Cluster, or a full name.
    #[arg(long = "type", value_name = "TYPE")]
    default_type: Option<String>,
    /// A descriptor set with further types: protoc --include_imports --descriptor_set_out=FILE.
    #[arg(long, value_name = "FILE")]
    descriptors: Vec<PathBuf>,
    /// A resource that clients get from elsewhere, for instance from their bootstrap: Cluster=control_plane. Without a
    /// name: all resources of this type.
    #[arg(long, value_name = "TYPE[=NAME]", value_parser = external)]
    external: Vec<External>,
    /// The bootstrap of the proxies. The checks and --envoy take its static clusters and secrets, and its limit for regular
    /// expressions.
    #[arg(long, value_name = "FILE", value_parser = |path: &str| read_bootstrap(path).map(|(_, it)| Arc::new(it)))]
    bootstrap: Option<Arc<Bootstrap>>,
    /// Ignore the files and folders whose name, or whose path in the directory, matches this glob: 'kustomization.yaml',
    /// 'drafts', 'edge/*.old.yaml'.
    #[arg(long, value_name = "GLOB", value_parser = pattern)]
    pub(crate) exclude: Vec<Pattern>,
}

impl FileOptions {
    pub(crate) fn proxies(&self) -> Proxies {
        Proxies::new(self.external.clone(), self.bootstrap.clone())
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
        "Limits of a file: {} MiB, {} nested objects and lists, and aliases that repeat at most {} values or {0} MiB.",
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
