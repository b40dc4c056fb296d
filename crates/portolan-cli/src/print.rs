//! Prints lines. A server hands them to a [queue], and the other subcommands write them at once.

pub(crate) mod queue;

use std::fmt::Display;
use std::io::{self, ErrorKind, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use portolan::core::TypeUrl;
use serde::Serialize;

use self::queue::Stream;
use crate::terminal::escape;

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
    if queue::is_started() {
        return queue::push(Stream::Stdout, format!("{line}\n"));
    }
    if let Err(error) = writeln!(io::stdout(), "{line}")
        && error.kind() != ErrorKind::BrokenPipe
    {
        to_stderr(format_args!("cannot print: {error}"));
        std::process::exit(2);
    }
}

/// JSON leaves some control characters as they are. Their escapes have the same meaning.
pub(crate) fn print_json(value: &impl Serialize) {
    let text = format!("{:#}", serde_json::json!(value));
    say(Vec::from_iter(text.lines().map(escape)).join("\n"));
}

/// Prints a line to standard error, or to the log.
pub(crate) fn complain(line: impl Display) {
    if IS_LOGGED.load(Ordering::Relaxed) {
        return tracing::warn!(target: "portolan", "{line}");
    }
    to_stderr(line);
}

/// Like [`complain`], with the level `INFO` in the log.
pub(crate) fn inform(line: impl Display) {
    if IS_LOGGED.load(Ordering::Relaxed) {
        return tracing::info!(target: "portolan", "{line}");
    }
    to_stderr(line);
}

/// Prints a line to standard error as it is. Unlike `eprintln!`, it does not panic if the line cannot be written.
pub(crate) fn to_stderr(line: impl Display) {
    if queue::is_started() {
        return queue::push(Stream::Stderr, format!("{line}\n"));
    }
    // There is no other place to report this error.
    let _ = writeln!(io::stderr(), "{line}");
}

/// The message name without its package.
pub(crate) fn short(url: &TypeUrl) -> &str {
    let name = url.message_name();
    name.rsplit_once('.').map_or(name, |(_, short)| short)
}

/// "1 node", "2 nodes".
pub(crate) fn counted(number: usize, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}
