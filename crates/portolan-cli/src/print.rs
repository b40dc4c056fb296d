//! Prints lines.

use std::fmt::Display;
use std::io::{self, ErrorKind, Write};

use portolan::core::TypeUrl;

/// Prints a line. Ignores a closed pipe, for instance to `head`: the exit code still reports the result.
pub(crate) fn say(line: impl Display) {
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
    eprintln!("{line}");
}

/// The message name without its package.
pub(crate) fn short(url: &TypeUrl) -> &str {
    let name = url.message_name();
    name.rsplit_once('.').map_or(name, |(_, short)| short)
}
