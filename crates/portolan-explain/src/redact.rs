//! Keeps keys and credentials out of explanations and example requests. A matcher can have one, and a plan ends up in a pull request.

use std::borrow::Cow;
use std::cmp::Reverse;

use portolan_core::internal::REDACTED;
use portolan_resources::keys::without_keys;

use crate::explanation::WayStep;
use crate::model::path::unescape;
use crate::{Explanation, HttpRequest};

/// The text of a matcher without keys, as the fleet page would show it, and without the values of credentials.
pub(crate) fn shown(text: &str) -> Cow<'_, str> {
    if let Some(redacted) = without_keys(text.as_bytes()) {
        return String::from_utf8_lossy(&redacted).into_owned().into();
    }
    let mut shown = Cow::from(text);
    for (secret, replacement) in credentials_in(text) {
        shown = shown.replace(&secret, &replacement).into();
    }
    shown
}

/// Each `name=value` of a credential, with its replacement. A matcher for `:path` can put one into any part of a URL.
/// A credential can be as short as `1`, so it is replaced only together with its name.
fn credentials_in(text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for parameter in text.split('&') {
        let mut rest = parameter;
        while let Some((before, value)) = rest.split_once('=') {
            let name = before.rsplit(['/', '?', ';']).next().unwrap_or(before);
            if is_credential(name) && !value.is_empty() {
                found.push((format!("{name}={value}"), format!("{name}={REDACTED}")));
                break;
            }
            rest = value;
        }
    }
    // One secret can be a part of another.
    found.sort_by_key(|(secret, _)| Reverse(secret.len()));
    found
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

/// Whether a header, a parameter or a cookie of this name usually has a secret.
#[must_use]
pub fn is_credential(name: &str) -> bool {
    let name = unescape(name).to_ascii_lowercase();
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
        let mut secrets = credentials_in(path);
        secrets.extend(credentials_in(query));
        // A header such as `referer` has a URL.
        for (name, value) in &request.headers {
            if name != "cookie" {
                secrets.extend(credentials_in(value));
            }
        }
        for value in values {
            secrets.push((value.to_owned(), REDACTED.to_owned()));
        }
        // One secret can be a part of another.
        secrets.sort_by_key(|(secret, _)| Reverse(secret.len()));
        Self(secrets)
    }

    /// A rewrite or a redirect can add a credential to the query.
    pub(crate) fn add_those_of_route(&mut self, way: &Explanation) {
        for url in [&way.path, &way.location].into_iter().flatten() {
            self.0.extend(credentials_in(url));
        }
        self.0.sort_by_key(|(secret, _)| Reverse(secret.len()));
    }

    pub(crate) fn remove_from(&self, text: &mut String) {
        for (secret, replacement) in &self.0 {
            *text = text.replace(secret, replacement);
        }
    }

    pub(crate) fn remove_from_request(&self, request: &mut HttpRequest) {
        // These patterns have no `..`, so that the compiler asks whether a new field can contain a secret.
        let HttpRequest {
            target,
            headers,
            // These select a listener, a filter chain or a virtual host, or are fixed words.
            method: _,
            is_tls: _,
            host: _,
            url_port: _,
            to_address: _,
            to_port: _,
            assumed_protocol: _,
        } = request;
        self.remove_from(target);
        for (name, value) in headers {
            self.remove_from(value);
            if name == "cookie" {
                *value = without_credentials(value);
            } else if is_credential(name) && !value.is_empty() {
                REDACTED.clone_into(value);
            }
        }
    }

    pub(crate) fn remove_from_explanation(&self, explanation: &mut Explanation) {
        let Explanation {
            reason,
            location,
            path,
            authority,
            steps,
            otherwise,
            // Names and addresses from the configuration, which no part of the request can enter.
            listener: _,
            filter_chain: _,
            connection_filters: _,
            virtual_host: _,
            route: _,
            filters: _,
            http_filters: _,
            harmless_filters: _,
            doubted_filters: _,
            endpoints: _,
            // A route with `cluster_header` takes a name from the request, but it is listed only if the cluster exists.
            clusters: _,
            shares: _,
            // No text.
            outcome: _,
            status: _,
            is_denied: _,
            ends_tls: _,
            is_tcp: _,
            missing_share: _,
            // Digests and encoded messages for the comparison. They are not serialized.
            settings: _,
            inputs: _,
        } = explanation;
        for text in [reason, location, path, authority].into_iter().flatten() {
            self.remove_from(text);
        }
        for step in steps {
            let WayStep {
                text,
                label: _,
                code: _,
                source: _,
            } = step;
            self.remove_from(text);
        }
        if let Some(otherwise) = otherwise {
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
