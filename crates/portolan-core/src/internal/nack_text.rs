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
/// Each entry of the C core starts with this text, a number and a colon.
const GRPC_INDEX: &str = "resource index ";

/// Envoy cuts its messages at this number of bytes.
const CUT_AT: usize = 4096;
/// The client chooses the length of a message, so the parser ignores the bytes after these. It must be at least `CUT_AT`.
const MAX_READ: usize = 2 * CUT_AT;

/// The message of a NACK. Most messages list no resource, and the client may then have rejected the whole response.
#[derive(Debug, Default)]
pub struct NackText<'a> {
    /// The text in front of the list.
    head: &'static str,
    /// The entries, each of the form `<name>: <error>`.
    list: &'a str,
    /// The text before the first colon of each entry. An error that contains a separator adds a text that is no name.
    names: BTreeSet<&'a str>,
    is_from_envoy: bool,
    /// Whether the type's own function has found the names, so that each of them is a whole name.
    is_from_reader: bool,
    /// Whether the client may have left further resources unapplied. In doubt it must be `true`: the session can count a resource that a
    /// complete list omits as applied, and the server does not search that resource for secrets to redact.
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
            text.add_entries(ENVOY_CLUSTERS, list, list.split(", "));
        } else if let Some(list) = head.strip_prefix(ENVOY_LISTENERS) {
            text.is_from_envoy = true;
            let lines = list.split('\n').flat_map(|line| line.split("\\n"));
            text.add_entries(ENVOY_LISTENERS, list, lines);
        } else if let Some(list) = head.strip_prefix(GRPC_C_CORE) {
            let numbered = list.split(GRPC_INDEX);
            let entries = numbered.filter_map(|entry| Some(entry.split_once(": ")?.1));
            text.add_entries(GRPC_C_CORE, list, entries);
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

    fn add_entries(
        &mut self,
        head: &'static str,
        list: &'a str,
        entries: impl Iterator<Item = &'a str>,
    ) {
        self.head = head;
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

    /// The message with only the entry of one resource. `None` if it has no other entries, or not this one.
    ///
    /// An error can contain the separator too. So the entry ends at a single word with a colon, or at a text that `is_name`.
    #[must_use]
    pub fn only_entry_of(&self, name: &str, is_name: impl Fn(&str) -> bool) -> Option<String> {
        if self.names.len() < 2 {
            return None;
        }
        let start = format!("{name}: ");
        if self.head == GRPC_C_CORE {
            let is_own = |entry: &&str| {
                entry
                    .split_once(": ")
                    .is_some_and(|(_, rest)| rest.starts_with(&start))
            };
            let own = self.list.split(GRPC_INDEX).find(is_own)?;
            return Some(format!(
                "{GRPC_C_CORE}{GRPC_INDEX}{}",
                own.trim_end_matches([';', ' '])
            ));
        }

        // Listeners are on separate lines, whose breaks may be escaped.
        let separator = match self.head {
            ENVOY_CLUSTERS => ", ",
            _ if self.list.contains('\n') => "\n",
            _ => "\\n",
        };
        let mut own = if self.list.starts_with(&start) {
            self.list
        } else {
            let before = self.list.find(&format!("{separator}{start}"))?;
            &self.list[before + separator.len()..]
        };
        for (at, _) in own.match_indices(separator) {
            let Some((text, _)) = own[at + separator.len()..].split_once(": ") else {
                break;
            };
            // A separator before the end of `start` is part of the name.
            if at >= start.len() && (!text.contains(' ') || is_name(text)) {
                own = &own[..at];
                break;
            }
        }
        Some(format!("{}{}", self.head, own.trim_end_matches(separator)))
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
    fn the_entry_of_one_resource_has_no_text_of_the_others() {
        let entry = |head: &str, list: &str, name| {
            let message = format!("{head}{list}");
            let own = NackText::read(&message).only_entry_of(name, |text| text == "my shop");
            own.map(|own| own.strip_prefix(head).unwrap().to_owned())
        };
        let clusters = "xa: one, a: two, and more, my shop: three, b, c: four";
        for (name, expected) in [
            ("xa", "xa: one"),
            ("a", "a: two, and more"),
            ("b, c", "b, c: four"),
        ] {
            assert_eq!(entry(ENVOY_CLUSTERS, clusters, name).unwrap(), expected);
        }
        assert_eq!(entry(ENVOY_CLUSTERS, clusters, "other"), None);
        assert_eq!(entry(ENVOY_CLUSTERS, "a: one", "a"), None);
        for listeners in ["a: one\nb: two\n", "a: one\\nb: two\\n"] {
            assert_eq!(entry(ENVOY_LISTENERS, listeners, "a").unwrap(), "a: one");
            assert_eq!(entry(ENVOY_LISTENERS, listeners, "b").unwrap(), "b: two");
        }
        let grpc = "resource index 0: a: one; resource index 1: b: two]";
        assert_eq!(
            entry(GRPC_C_CORE, grpc, "a").unwrap(),
            "resource index 0: a: one"
        );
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
