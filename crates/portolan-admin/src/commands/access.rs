//! Decides who may give a command.

use std::fmt;
use std::sync::Arc;

use http::request::Parts;
use http::{Extensions, HeaderMap, header};
use portolan_core::Peer;

use super::request::{Arguments, Command};
use crate::Token;
use crate::reply::Problem;

type Hook = dyn Fn(&Caller<'_>) -> Result<String, String> + Send + Sync;

#[derive(Clone)]
pub(super) enum Access {
    Token(Token),
    Hook(Arc<Hook>),
}

impl Access {
    /// The checks that need no body.
    ///
    /// A browser adds cookies, passwords and client certificates to the requests of any page. Each POST of a browser has the
    /// header `Origin`, which a page cannot remove. A page of another origin also cannot send JSON without a preflight, which
    /// no route answers.
    pub(super) fn check_head(&self, headers: &HeaderMap) -> Result<(), Problem> {
        if headers.contains_key(header::ORIGIN) || headers.contains_key("sec-fetch-site") {
            return Err(Problem::denied(
                "a web page cannot give commands; use the command line",
            ));
        }
        if matches!(self, Self::Token(token) if !token.is_bearer_of(headers)) {
            return Err(Problem::unauthenticated(
                "the token for commands is missing or wrong",
            ));
        }
        let content_type = headers
            .get(header::CONTENT_TYPE)
            .and_then(|value| value.to_str().ok());
        let media_type = content_type
            .unwrap_or_default()
            .split(';')
            .next()
            .unwrap_or_default();
        if media_type.trim().eq_ignore_ascii_case("application/json") {
            Ok(())
        } else {
            Err(Problem::invalid(
                "the content type must be application/json",
            ))
        }
    }

    /// The author, if the hook names one.
    pub(super) fn author(&self, caller: &Caller<'_>) -> Result<Option<String>, Problem> {
        match self {
            Self::Token(_) => Ok(None),
            Self::Hook(hook) => {
                match crate::panics::contain("the authorization hook", || hook(caller)) {
                    Some(decision) => decision.map(Some).map_err(Problem::denied),
                    None => Err(Problem::denied("the authorization hook panicked")),
                }
            }
        }
    }
}

/// The input of an [authorization hook](crate::Commands::for_hook): a command, and the client that gives it.
pub struct Caller<'a> {
    command: Command,
    group: Option<&'a str>,
    peer: &'a Peer,
    head: &'a Parts,
}

impl<'a> Caller<'a> {
    pub(super) fn new(
        command: Command,
        arguments: &'a Arguments,
        peer: &'a Peer,
        head: &'a Parts,
    ) -> Self {
        Self {
            command,
            group: arguments.group.as_deref(),
            peer,
            head,
        }
    }

    /// The name of the command in its route, for example `rollback` or `confirm-deletion`.
    #[must_use]
    pub fn command(&self) -> &'static str {
        self.command.name()
    }

    /// The only group that the command can affect. `None` if it names a node, or all groups. A group can share its rollout with
    /// others, and the end of that rollout then affects them too.
    #[must_use]
    pub fn group(&self) -> Option<&'a str> {
        self.group
    }

    /// The address and the TLS identity of the client.
    #[must_use]
    pub fn peer(&self) -> &'a Peer {
        self.peer
    }

    /// The headers of the request.
    #[must_use]
    pub fn headers(&self) -> &'a HeaderMap {
        &self.head.headers
    }

    /// The extensions of the request. An asynchronous check can run in a layer of your server, and leave its result here.
    #[must_use]
    pub fn extensions(&self) -> &'a Extensions {
        &self.head.extensions
    }
}

impl fmt::Debug for Caller<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caller")
            .field("command", &self.command())
            .field("group", &self.group)
            .field("peer", self.peer)
            .finish_non_exhaustive()
    }
}
