//! Keeps keys out of explanations and example requests. A matcher can have one, and a plan ends up in a pull request.

use std::borrow::Cow;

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

/// The values with a key that the search has put into an example request.
pub(crate) struct RequestKeys(Vec<String>);

impl RequestKeys {
    pub(crate) fn of(request: &HttpRequest) -> Self {
        let (path, query) = (request.target.split_once('?')).unwrap_or((&request.target, ""));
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
        Self(values.into_iter().map(str::to_owned).collect())
    }

    pub(crate) fn remove_from(&self, text: &mut String) {
        for key in &self.0 {
            *text = text.replace(key, REDACTED);
        }
    }

    pub(crate) fn remove_from_request(&self, request: &mut HttpRequest) {
        self.remove_from(&mut request.target);
        for (_, value) in &mut request.headers {
            self.remove_from(value);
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
