//! Assigns each node to its group, and checks that its client certificate may have this group.

use std::str::FromStr;

use portolan::core::internal::LogLimit;
use portolan::core::{Node, NodeHash, Peer, StreamError};
use portolan::server::{Admission, AdmissionRequest};

const GROUP: &str = "{group}";

/// The field of a node that names its group.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(super) enum GroupBy {
    Cluster,
    Id,
}

#[derive(Clone, Debug)]
pub(super) struct Binding {
    pub(super) field: GroupBy,
    /// Without patterns, each client can claim each group.
    pub(super) patterns: Vec<Pattern>,
}

impl GroupBy {
    /// The name of the field, and its value.
    pub(super) fn of(self, node: &Node) -> (&'static str, &str) {
        match self {
            Self::Cluster => ("cluster", node.cluster()),
            Self::Id => ("id", node.id()),
        }
    }
}

impl NodeHash for Binding {
    type Key = String;

    fn key(&self, node: &Node, peer: &Peer) -> Result<String, StreamError> {
        let (field, group) = self.field.of(node);
        let is_bound = |identity| {
            self.patterns
                .iter()
                .any(|pattern| pattern.matches(identity, group))
        };
        let reason = match peer.identity() {
            _ if self.patterns.is_empty() => return Ok(group.to_owned()),
            Some(identity) if is_bound(identity) => return Ok(group.to_owned()),
            Some(identity) => format!("the certificate of {identity:?} does not match --client-identity for node.{field} {group:?}"),
            None => "--client-identity needs a certificate with exactly one URI, or else exactly one DNS name".to_owned(),
        };
        Err(StreamError::denied(LogLimit::cut(reason)))
    }
}

/// Denies a stream before it waits for its start, and counts it as not admitted.
impl Admission for Binding {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        self.key(request.node(), request.peer()).map(drop)
    }
}

/// The identities that may have a group.
///
/// The comparison goes segment by segment, so neither `*` nor the name of a group can cover a separator. Otherwise, the identity
/// of one tenant could match the pattern for another.
#[derive(Clone, Debug)]
pub(super) struct Pattern {
    text: String,
    separator: char,
}

impl Pattern {
    fn matches(&self, identity: &str, group: &str) -> bool {
        let wanted = self.text.split(self.separator);
        let given = identity.split(self.separator);
        let fits =
            |(wanted, given): (&str, &str)| wanted == "*" || wanted.replace(GROUP, group) == given;
        wanted.clone().count() == given.clone().count() && wanted.zip(given).all(fits)
    }
}

impl FromStr for Pattern {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let separator = if text.contains(':') { '/' } else { '.' };
        if text.matches(GROUP).count() != 1 {
            return Err("the pattern must contain {group} once");
        }
        if text
            .split(separator)
            .any(|segment| segment != "*" && segment.contains('*'))
        {
            return Err(
                "* must be a whole segment: between slashes in a URI, between dots in a DNS name",
            );
        }
        let text = text.to_owned();
        Ok(Self { text, separator })
    }
}
