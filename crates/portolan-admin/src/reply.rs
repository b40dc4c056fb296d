//! The form of all responses.

use std::time::SystemTime;

use axum::Extension;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use portolan_core::internal::LogLimit;
use serde::Serialize;

/// A value as JSON.
pub(crate) struct Json<T>(pub(crate) T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        let body = serde_json::to_vec(&self.0).expect("maps have keys of text");
        json(body).into_response()
    }
}

/// Encoded JSON. Browsers must not guess another type, since the text can be a client's.
pub(crate) fn json(body: impl IntoResponse) -> impl IntoResponse {
    let json = HeaderValue::from_static("application/json");
    let only = HeaderValue::from_static("nosniff");
    let headers = [
        (header::CONTENT_TYPE, json),
        (header::X_CONTENT_TYPE_OPTIONS, only),
        (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
        (header::DATE, date()),
    ];
    (headers, body)
}

/// The command computes ages from this header. hyper would add a cached one, which stands still after the clock has stepped back.
fn date() -> HeaderValue {
    let now = httpdate::fmt_http_date(SystemTime::now());
    HeaderValue::try_from(now).expect("a date is ASCII")
}

/// The text of a [`Problem`], in the extensions of its response.
#[derive(Clone, Debug)]
pub(crate) struct ErrorText(pub(crate) String);

/// A request that cannot be answered.
#[derive(Debug)]
pub(crate) struct Problem {
    status: StatusCode,
    text: String,
    /// Distinguishes the errors of one status for programs. The CLI chooses its exit code by it, so existing codes must not change.
    code: Option<&'static str>,
}

impl Problem {
    pub(crate) fn not_found(text: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    pub(crate) fn invalid(text: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn busy(text: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }

    pub(crate) fn denied(text: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, text)
    }

    pub(crate) fn unauthenticated(text: impl Into<String>) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, text)
    }

    pub(crate) fn conflict(text: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, text)
    }

    pub(crate) fn unsupported(text: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_IMPLEMENTED, text)
    }

    pub(crate) fn unknown_group(name: &str) -> Self {
        Self::not_found(format!(
            "this replica has no group {:?}",
            LogLimit::cut(name)
        ))
    }

    pub(crate) fn with_code(mut self, code: &'static str) -> Self {
        self.code = Some(code);
        self
    }

    pub(crate) fn with_suffix(mut self, suffix: &str) -> Self {
        self.text += suffix;
        self
    }

    /// The error of a part as that of the whole, for which the code no longer holds.
    pub(crate) fn with_prefix(self, prefix: &str) -> Self {
        Self::new(self.status, format!("{prefix}: {}", self.text))
    }

    pub(crate) fn text(&self) -> &str {
        &self.text
    }

    fn new(status: StatusCode, text: impl Into<String>) -> Self {
        let text = text.into();
        Self {
            status,
            text,
            code: None,
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        #[derive(Serialize)]
        struct Body {
            error: String,
            #[serde(skip_serializing_if = "Option::is_none")]
            code: Option<&'static str>,
        }
        let text = Extension(ErrorText(self.text.clone()));
        let body = Body {
            error: self.text,
            code: self.code,
        };
        (self.status, text, Json(body)).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_and_errors_have_their_own_date() {
        let answer = Json(1).into_response();
        let error = Problem::not_found("no group").into_response();
        for response in [answer, error] {
            let date = response.headers()[header::DATE].to_str().unwrap();
            let age = httpdate::parse_http_date(date).unwrap().elapsed().unwrap();
            assert!(age.as_secs() < 3600);
        }
    }
}
