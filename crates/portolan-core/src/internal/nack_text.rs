//! Reads from the message of a NACK which resources the client rejected. This is the only parser of these messages, except
//! for the function of a type of the user's.
//!
//! Say a response has the listeners `a`, `b` and `c`, and Envoy answers with:
//!
//! ```text
//! Error adding/updating listener(s) a: cannot bind '0.0.0.0:80': Address already in use
//! c: duplicate filter chain
//! ```
//!
//! The message lists `a` and `c`, and is complete. So Envoy has applied `b`.

use std::collections::BTreeSet;

use super::quoted_secrets::TRUNCATED;
use super::text::cut;

const ENVOY_CLUSTERS: &str = "Error adding/updating cluster(s) ";
const ENVOY_LISTENERS: &str = "Error adding/updating listener(s) ";
const GRPC_C_CORE: &str = "xDS response validation errors: [";

/// Envoy cuts its messages at this number of bytes.
const CUT_AT: usize = 4096;
/// The client chooses the length of a message, so the parser ignores the bytes after these.
const MAX_READ: usize = 2 * CUT_AT;

/// The message of a NACK. Most messages list no resource, and the client may then have rejected the whole response.
#[derive(Debug, Default)]
pub struct NackText<'a> {
    /// The entries, each of the form `<name>: <error>`.
    list: &'a str,
    /// The text before the first colon of each entry. An error that contains a separator adds a text that is no name.
    names: BTreeSet<&'a str>,
    is_from_envoy: bool,
    /// Whether the type's own function has found the names, so that each of them is a whole name.
    is_from_reader: bool,
    /// Whether the client may have left further resources unapplied.
    is_cut: bool,
}

impl<'a> NackText<'a> {
    /// Parses a message. Its line breaks can be escaped, as they are in the events of a session.
    #[must_use]
    pub fn read(message: &'a str) -> Self {
        let head = cut(message, MAX_READ);
        let mut text = Self {
            // A cut message is shorter once its secrets are replaced.
            is_cut: message.len() >= CUT_AT || message.ends_with(TRUNCATED),
            ..Self::default()
        };
        if let Some(list) = head.strip_prefix(ENVOY_CLUSTERS) {
            text.is_from_envoy = true;
            text.add_entries(list, list.split(", "));
        } else if let Some(list) = head.strip_prefix(ENVOY_LISTENERS) {
            text.is_from_envoy = true;
            let lines = list.split('\n').flat_map(|line| line.split("\\n"));
            text.add_entries(list, lines);
        } else if let Some(list) = head.strip_prefix(GRPC_C_CORE) {
            // Each entry follows `resource index <number>: `.
            let numbered = list.split("resource index ");
            let entries = numbered.filter_map(|entry| Some(entry.split_once(": ")?.1));
            text.add_entries(list, entries);
        }
        text
    }

    /// The result of [`ResourceType::read_nack`](crate::ResourceType::read_nack). `is_complete` is whether the other resources
    /// of the response are cleared.
    #[must_use]
    pub fn of_reader(names: impl IntoIterator<Item = &'a str>, is_complete: bool) -> Self {
        Self {
            names: names.into_iter().collect(),
            is_from_reader: true,
            is_cut: !is_complete,
            ..Self::default()
        }
    }

    /// Whether the type's own function has found the names.
    #[must_use]
    pub fn is_from_reader(&self) -> bool {
        self.is_from_reader
    }

    fn add_entries(&mut self, list: &'a str, entries: impl Iterator<Item = &'a str>) {
        self.list = list;
        for entry in entries {
            if let Some((name, _error)) = entry.split_once(": ") {
                self.names.insert(name);
            }
        }
    }

    /// The number of entries.
    #[must_use]
    pub fn entries(&self) -> usize {
        self.names.len()
    }

    /// Whether the message has Envoy's list of clusters or listeners.
    #[must_use]
    pub fn is_envoy_list(&self) -> bool {
        self.is_from_envoy && !self.names.is_empty()
    }

    /// Whether the message lists all rejected resources, so that the client has applied the others.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        !self.names.is_empty() && !self.is_cut
    }

    /// Whether the message lists this resource.
    #[must_use]
    pub fn lists(&self, name: &str) -> bool {
        // The separators have split such a name, so only a search finds it.
        if !self.is_from_reader && (name.contains(": ") || name.contains(", ")) {
            return self.list.contains(&format!("{name}: "));
        }
        self.names.contains(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages are those of Envoy 1.40.
    #[test]
    fn envoy_lists_the_clusters_and_listeners_that_it_rejects() {
        let clusters = "Error adding/updating cluster(s) x: Invalid path: /ca.pem, out|80||y:z: Invalid path: /ca.pem";
        let listeners = "Error adding/updating listener(s) x: cannot bind '127.0.0.1:80': Address already in use\n\
            out|80||y:z: error adding listener: 'n' has duplicate address '127.0.0.1:81' as existing listener, to check\n";
        let escaped = listeners.replace('\n', "\\n");
        for message in [clusters, listeners, &escaped] {
            let text = NackText::read(message);
            assert_eq!(text.names, ["x", "out|80||y:z"].into(), "{message}");
            assert!(text.is_envoy_list() && text.is_complete());
        }
    }

    #[test]
    fn other_messages_list_nothing() {
        let text = NackText::read("Proto constraint validation failed: x: too short");
        assert!(!text.is_envoy_list() && !text.is_complete());
        assert!(!text.lists("x") && !text.lists("failed: x"));
    }

    /// The message is that of grpcio 1.85.
    #[test]
    fn the_c_core_of_grpc_lists_the_resources_that_it_rejects() {
        let message = "xDS response validation errors: [resource index 0: s2: INVALID_ARGUMENT: errors validating Cluster resource: \
            [field:lb_policy error:LB policy is not supported]]";
        let text = NackText::read(message);
        assert_eq!(text.names, ["s2"].into());
        assert!(text.is_complete() && !text.is_envoy_list());
    }

    #[test]
    fn a_cut_message_is_incomplete_after_its_secrets_were_replaced() {
        let text = NackText::read("Error adding/updating cluster(s) a: [redacted]...(truncated)");
        assert!(text.lists("a") && !text.is_complete());
    }

    #[test]
    fn a_name_can_contain_a_separator() {
        let text = NackText::read("Error adding/updating cluster(s) a, b: bad, c: d: bad");
        assert!(text.lists("a, b") && text.lists("c: d"));
        assert!(!text.lists("a, c"));
    }

    #[test]
    fn a_long_message_is_incomplete_and_read_only_up_to_a_limit() {
        let mut message = ENVOY_CLUSTERS.to_owned();
        for number in 0..100_000 {
            message += &format!("c{number}: b\u{e4}d, ");
        }
        let text = NackText::read(&message);
        assert!(text.lists("c400") && !text.lists("c4000"));
        assert!(!text.is_complete());
    }
}
