//! Decides whether another connection can help after an error, and describes the error for an operator.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt;
use std::time::Duration;

use portolan_translator::BoxError;
use tokio::time::Instant;
use tonic::{Code, Status};

/// The error for a JWT after any change of users or roles. `etcd-client` renews only expired tokens.
pub(crate) const OUTDATED_TOKEN: &str = "revision of auth store is old";
const WRONG_PASSWORD: &str = "authentication failed";
const NO_USER: &str = "user name is empty";
const NO_LOGINS: &str = "authentication is not enabled";
const NO_LEADER: &str = "no leader";
const LEADER_CHANGED: &str = "leader changed";

/// A part of a cause, and the step that helps. The first match counts. Most of etcd's errors share their gRPC code with others, and
/// the user chooses the library for TLS, so only the text identifies them.
const ADVICE: &[(&str, &str)] = &[
    (WRONG_PASSWORD, "correct the user or the password"),
    (NO_USER, "etcd requires a user and a password"),
    (
        NO_LOGINS,
        "connect without a user, or run `etcdctl auth enable`",
    ),
    (
        "permission denied",
        "log in as a user whose role has access to the prefix, or grant that access",
    ),
    (
        "database space exceeded",
        "compact and defragment etcd, and then run `etcdctl alarm disarm`",
    ),
    (
        NO_LEADER,
        "more than half of the members must run and reach each other",
    ),
    ("Connection refused", "check the URL, and that etcd runs"),
    ("UnknownIssuer", UNTRUSTED_SERVER),
    ("BadSignature", UNTRUSTED_SERVER),
    (
        "invalid peer certificate",
        "etcd needs a current certificate for the host in the URL",
    ),
];
/// Parts of the causes for a connection that the member has closed. With TLS 1.3, a member denies a client certificate after the
/// handshake, and it is chance which of these the client sees. They get one text, because each new text is a new line in the log.
const CLOSED: &[&str] = &[
    "alert: badcertificate",
    "alert: certificate",
    "alert: unknownca",
    "closed",
    "broken pipe",
    "connection reset",
    "handshake eof",
];
const UNTRUSTED_SERVER: &str = "the certificate of etcd is not from an authority that this client trusts, so check the CA file";

/// The error of an operation, or of an attempt to connect.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) fault: Fault,
    pub(crate) at: Instant,
    text: String,
}

impl Failure {
    pub(crate) fn new(fault: Fault, text: String) -> Self {
        Self {
            fault,
            at: Instant::now(),
            text,
        }
    }

    pub(crate) fn of_member(endpoint: &str, error: &BoxError) -> Self {
        let text = format!("etcd at {endpoint}: {}", describe(endpoint, error));
        Self::new(Fault::of(error), text)
    }

    /// Takes the error of each endpoint. The text has each cause once, because the log and the status cut long texts.
    pub(crate) fn of_members(errors: BTreeMap<&str, BoxError>) -> Self {
        let mut by_cause: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (endpoint, error) in errors {
            by_cause
                .entry(describe(endpoint, &error))
                .or_default()
                .push(endpoint);
        }
        let mut sentences = Vec::new();
        for (cause, endpoints) in by_cause {
            let members = match endpoints.len() {
                1 => endpoints[0].to_owned(),
                count => format!("{} and {} more", endpoints[0], count - 1),
            };
            sentences.push(format!("etcd at {members}: {cause}"));
        }
        Self::new(Fault::Connection, sentences.join(". "))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Error for Failure {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Each member would give this answer, as for a full database.
    Request,
    /// The login has failed. The next connection reads the credentials again.
    Credentials,
    /// The member runs, but has lost its leader.
    Leader,
    /// The member is unreachable, silent or behind, or the token of the connection is no longer valid.
    Connection,
}

impl Fault {
    pub(crate) fn of(error: &BoxError) -> Self {
        if error.is::<Compacted>() {
            return Self::Request;
        }
        let Some(status) = answer_in(error) else {
            return Self::Connection;
        };
        let says = |text: &str| status.message().contains(text);
        if says(WRONG_PASSWORD) || says(NO_USER) || says(NO_LOGINS) {
            return Self::Credentials;
        }
        if says(NO_LEADER) || says(LEADER_CHANGED) {
            return Self::Leader;
        }
        if says(OUTDATED_TOKEN) {
            return Self::Connection;
        }
        match status.code() {
            Code::InvalidArgument
            | Code::NotFound
            | Code::OutOfRange
            | Code::PermissionDenied
            | Code::ResourceExhausted => Self::Request,
            _ => Self::Connection,
        }
    }

    pub(crate) fn needs_new_connection(self) -> bool {
        self != Self::Request
    }
}

/// A request has reached this time limit.
#[derive(Debug)]
pub(crate) struct NoResponse(pub(crate) Duration);

impl fmt::Display for NoResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no response within {:?}", self.0)
    }
}

impl Error for NoResponse {}

/// A watch needs changes before this revision, which etcd no longer has.
#[derive(Debug)]
pub(crate) struct Compacted(pub(crate) i64);

impl fmt::Display for Compacted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "changes before revision {} were compacted", self.0)
    }
}

impl Error for Compacted {}

pub(crate) fn is_permission_denied(error: &BoxError) -> bool {
    answer_in(error).is_some_and(|status| status.code() == Code::PermissionDenied)
}

/// The status that etcd has sent. A status with a source is tonic's own, for an error of the transport.
fn answer_in(error: &BoxError) -> Option<&Status> {
    match error.downcast_ref()? {
        etcd_client::Error::GRpcStatus(status) if status.source().is_none() => Some(status),
        _ => None,
    }
}

/// The innermost cause of an error of the transport. The outer ones only read "transport error".
fn transport_cause(error: &BoxError) -> Option<String> {
    let mut cause: &dyn Error = match error.downcast_ref()? {
        etcd_client::Error::GRpcStatus(status) => status.source()?,
        etcd_client::Error::TransportError(error) => error,
        _ => return None,
    };
    while let Some(source) = cause.source() {
        cause = source;
    }
    Some(cause.to_string())
}

/// The cause, and the step that helps if one is known.
fn describe(endpoint: &str, error: &BoxError) -> String {
    let cause = match answer_in(error) {
        Some(status) if status.message().is_empty() => status.code().to_string(),
        Some(status) => status.message().to_owned(),
        None => transport_cause(error).unwrap_or_else(|| error.to_string()),
    };
    let lowercase = cause.to_lowercase();
    if CLOSED.iter().any(|part| lowercase.contains(part)) {
        let advice = if endpoint.starts_with("https://") {
            "check that a client certificate is given, has not expired and is trusted by etcd, and that etcd uses TLS"
        } else {
            "check that etcd runs, and whether it requires https"
        };
        return format!("the connection was closed; {advice}");
    }
    match ADVICE.iter().find(|(part, _)| cause.contains(part)) {
        Some((_, advice)) => format!("{cause}; {advice}"),
        None => cause,
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    fn error(status: Status) -> BoxError {
        etcd_client::Error::from(status).into()
    }

    fn transport(text: &str) -> BoxError {
        error(Status::from_error(io::Error::other(text).into()))
    }

    #[test]
    fn members_with_the_same_cause_share_a_sentence() {
        let errors = BTreeMap::from([
            ("a", transport("Connection refused")),
            ("b", error(Status::unavailable("etcdserver: no leader"))),
            ("c", transport("Connection refused")),
        ]);
        assert_eq!(
            Failure::of_members(errors).to_string(),
            "etcd at a and 1 more: Connection refused; check the URL, and that etcd runs. \
             etcd at b: etcdserver: no leader; more than half of the members must run and reach each other"
        );
    }
}
