//! The version of an Envoy binary, for cases that differ between versions.

use std::fmt;
use std::path::Path;
use std::process::Command;

use crate::TestError;

/// A release of Envoy by its minor version, so `EnvoyVersion(36)` is 1.36.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EnvoyVersion(pub u32);

impl EnvoyVersion {
    /// Asks the program at `path`.
    pub fn of(path: &Path) -> Result<Self, TestError> {
        let output = Command::new(path).arg("--version").output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        // The text ends in `COMMIT/1.36.2/Clean/RELEASE/BoringSSL`.
        let minor = || {
            let (_, build) = text.split_once("version: ")?;
            let version = build.split('/').nth(1)?.strip_prefix("1.")?;
            version.split('.').next()?.parse().ok()
        };
        Ok(Self(
            minor().ok_or_else(|| format!("no version in {text:?}"))?,
        ))
    }
}

impl fmt::Display for EnvoyVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Envoy 1.{}", self.0)
    }
}
