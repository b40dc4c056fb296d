//! Prints lines.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use portolan::core::TypeUrl;

static IS_LOGGED: AtomicBool = AtomicBool::new(false);

/// Turns all further lines into events of the log, for a collector that expects one format.
pub(crate) fn send_to_log() {
    IS_LOGGED.store(true, Ordering::Relaxed);
}

/// Prints a line. Ignores a closed pipe, for instance to `head`: the exit code still reports the result.
pub(crate) fn say(line: impl Display) {
    if IS_LOGGED.load(Ordering::Relaxed) {
        return tracing::info!(target: "portolan", "{line}");
    }
    match writeln!(io::stdout(), "{line}") {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            eprintln!("cannot print: {error}");
            std::process::exit(2);
        }
        _ => {}
    }
}

/// Prints a line to standard error.
pub(crate) fn complain(line: impl Display) {
    match IS_LOGGED.load(Ordering::Relaxed) {
        true => tracing::warn!(target: "portolan", "{line}"),
        false => eprintln!("{line}"),
    }
}

/// The message name without its package.
pub(crate) fn short(url: &TypeUrl) -> &str {
    let name = url.message_name();
    name.rsplit_once('.').map_or(name, |(_, short)| short)
}
