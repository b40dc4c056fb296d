//! One run of `envoy --mode validate`.

use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use portolan_core::internal::quoted_secrets::without_quoted_secrets;
use portolan_core::internal::text::cut_middle;
use portolan_files::internal::secret_values;
use portolan_types::envoy::config::bootstrap::v3::Bootstrap;
use prost::Name as _;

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
            Ok(Run::Rejected(shown(reason(&output), bootstrap)))
        }
        _ => Err(EnvoyGateError::Died {
            binary: binary.to_owned(),
            status,
            output: shown(whole_lines(&output), bootstrap),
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
fn reason(output: &str) -> &str {
    match output.rfind(BROKEN) {
        Some(at) => &output[at + ": ".len()..],
        None => {
            let behind = output
                .split_once(CANNOT)
                .map_or(output, |(_, behind)| behind);
            behind
                .split_once("': ")
                .map_or(behind, |(_, reason)| reason)
        }
    }
}

/// Drops the first line if the start of the output is lost. That line can start inside of a secret, which no search would find.
fn whole_lines(output: &str) -> &str {
    if output.len() < MAX_OUTPUT {
        return output;
    }
    output.split_once('\n').map_or("", |(_, lines)| lines)
}

/// Replaces the secrets of the bootstrap in a text of Envoy. It shortens the text afterwards, because that can split a secret.
fn shown(text: &str, bootstrap: &[u8]) -> String {
    let secrets = secret_values(&Bootstrap::type_url(), bootstrap);
    let secrets: Vec<&[u8]> = secrets.iter().map(Vec::as_slice).collect();
    let text = without_quoted_secrets(text.as_bytes(), &secrets, &[]);
    cut_middle(text.trim(), MAX_REASON).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_message_follows_the_file_name_and_the_dump() {
        let plain = "[critical][main] error initializing configuration 'b.pb': route: unknown cluster 'x'\n";
        let reason = |output| reason(output).trim();
        assert_eq!(reason(plain), "route: unknown cluster 'x'");
        let dump = "error initializing configuration 'b.pb': node {\n  id: \"a: b\"\n}\n: Proto constraint validation failed (A.B: value must be set)\n";
        assert_eq!(
            reason(dump),
            "Proto constraint validation failed (A.B: value must be set)"
        );
        assert_eq!(reason("it broke\n"), "it broke");
    }

    #[test]
    fn an_output_without_its_start_loses_its_first_line() {
        let output = format!("{}\nit broke\n", "end of a secret".repeat(MAX_OUTPUT));
        assert_eq!(whole_lines(&output), "it broke\n");
        assert_eq!(whole_lines("a\nb"), "a\nb");
    }

    #[test]
    fn a_long_reason_keeps_its_start_and_its_end() {
        let long = format!("Listener \"web\": {}: is required", "é".repeat(MAX_REASON));
        let reason = shown(&long, &[]);
        assert!(reason.len() <= MAX_REASON, "{}", reason.len());
        assert!(reason.starts_with("Listener \"web\": é") && reason.ends_with("é: is required"));
    }
}
