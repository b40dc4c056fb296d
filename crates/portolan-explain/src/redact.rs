//! Keeps keys and credentials out of explanations and example requests. A matcher can have one, and a plan ends up in a pull request.

use std::borrow::Cow;
use std::cmp::Reverse;

use portolan_core::REDACTED;
use portolan_resources::keys::without_keys;

use crate::{Explanation, HttpRequest};

/// The text as the fleet page would show it in a resource.
pub(crate) fn shown(text: &str) -> Cow<'_, str> {
    match without_keys(text.as_bytes()) {
        Some(redacted) => String::from_utf8_lossy(&redacted).into_owned().into(),
        None => text.into(),
    }
}

/// A header, a parameter or a cookie has a credential if its name contains one of these.
const CREDENTIAL_PARTS: [&str; 11] = [
    "apikey",
    "authorization",
    "cookie",
    "credential",
    "jwt",
    "passw",
    "secret",
    "session",
    "signature",
    "token",
    "accesskey",
];

/// These count only as whole words of a name, so that `:authority` and `keyword` stay readable.
const CREDENTIAL_WORDS: [&str; 6] = ["auth", "key", "pass", "pwd", "sid", "sig"];

pub(crate) fn is_credential(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let mut words = name.split(|letter: char| !letter.is_ascii_alphanumeric());
    CREDENTIAL_PARTS.iter().any(|part| name.contains(part))
        || words.any(|word| CREDENTIAL_WORDS.contains(&word))
}

/// The secrets that the search has put into an example request: each text with its replacement.
pub(crate) struct RequestKeys(Vec<(String, String)>);

impl RequestKeys {
    pub(crate) fn of(request: &HttpRequest) -> Self {
        let path_and_query = request.target.split_once('?');
        let (path, query) = path_and_query.unwrap_or((&request.target, ""));
        // Each matcher has one whole value, and the redactor recognizes Base64 only as a whole.
        let mut values = vec![path];
        let mut pairs: Vec<_> = query.split('&').collect();
        for (name, value) in &request.headers {
            if name == "cookie" {
                pairs.extend(value.split("; "));
            } else {
                values.push(value);
            }
        }
        for (_, value) in pairs.iter().filter_map(|pair| pair.split_once('=')) {
            values.push(value);
        }
        values.retain(|value| without_keys(value.as_bytes()).is_some());
        let mut secrets = Vec::new();
        // A credential can be as short as `1`, so it is replaced only together with its name.
        for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
            if is_credential(name) && !value.is_empty() {
                secrets.push((format!("{name}={value}"), format!("{name}={REDACTED}")));
            }
        }
        for value in values {
            secrets.push((value.to_owned(), REDACTED.to_owned()));
        }
        // One secret can be a part of another.
        secrets.sort_by_key(|(secret, _)| Reverse(secret.len()));
        Self(secrets)
    }

    pub(crate) fn remove_from(&self, text: &mut String) {
        for (secret, replacement) in &self.0 {
            *text = text.replace(secret, replacement);
        }
    }

    pub(crate) fn remove_from_request(&self, request: &mut HttpRequest) {
        self.remove_from(&mut request.target);
        for (name, value) in &mut request.headers {
            self.remove_from(value);
            if name == "cookie" {
                *value = without_credentials(value);
            } else if is_credential(name) && !value.is_empty() {
                REDACTED.clone_into(value);
            }
        }
    }

    pub(crate) fn remove_from_explanation(&self, explanation: &mut Explanation) {
        let parts = [
            &mut explanation.reason,
            &mut explanation.location,
            &mut explanation.path,
            &mut explanation.authority,
        ];
        for text in parts.into_iter().flatten() {
            self.remove_from(text);
        }
        for step in &mut explanation.steps {
            self.remove_from(&mut step.text);
        }
        if let Some(otherwise) = &mut explanation.otherwise {
            self.remove_from_explanation(otherwise);
        }
    }
}

fn without_credentials(cookies: &str) -> String {
    let mut shown = Vec::new();
    for cookie in cookies.split("; ") {
        shown.push(match cookie.split_once('=') {
            Some((name, _)) if is_credential(name) => format!("{name}={REDACTED}"),
            Some(_) => cookie.to_owned(),
            None => REDACTED.to_owned(),
        });
    }
    shown.join("; ")
}
