use std::fmt;
use std::sync::Arc;

use portolan_core::{Generation, TypeUrl};

/// The outcome of a publication for one node.
///
/// If a node has several streams, the outcome is `Acked` only if all of them ACKed the publication.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeOutcome {
    /// The node received all resources of the publication that it subscribes to, and ACKed them. Also the outcome of a
    /// node that the publication does not affect.
    ///
    /// An ACK means that the client considers the resources valid, not that they are active yet or that requests succeed. On
    /// ADS, the outcome includes the resources that the client is still expected to request, for example after a reconnect. The
    /// server expects such a request for a few seconds, and the listeners of a starting Envoy for a minute. Without ADS, the outcome
    /// includes each type of stream that the node has had in the last minute.
    Acked,
    /// The node NACKed a resource of the publication, possibly one that is unchanged since an earlier NACK. Other resources
    /// may still be on their way.
    #[non_exhaustive]
    Nacked {
        /// The NACKs, as far as they are known: after a reconnect a client need not repeat them.
        rejections: Vec<Rejection>,
    },
    /// A newer publication reached the node's stream during the wait. Without `rejections`, the node has ACKed each resource
    /// in the version of this publication or a newer one.
    #[non_exhaustive]
    Superseded {
        /// The newer publication.
        by: Generation,
        /// The NACKs of the newer publication, as far as they are known: after a reconnect a client need not repeat them.
        rejections: Vec<Rejection>,
    },
    /// At the deadline the node had not received or not answered all resources.
    Pending,
    /// All streams of the node were closed, and it had not reconnected before the deadline.
    Disconnected,
}

impl NodeOutcome {
    /// Whether the node ACKed the publication or a newer one.
    #[must_use]
    pub fn is_accepted(&self) -> bool {
        match self {
            Self::Acked => true,
            Self::Superseded { rejections, .. } => rejections.is_empty(),
            _ => false,
        }
    }

    /// Combines the outcomes of two streams, or two types, of one node. `Nacked` outweighs `Superseded`, which outweighs `Acked`.
    pub(crate) fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Nacked { rejections }, Self::Nacked { rejections: more }) => Self::Nacked {
                rejections: union(rejections, more),
            },
            (nacked @ Self::Nacked { .. }, _) | (_, nacked @ Self::Nacked { .. }) => nacked,
            (
                Self::Superseded { by, rejections },
                Self::Superseded {
                    by: other_by,
                    rejections: more,
                },
            ) => Self::Superseded {
                by: by.max(other_by),
                rejections: union(rejections, more),
            },
            (Self::Acked, other) => other,
            (own, _) => own,
        }
    }
}

fn union(mut rejections: Vec<Rejection>, more: Vec<Rejection>) -> Vec<Rejection> {
    for rejection in more {
        if !rejections.contains(&rejection) {
            rejections.push(rejection);
        }
    }
    rejections
}

impl fmt::Display for NodeOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rejections = match self {
            Self::Acked => return f.write_str("ACKed"),
            Self::Pending => return f.write_str("pending"),
            Self::Disconnected => return f.write_str("disconnected"),
            Self::Nacked { rejections } => {
                f.write_str("NACKed")?;
                rejections
            }
            Self::Superseded { by, rejections } => {
                write!(f, "superseded by {}", by.get())?;
                if rejections.is_empty() {
                    return Ok(());
                }
                f.write_str(", NACKed")?;
                rejections
            }
        };
        for (at, rejection) in rejections.iter().enumerate() {
            f.write_str(if at == 0 { ": " } else { "; " })?;
            fmt::Display::fmt(rejection, f)?;
        }
        Ok(())
    }
}

/// A NACK of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    type_url: TypeUrl,
    message: Arc<str>,
}

impl Rejection {
    pub(in crate::delivery_tracker) fn new(
        type_url: TypeUrl,
        message: impl Into<Arc<str>>,
    ) -> Self {
        let message = message.into();
        Self { type_url, message }
    }

    /// The type of the rejected response.
    #[must_use]
    pub fn type_url(&self) -> &TypeUrl {
        &self.type_url
    }

    /// The error message of the client.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.type_url.message_name(), self.message)
    }
}
