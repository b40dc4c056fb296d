//! The repository, and commands that run in its root directory.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};

pub(crate) struct Workspace {
    root: PathBuf,
}

impl Workspace {
    /// The workspace of the running `cargo xtask`.
    pub(crate) fn locate() -> Result<Self> {
        let package = env::var_os("CARGO_MANIFEST_DIR").context("run it as `cargo xtask`")?;
        let root = Path::new(&package)
            .parent()
            .context("xtask lies below the workspace root")?;
        Ok(Self {
            root: root.to_owned(),
        })
    }

    /// Another git repository in a directory of this one.
    pub(crate) fn nested(&self, relative: &str) -> Self {
        Self {
            root: self.path(relative),
        }
    }

    pub(crate) fn read(&self, relative: &str) -> Result<String> {
        let path = self.path(relative);
        fs::read_to_string(&path).with_context(|| path.display().to_string())
    }

    pub(crate) fn path(&self, relative: &str) -> PathBuf {
        self.root.join(relative)
    }

    /// Creates a command for `program` in the root directory. The tools of `.ci/install` are at the end of its `PATH`.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(&self.root);
        let path = env::var_os("PATH").unwrap_or_default();
        let directories = env::split_paths(&path).chain([self.path("target/tools/bin")]);
        if let Ok(path) = env::join_paths(directories) {
            command.env("PATH", path);
        }
        command
    }

    /// Creates a command for the current cargo in the root directory.
    pub(crate) fn cargo<'a>(&self, arguments: impl IntoIterator<Item = &'a str>) -> Command {
        let mut command = self.command(env::var("CARGO").as_deref().unwrap_or("cargo"));
        // `cargo xtask` sets these for this program. Build scripts that watch them would run again.
        let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        for name in names {
            if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
                command.env_remove(name);
            }
        }
        command.args(arguments);
        command
    }

    /// Relative paths of all files that are not ignored by git, sorted.
    pub(crate) fn files(&self) -> Result<Vec<String>> {
        let mut git = self.command("git");
        git.args([
            "ls-files",
            "-z",
            "--cached",
            "--others",
            "--exclude-standard",
        ]);
        let listing = capture(&mut git)?;
        let mut files: Vec<String> = listing
            .split('\0')
            // The list includes deleted files that are not staged.
            .filter(|path| self.path(path).is_file())
            .map(str::to_owned)
            .collect();
        files.sort();
        files.dedup();
        Ok(files)
    }
}

/// Runs `command` and shows its output. Returns an error if it fails.
pub(crate) fn succeed(command: &mut Command) -> Result<()> {
    let status = command
        .status()
        .with_context(|| format!("cannot run {}", display(command)))?;
    ensure!(status.success(), "`{}` failed", display(command));
    Ok(())
}

/// Runs `command` and returns its output. An error contains the error output.
pub(crate) fn capture(command: &mut Command) -> Result<String> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {}", display(command)))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "`{}` failed: {}",
        display(command),
        errors.trim()
    );
    String::from_utf8(output.stdout)
        .with_context(|| format!("`{}` printed no text", display(command)))
}

/// The command as in a shell.
fn display(command: &Command) -> String {
    let program = Path::new(command.get_program())
        .file_name()
        .unwrap_or_default();
    let words = std::iter::once(program).chain(command.get_args());
    words
        .map(|word| word.to_string_lossy())
        .collect::<Vec<_>>()
        .join(" ")
}
