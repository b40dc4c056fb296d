//! The text of a finding.

use portolan_core::internal::text::cut_chars;

/// Longer names are cut in a text, and are not compared for typing errors.
pub(super) const MAX_NAME: usize = 100;

/// A setting that does not work, without its place.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    /// The name or word in the field that causes the fault. Empty if there is none.
    pub(super) value: String,
    /// The cause and the effect.
    pub(super) says: String,
    pub(super) remedy: &'static str,
    /// Whether the setting is meant to refuse a peer that is now admitted. That makes it an error instead of an advisory.
    pub(super) admits_peers: bool,
}

impl Fault {
    pub(super) fn new(says: impl Into<String>, remedy: &'static str) -> Self {
        Self {
            value: String::new(),
            says: says.into(),
            remedy,
            admits_peers: false,
        }
    }

    pub(super) fn admitting_if(mut self, admits_peers: bool) -> Self {
        self.admits_peers = admits_peers;
        self
    }

    pub(super) fn with_value(mut self, value: &str) -> Self {
        self.value = cut_chars(value, MAX_NAME).to_owned();
        self
    }

    /// Names the virtual host around the field, unless the name is empty.
    pub(super) fn in_host(mut self, name: &str) -> Self {
        if !name.is_empty() {
            self.says += &format!(" (virtual host {name:?})");
        }
        self
    }

    pub(super) fn with_suggestion(mut self, name: Option<&str>) -> Self {
        if let Some(name) = name {
            self.says += &format!("; did you mean {:?}?", cut_chars(name, MAX_NAME));
        }
        self
    }
}

/// The known name that needs the fewest edits.
pub(super) fn closest<'a>(
    written: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    known
        .into_iter()
        .min_by_key(|name| (distance(written, name), *name))
}

/// The closest name, if it differs only in case and in at most a third of its letters.
pub(super) fn similar<'a>(
    written: &str,
    known: impl IntoIterator<Item = &'a str>,
) -> Option<&'a str> {
    // The usual names of all filters start with `envoy.filters.http.`, so their length proves no similarity.
    const MAX_EDITS: usize = 3;
    closest(written, known).filter(|name| distance(written, name) <= MAX_EDITS.min(name.len() / 3))
}

fn distance(one: &str, other: &str) -> usize {
    if one.len().max(other.len()) > MAX_NAME {
        return usize::MAX;
    }
    strsim::osa_distance(&one.to_ascii_lowercase(), &other.to_ascii_lowercase())
}
