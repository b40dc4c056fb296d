//! Reads from the message of a NACK which clusters or listeners Envoy rejected. It applies all others of the response.

use alloc::collections::BTreeSet;
use alloc::string::String;

/// The start of Envoy's messages, and the text between two of their entries. An entry is `<name>: <error>`.
const FORMS: [(&str, &str); 2] = [
    ("Error adding/updating cluster(s) ", ", "),
    ("Error adding/updating listener(s) ", "\n"),
];

/// How many bytes of a message are read. Envoy cuts its messages at half of that.
const MAX_READ: usize = 8192;

/// The resources that a NACK names. Without any, the client may have rejected the whole response.
///
/// A resource behind the end of a cut message counts as applied. The server then sends what refers to it, as it does without
/// safe transitions; the opposite error would delay valid changes without a limit.
#[derive(Debug)]
pub(super) struct Blame(BTreeSet<String>);

impl Blame {
    pub(super) fn read(message: &str) -> Self {
        let mut forms = FORMS.iter();
        let found =
            forms.find_map(|(start, separator)| Some((message.strip_prefix(start)?, *separator)));
        let entries = found
            .into_iter()
            .flat_map(|(list, separator)| list.split(separator));
        let mut read = 0;
        let entries = entries.take_while(|entry| {
            let starts_in_time = read < MAX_READ;
            read += entry.len() + 1;
            starts_in_time
        });
        Self(
            entries
                .filter_map(|entry| Some(entry.split_once(": ")?.0.into()))
                .collect(),
        )
    }

    pub(super) fn has_names(&self) -> bool {
        !self.0.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn concerns(&self, name: &str) -> bool {
        self.0.contains(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The messages are those of Envoy 1.40.
    #[test]
    fn envoy_names_the_clusters_and_listeners_that_it_rejects() {
        let clusters = "Error adding/updating cluster(s) x: Invalid path: /ca.pem, out|80||y:z: Invalid path: /ca.pem";
        let listeners = "Error adding/updating listener(s) x: cannot bind '127.0.0.1:80': Address already in use\n\
            out|80||y:z: error adding listener: 'n' has duplicate address '127.0.0.1:81' as existing listener, to check\n";
        for message in [clusters, listeners] {
            assert_eq!(
                Blame::read(message).0,
                ["x".into(), "out|80||y:z".into()].into()
            );
        }
        assert!(!Blame::read("Proto constraint validation failed: x: too short").has_names());
    }

    #[test]
    fn a_long_message_is_read_only_up_to_a_limit() {
        let entries = (0..100_000).map(|n| alloc::format!("c{n}: bad, "));
        let blame = Blame::read(&(String::from(FORMS[0].0) + &String::from_iter(entries)));
        assert!(blame.concerns("c400") && !blame.concerns("c4000"));
    }
}
