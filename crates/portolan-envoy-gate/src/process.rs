//! One run of `envoy --mode validate`.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use portolan_core::internal::text::cut_middle;

use super::EnvoyGateError;

/// How much of Envoy's output is kept. The error message is at its end.
const MAX_OUTPUT: usize = 64 * 1024;

/// The longest error message that is kept. Envoy often names the resource at the start, and the reason at the end.
const MAX_REASON: usize = 4 * 1024;

/// Envoy's verdict on a bootstrap.
pub(super) enum Run {
    Accepted,
    Rejected(String),
}

pub(super) fn run(
    binary: &Path,
    bootstrap: &[u8],
    until: Instant,
    deadline: Duration,
) -> Result<Run, EnvoyGateError> {
    let timed_out = || EnvoyGateError::TimedOut {
        binary: binary.to_owned(),
        deadline,
    };
    let left = until.saturating_duration_since(Instant::now());
    if left.is_zero() {
        return Err(timed_out());
    }
    let directory = tempfile::Builder::new()
        .prefix("portolan-envoy-gate-")
        .tempdir()?;
    let file = directory.path().join("bootstrap.pb");
    std::fs::write(&file, bootstrap)?;
    let started = Command::new(binary)
        .args([
            "--mode",
            "validate",
            "--concurrency",
            "1",
            "--disable-hot-restart",
        ])
        .args(["--log-level", "critical", "--config-path"])
        .arg(&file)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn();
    let mut process = started.map_err(|source| EnvoyGateError::Start {
        binary: binary.to_owned(),
        source,
    })?;
    let output = match stderr_of(&mut process).recv_timeout(left) {
        Ok(output) => String::from_utf8_lossy(&output).into_owned(),
        Err(error) => {
            process.kill()?;
            process.wait()?;
            return Err(match error {
                RecvTimeoutError::Timeout => timed_out(),
                RecvTimeoutError::Disconnected => io::Error::other("cannot start a thread").into(),
            });
        }
    };
    let status = process.wait()?;
    match status.code() {
        Some(0) => Ok(Run::Accepted),
        Some(1) if output.contains(CANNOT) || output.contains(BROKEN) => {
            let reason = portolan_core::text_without_secrets(reason(&output).as_bytes());
            Ok(Run::Rejected(reason))
        }
        _ => Err(EnvoyGateError::Died {
            binary: binary.to_owned(),
            status,
            output: cut_middle(output.trim(), MAX_REASON).into_owned(),
        }),
    }
}

/// The end of the process's standard error, once the process has closed it.
fn stderr_of(process: &mut Child) -> Receiver<Vec<u8>> {
    let (sender, receiver) = channel();
    let stderr = process.stderr.take();
    // Without a thread, the sender is dropped, and the caller ends the process.
    let _ = thread::Builder::new().spawn(move || {
        let mut end = VecDeque::new();
        let mut buffer = [0; 8 * 1024];
        if let Some(mut stderr) = stderr {
            loop {
                match stderr.read(&mut buffer) {
                    Ok(0) => break,
                    Ok(read) => end.extend(&buffer[..read]),
                    Err(error) if error.kind() == ErrorKind::Interrupted => {}
                    Err(_) => break,
                }
                end.drain(..end.len().saturating_sub(MAX_OUTPUT));
            }
        }
        // After a timeout there is no receiver any more.
        let _ = sender.send(end.into());
    });
    receiver
}

const CANNOT: &str = "error initializing configuration '";
const BROKEN: &str = ": Proto constraint validation failed";

/// The error message in Envoy's output. For violations of the API's schema, a dump of the message precedes it.
fn reason(output: &str) -> String {
    let reason = match output.rfind(BROKEN) {
        Some(at) => &output[at + ": ".len()..],
        None => {
            let behind = output
                .split_once(CANNOT)
                .map_or(output, |(_, behind)| behind);
            behind
                .split_once("': ")
                .map_or(behind, |(_, reason)| reason)
        }
    };
    cut_middle(reason.trim(), MAX_REASON).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_message_follows_the_file_name_and_the_dump() {
        let plain = "[critical][main] error initializing configuration 'b.pb': route: unknown cluster 'x'\n";
        assert_eq!(reason(plain), "route: unknown cluster 'x'");
        let dump = "error initializing configuration 'b.pb': node {\n  id: \"a: b\"\n}\n: Proto constraint validation failed (A.B: value must be set)\n";
        assert_eq!(
            reason(dump),
            "Proto constraint validation failed (A.B: value must be set)"
        );
        assert_eq!(reason("it broke\n"), "it broke");
    }

    #[test]
    fn a_long_reason_keeps_its_start_and_its_end() {
        let long = format!("Listener \"web\": {}: is required", "é".repeat(MAX_REASON));
        let reason = reason(&long);
        assert!(reason.len() <= MAX_REASON, "{}", reason.len());
        assert!(reason.starts_with("Listener \"web\": é") && reason.ends_with("é: is required"));
    }
}
