use std::fmt;
use std::path::Path;
use std::sync::Arc;

use portolan_core::internal::text::abbreviate;
use portolan_core::internal::text_without_secrets;

use crate::Place;
use crate::place::Position;

/// The maximum number of problems of one file.
pub(crate) const MAX_PROBLEMS: usize = 50;

/// The maximum length of a text, in characters.
const MAX_TEXT: usize = 400;

/// A problem in a file, with its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    place: Place,
    text: String,
    pub(crate) is_in_foreign_file: bool,
}

impl Problem {
    pub(crate) fn new(place: Place, text: String) -> Self {
        // A misplaced key can be quoted as the name of a field, and problems are logged.
        let text = text_without_secrets(text.as_bytes());
        let text = abbreviate(&text, MAX_TEXT).into_owned();
        Self {
            place,
            text,
            is_in_foreign_file: false,
        }
    }

    /// The place.
    #[must_use]
    pub fn place(&self) -> &Place {
        &self.place
    }

    /// The problem without its place, in at most 400 characters.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether this is an error in a file that seems to belong to another tool.
    #[doc(hidden)]
    #[must_use]
    pub fn is_in_foreign_file(&self) -> bool {
        self.is_in_foreign_file
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.text)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Severity {
    Error,
    Warning,
}

/// The kind of text that is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    File,
    /// The argument of `with_fields` or `with_yaml`.
    Patch,
}

/// Collects the problems of a file, up to a limit.
#[derive(Debug)]
pub(crate) struct Problems {
    pub(crate) file: Arc<Path>,
    pub(crate) errors: Vec<Problem>,
    pub(crate) warnings: Vec<Problem>,
    /// A patch has no place for warnings, so each of them is an error.
    pub(crate) origin: Origin,
}

impl Problems {
    pub(crate) fn of(file: &Path) -> Self {
        Self {
            file: file.into(),
            errors: Vec::new(),
            warnings: Vec::new(),
            origin: Origin::File,
        }
    }

    pub(crate) fn of_patch() -> Self {
        Self {
            origin: Origin::Patch,
            ..Self::of(Path::new(""))
        }
    }

    pub(crate) fn error(&mut self, at: Position, text: String) {
        self.add(Severity::Error, at, || text);
    }

    pub(crate) fn warning(&mut self, at: Position, text: String) {
        self.add(Severity::Warning, at, || text);
    }

    /// Calls `text` only below the limit. The last warning says that there are more.
    pub(crate) fn add(&mut self, severity: Severity, at: Position, text: impl FnOnce() -> String) {
        let severity = match self.origin {
            Origin::File => severity,
            Origin::Patch => Severity::Error,
        };
        let problems = match severity {
            Severity::Error => &mut self.errors,
            Severity::Warning => &mut self.warnings,
        };
        if problems.len() == MAX_PROBLEMS {
            return;
        }
        // Each alias of a value has the problems of its anchor.
        let place = Place::new(&self.file, at);
        if severity == Severity::Error && problems.iter().any(|error| error.place == place) {
            return;
        }
        let text = match (MAX_PROBLEMS - problems.len(), severity) {
            (1, Severity::Warning) => "this and later warnings are not shown".to_owned(),
            _ => text(),
        };
        let problem = Problem::new(place, text);
        if !problems.contains(&problem) {
            problems.push(problem);
        }
    }
}
