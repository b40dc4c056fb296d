//! The users of the `basic_auth` filter, as `readHtpasswd` in Envoy reads them. A problem names only a line, because the text is secret.

use std::collections::BTreeMap;

use portolan_core::internal::REDACTED;

use super::body::{Body, NamedField};
use super::reporter::Reporter;
use super::values::inline;

pub(super) const FILTER: &str = "envoy.extensions.filters.http.basic_auth.v3.BasicAuth";
pub(super) const OVERRIDE: &str = "envoy.extensions.filters.http.basic_auth.v3.BasicAuthPerRoute";
const USERS: NamedField = NamedField("users", 1);

#[cfg(test)]
pub(super) const FIELDS: &[(&str, &[NamedField])] = &[(FILTER, &[USERS]), (OVERRIDE, &[USERS])];

/// The length of a SHA-1 hash in Base64.
const HASH_LEN: usize = 28;

const USE_SHA: &str = "create each line with `htpasswd -s`";

pub(super) fn users(config: Body<'_>, reporter: &mut Reporter<'_>) {
    // The schema requires the users of an override. The filter needs them even if each route has its own.
    if reporter.message == FILTER && !config.has(USERS) {
        let remedy = "set the users; if only routes have users, set the inline_string `#`";
        return reporter.lack(USERS.0, "must be set", remedy);
    }
    let Some(text) = config.message(USERS).and_then(inline) else {
        return;
    };
    // A config dump has a placeholder instead of the users. The readers of dumps report it.
    if text == REDACTED.as_bytes() {
        return;
    }
    if text.is_empty() && reporter.message == FILTER {
        return reporter.envoy(
            USERS.0,
            "is empty",
            "add a user, or a line with a # comment",
        );
    }
    let mut lines_by_user = BTreeMap::new();
    for (line, number) in text.split(|byte| *byte == b'\n').zip(1..) {
        if line.is_empty() || line.starts_with(b"#") {
            continue;
        }
        let user = match user_of(line) {
            Ok(user) => user,
            Err((says, remedy)) => {
                return reporter.envoy(USERS.0, format!("line {number} {says}"), remedy);
            }
        };
        if let Some(first) = lines_by_user.insert(user, number) {
            let says = format!("line {number} repeats the user of line {first}");
            return reporter.envoy(USERS.0, says, "remove one of them");
        }
    }
}

/// The error has the fault and its remedy.
fn user_of(line: &[u8]) -> Result<&[u8], (&'static str, &'static str)> {
    let mut parts = line.splitn(2, |byte| *byte == b':');
    let user = parts.next().unwrap_or_default();
    let password = parts.next().unwrap_or_default();
    let hash = password.strip_prefix(b"{SHA}");
    if !user.is_empty() && hash.is_some_and(|hash| hash.len() == HASH_LEN) {
        return Ok(user);
    }
    Err(if line.ends_with(b"\r") {
        (
            "ends with a carriage return",
            "replace the Windows line ends by line feeds",
        )
    } else if user.is_empty() || password.is_empty() {
        ("is not USER:HASH", USE_SHA)
    } else if hash.is_none() {
        (
            "has no {SHA} hash, and Envoy supports neither MD5, bcrypt nor plain text",
            USE_SHA,
        )
    } else {
        ("has a {SHA} hash that is not 28 characters long", USE_SHA)
    })
}
