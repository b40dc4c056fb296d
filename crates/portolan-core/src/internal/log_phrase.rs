//! The phrases of the log that depend on the reader.
//!
//! The library addresses programmers, who know gates, translators and methods. The users of the CLI know files, flags and subcommands
//! instead. Each such phrase is the whole value of its field, so the CLI can replace it without touching text from files or clients.

/// A phrase for which the CLI has other words.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "the CLI must word each one")]
pub enum LogPhrase {
    DeniedByGate,
    TranslatorFailed,
    ConfirmDeletion,
    ConfirmOrAllowDeletion,
}

impl LogPhrase {
    /// The phrase that a field of a log event has as its value.
    #[must_use]
    pub fn in_field(field: &str, value: &str) -> Option<Self> {
        let phrases = match field {
            "outcome" => [Self::DeniedByGate, Self::TranslatorFailed],
            "hint" => [Self::ConfirmDeletion, Self::ConfirmOrAllowDeletion],
            _ => return None,
        };
        phrases.into_iter().find(|phrase| phrase.text() == value)
    }

    /// The words for programmers.
    #[must_use]
    pub const fn text(self) -> &'static str {
        match self {
            Self::DeniedByGate => "denied by a gate",
            Self::TranslatorFailed => "translator failed",
            Self::ConfirmDeletion => "to publish it, call `Publisher::confirm_deletion`",
            Self::ConfirmOrAllowDeletion => {
                "to publish it, call `Publisher::confirm_deletion`, or update the model again with `Change::allow_mass_deletion`"
            }
        }
    }
}
