//! An Envoy process and its files. `tests/support/harness` includes this file, so it may use only `port.rs` from this crate.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

use tempfile::TempDir;

use super::port::lock_reservations;

const ADMIN_FILE: &str = "admin";
const LOG_FILE: &str = "log";

/// Dropping it kills Envoy and removes its files.
#[derive(Debug)]
pub(super) struct Process {
    child: Child,
    directory: TempDir,
}

impl Process {
    /// Starts Envoy. The extension of `file_name` gives the bootstrap's format, and `configure` adds to the command.
    pub(super) fn spawn(
        binary: &Path,
        file_name: &str,
        bootstrap: &[u8],
        configure: impl FnOnce(&mut Command) -> &mut Command,
    ) -> io::Result<Self> {
        let directory = TempDir::with_prefix("portolan-envoy-")?;
        let path = |name| directory.path().join(name);
        fs::write(path(file_name), bootstrap)?;
        // An access log on /dev/stdout reopens the file, so all writers must append.
        let log = File::options()
            .create(true)
            .append(true)
            .open(path(LOG_FILE))?;

        let mut command = Command::new(binary);
        command
            .arg("--config-path")
            .arg(path(file_name))
            .arg("--admin-address-path")
            .arg(path(ADMIN_FILE))
            .args(["--drain-strategy", "immediate", "--disable-hot-restart"])
            .args(["--log-level", "warning"])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        configure(&mut command);

        // A child shares our sockets until its `exec`, and would keep a port bound that another test is about to use.
        let _reservations = lock_reservations();
        let child = command.spawn()?;
        Ok(Self { child, directory })
    }

    /// `None` until Envoy has bound its admin port.
    pub(super) fn admin_address(&self) -> Option<SocketAddr> {
        self.read(ADMIN_FILE).trim().parse().ok()
    }

    /// `None` while Envoy is running.
    pub(super) fn exit_status(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().ok().flatten()
    }

    pub(super) fn log(&self) -> String {
        self.read(LOG_FILE)
    }

    /// Kills Envoy, and blocks until it has released its ports.
    pub(super) fn kill(&mut self) -> io::Result<()> {
        if self.exit_status().is_none() {
            self.child.kill()?;
            self.child.wait()?;
        }
        Ok(())
    }

    fn read(&self, name: &str) -> String {
        let bytes = fs::read(self.directory.path().join(name)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}
