use std::sync::Arc;
use std::time::Instant;

use super::{LONG, SLOW};

/// A listener must begin the responses of Envoy itself with this text, followed by the response flags.
pub const LOCAL_REPLY: &str = "by Envoy: ";

/// The header of requests that a route must retry if they fail.
pub const RETRY: &str = "x-retry";

/// The kind of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// At a fixed pace, over a kept connection.
    Kept,
    /// At a fixed pace, with a new connection.
    New,
    /// The upstream responds late.
    LateHead,
    /// The upstream sends half of the body late.
    LateBody,
    /// The upstream sends half of the body much later.
    LongBody,
    /// A filter of Envoy delays the request after its route was chosen and before its cluster is looked up.
    Delayed,
    /// The first attempt fails late, and Envoy retries it.
    Retried,
}

/// The path with its query, and the headers.
pub(super) type Target = (String, Vec<(&'static str, String)>);

impl Kind {
    /// Whether the requests have a fixed rate.
    #[must_use]
    pub fn is_paced(self) -> bool {
        matches!(self, Self::Kept | Self::New)
    }

    pub(super) fn target(self, path: &str) -> Target {
        let (slow, long) = (SLOW.as_millis(), LONG.as_millis());
        match self {
            Self::Kept | Self::New => (path.to_owned(), Vec::new()),
            Self::LateHead => (format!("{path}?late_head={slow}"), Vec::new()),
            Self::LateBody => (format!("{path}?late_body={slow}"), Vec::new()),
            Self::LongBody => (format!("{path}?late_body={long}"), Vec::new()),
            Self::Delayed => {
                let delay = ("x-envoy-fault-delay-request", slow.to_string());
                (path.to_owned(), vec![delay])
            }
            Self::Retried => (
                format!("{path}?late_failure={slow}"),
                vec![(RETRY, "yes".to_owned())],
            ),
        }
    }
}

/// A finished request.
#[derive(Debug)]
pub struct Record {
    /// Its kind.
    pub kind: Kind,
    /// The requested path, without its query.
    pub path: Arc<str>,
    /// When it was sent.
    pub started: Instant,
    /// When its result was known.
    pub ended: Instant,
    /// Its result.
    pub answer: Answer,
}

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A response with its status and body.
    Response(u16, String),
    /// The connection was denied, closed or broken.
    Transport(String),
    /// There was no response before the timeout, which may be the fault of this machine.
    None,
}

impl Answer {
    /// Whether the status is 500 or more, or the connection failed.
    #[must_use]
    pub fn is_failure(&self) -> bool {
        match self {
            Self::Response(status, _) => *status >= 500,
            Self::Transport(_) => true,
            Self::None => false,
        }
    }

    /// A short name for the kind of failure: Envoy's response flags if Envoy itself responded.
    pub fn failure(&self) -> Option<String> {
        match self {
            Self::Response(status, body) if *status >= 500 => {
                let flags = body.strip_prefix(LOCAL_REPLY);
                let flags = flags.and_then(|rest| rest.split_whitespace().next());
                // The flag of the delay filter does not explain a failure.
                let flags = flags.map(|flags| flags.split(',').filter(|f| *f != "DI").collect());
                let flags: Vec<_> = flags.unwrap_or_default();
                Some(match flags.is_empty() {
                    true => format!("{status}"),
                    false => flags.join(","),
                })
            }
            Self::Transport(what) => Some(what.clone()),
            Self::Response(..) | Self::None => None,
        }
    }
}
