//! The gates of the `static` lane, which run none of our libraries' code.

pub(crate) mod alerts;
pub(crate) mod api;
pub(crate) mod book;
pub(crate) mod dependencies;
pub(crate) mod fmt;
pub(crate) mod import_cycles;
pub(crate) mod layers;
pub(crate) mod lint;
pub(crate) mod scripts;
pub(crate) mod settings;
pub(crate) mod shared_build;
pub(crate) mod sizes;
pub(crate) mod spelling;
pub(crate) mod upgrade;
pub(crate) mod version;
pub(crate) mod words;
pub(crate) mod workflows;
