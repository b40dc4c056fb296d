use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A position in the text of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Position {
    /// Counted from 1. 0: unknown.
    pub(crate) line: u32,
    /// Counted from 1, in characters.
    pub(crate) column: u32,
}

impl Position {
    pub(crate) fn new(line: usize, column: usize) -> Self {
        let index = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        Self {
            line: index(line),
            column: index(column),
        }
    }
}

/// A place in a file. Its `Display` output is `file:line:column`, as in the output of a compiler.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    file: Arc<Path>,
    position: Position,
}

impl Place {
    pub(crate) fn new(file: &Arc<Path>, position: Position) -> Self {
        Self {
            file: Arc::clone(file),
            position,
        }
    }

    /// The file.
    #[must_use]
    pub fn file(&self) -> PathBuf {
        self.file.to_path_buf()
    }

    /// Line and column, counted from 1. `None` for the whole file.
    #[must_use]
    pub fn line_and_column(&self) -> Option<(u32, u32)> {
        let Position { line, column } = self.position;
        (line > 0).then_some((line, column))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        match self.line_and_column() {
            Some((line, column)) => write!(f, ":{line}:{column}"),
            None => Ok(()),
        }
    }
}

/// A problem of the text, with its position.
pub(crate) type Remark = (Position, String);
