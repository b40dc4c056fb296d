//! `portolan downgrade-store`: converts a store for the return to an earlier release.

use std::path::PathBuf;
use std::process::ExitCode;

use portolan::steering::DiskStore;

use crate::print::{complain, say};

/// Converts a store to format 1, so that 0.1.2 and earlier can open it.
///
/// Stop the control plane first. The store keeps its snapshots, histories, rollbacks and quarantines. If the command fails or is
/// interrupted, the store stays as it was.
///
/// After a crash of the control plane, the converted store can lack the endpoint edits of the last ten minutes. To keep them, start this version, wait until a proxy of each group has its configuration from the source, and stop it with SIGTERM.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The file of `serve --store`, or of a program's `DiskStore`.
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

pub(crate) fn run(args: &Args) -> ExitCode {
    match DiskStore::downgrade(&args.file) {
        Ok(()) => {
            say(format_args!("{} has format 1", args.file.display()));
            let mut log = args.file.clone().into_os_string();
            log.push("-wal");
            if std::fs::metadata(&log).is_ok_and(|file| file.len() > 0) {
                complain(format_args!(
                    "warning: a part of the store is still in {}, probably because the disk is full; keep this file with it",
                    log.display()
                ));
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            complain(format_args!("error: {error}"));
            ExitCode::FAILURE
        }
    }
}
