//! `portolan check`: reports errors of files like a compiler. These are missing references, conflicts, unreferenced
//! resources, invalid fields, and fields that do not fit together.

mod envoy;

use std::path::PathBuf;
use std::process::ExitCode;

use portolan::consistency::Severity;
use portolan_files::{Content, Reader, merge};

use crate::files::{self, FileOptions};
use crate::findings::{self, Counts};
use crate::print::{say, short};

/// Checks files of xDS resources. All files together are one snapshot, as one node would receive it.
///
/// A file is JSON or YAML with one or more documents. A document is a resource in the protobuf JSON format with its
/// `@type`, a list of resources, a discovery response, a bootstrap, a config dump or a client status response. Use
/// envoy.service.discovery.v3.Resource for a resource with aliases, or for a message without a name field.
///
/// Exit code: 0 without errors, 1 with errors, 2 if a file cannot be read.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The files to check.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    #[command(flatten)]
    options: FileOptions,
    /// Also validate the resources with this Envoy binary.
    #[arg(long, value_name = "PATH")]
    envoy: Option<PathBuf>,
}

/// The exit code if a file cannot be read.
const UNREADABLE: u8 = 2;

pub(crate) fn run(args: Args) -> ExitCode {
    let reader = args.options.reader().map_err(|error| vec![error]);
    let read =
        |reader: Reader| files::collect(args.files.iter().map(|file| reader.read_file(file)));
    let contents = match reader.and_then(read) {
        Ok(contents) => contents,
        Err(errors) => {
            errors.iter().for_each(|error| eprintln!("{error}"));
            return ExitCode::from(UNREADABLE);
        }
    };
    let external = &args.options.external;
    let merged = merge(&contents);
    let resources = contents.iter().map(Content::resources).map(<[_]>::len);
    let mut counts = Counts::of_resources(resources.sum());
    // A part of a configuration can be checked by itself.
    let absent = merged.absent_types();
    for found in findings::find(&contents, &merged, external, absent.keys()) {
        say(found.text);
        counts.add(found.severity);
    }
    for (url, references) in &absent {
        let kind = short(url);
        say(format_args!(
            "no file has a {kind}; not checked: references to this type ({references})"
        ));
    }
    if let Some(binary) = args.envoy
        && let Err(error) = envoy::validate(binary, &merged, external, &mut counts)
    {
        eprintln!("{}", envoy::with_causes(&error));
        return ExitCode::from(UNREADABLE);
    }
    say(&counts);
    match counts.of(Severity::Error) {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}
