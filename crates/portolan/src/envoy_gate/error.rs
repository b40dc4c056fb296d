use std::io;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use portolan_core::{Name, TypeUrl};

/// Why there is no verdict.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum EnvoyGateError {
    /// No Envoy was found.
    #[error("no Envoy was found: set ENVOY_BIN, or add an `envoy` to the PATH")]
    NotFound,
    /// The binary cannot be started.
    #[error("{} cannot be started", binary.display())]
    #[non_exhaustive]
    Start {
        /// The binary.
        binary: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The bootstrap cannot be written, or the process cannot be observed.
    #[error("cannot write the bootstrap or wait for Envoy")]
    Io(#[from] io::Error),
    /// Envoy did not finish in time, and was killed.
    #[error("{} did not finish within {deadline:?}", binary.display())]
    #[non_exhaustive]
    TimedOut {
        /// The binary.
        binary: PathBuf,
        /// The deadline.
        deadline: Duration,
    },
    /// The process ended in another way than with a verdict.
    #[error("{} ended with {status}: {output}", binary.display())]
    #[non_exhaustive]
    Died {
        /// The binary.
        binary: PathBuf,
        /// Its exit status.
        status: ExitStatus,
        /// The end of its output.
        output: String,
    },
    /// The body of a resource is not a valid message of its type.
    #[error("the body of {type_url} {name:?} cannot be decoded")]
    #[non_exhaustive]
    Malformed {
        /// Type of the resource.
        type_url: TypeUrl,
        /// Its name.
        name: Name,
        /// The decoding error.
        source: prost::DecodeError,
    },
}
