//! The shared secret of operators.

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::IntoResponse as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use subtle::ConstantTimeEq as _;
use tonic::Status;

use crate::read_access::is_grpc;
use crate::reply::Problem;

const MIN_LEN: usize = 16;
const MAX_LEN: usize = 4096;

/// A secret that a client sends as `Authorization: Bearer TOKEN`. Its `Debug` output does not contain the secret.
///
/// A token has 16 to 4,096 visible ASCII characters. `openssl rand -hex 32` makes a good one.
#[derive(Clone)]
pub struct Token(Arc<str>);

/// The reason why there is no [`Token`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The caller's text is too short or too long, or has other characters than visible ASCII.
    #[error("a token has 16 to 4096 visible ASCII characters; `openssl rand -hex 32` makes one")]
    Invalid,
    /// The file cannot be read.
    #[error("cannot read {}: {error}", path.display())]
    #[non_exhaustive]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        error: io::Error,
    },
}

impl Token {
    /// Creates a token from a text, without the white space around it.
    ///
    /// # Errors
    /// Returns [`TokenError::Invalid`], for example for an empty text.
    pub fn new(text: &str) -> Result<Self, TokenError> {
        let text = text.trim();
        let is_visible = text.bytes().all(|byte| byte.is_ascii_graphic());
        if is_visible && (MIN_LEN..=MAX_LEN).contains(&text.len()) {
            Ok(Self(text.into()))
        } else {
            Err(TokenError::Invalid)
        }
    }

    /// Reads a token from a file, once.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, or its content is no token.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, TokenError> {
        let path = path.as_ref();
        let mut bytes = Vec::new();
        let read = |file: File| file.take(2 * MAX_LEN as u64).read_to_end(&mut bytes);
        let read = File::open(path).and_then(read);
        read.map_err(|error| TokenError::Unreadable {
            path: path.to_owned(),
            error,
        })?;
        Self::new(&String::from_utf8_lossy(&bytes))
    }

    /// The value of the header `Authorization` for a request with this token.
    #[must_use]
    pub fn authorization(&self) -> HeaderValue {
        let value = HeaderValue::try_from(format!("Bearer {}", self.0));
        let mut value = value.expect("a token has only visible ASCII characters");
        value.set_sensitive(true);
        value
    }

    /// Whether a request has this token as a bearer token. A browser never adds one by itself.
    pub(crate) fn is_bearer_of(&self, headers: &HeaderMap) -> bool {
        credentials(headers, "bearer").is_some_and(|given| self.is(given.as_bytes()))
    }

    /// Whether a request has this token as the password of any user, which is how a browser sends it.
    fn is_password_of(&self, headers: &HeaderMap) -> bool {
        let pair = credentials(headers, "basic").and_then(|text| STANDARD.decode(text).ok());
        let pair = pair.unwrap_or_default();
        let password = pair.splitn(2, |byte| *byte == b':').nth(1);
        password.is_some_and(|given| self.is(given))
    }

    fn is(&self, given: &[u8]) -> bool {
        self.0.as_bytes().ct_eq(given).into()
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

fn credentials<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (given, credentials) = value.split_once(' ')?;
    given
        .eq_ignore_ascii_case(scheme)
        .then(|| credentials.trim())
}

/// Denies requests that have none of these tokens. Without tokens, it denies none.
pub(crate) fn guard(tokens: Vec<Token>, routes: Router) -> Router {
    if tokens.is_empty() {
        return routes;
    }
    routes.route_layer(from_fn(move |request: Request, next: Next| {
        let headers = request.headers();
        let is_sent = |token: &Token| token.is_bearer_of(headers) || token.is_password_of(headers);
        let is_allowed = tokens.iter().any(is_sent);
        async move {
            if is_allowed {
                return next.run(request).await;
            }
            const REASON: &str = "the token is missing or wrong";
            if is_grpc(request.headers()) {
                let mut response = Status::unauthenticated(REASON).into_http();
                *response.status_mut() = StatusCode::UNAUTHORIZED;
                return response;
            }
            let challenge = [(header::WWW_AUTHENTICATE, "Basic realm=\"portolan\"")];
            let problem = Problem::unauthenticated(REASON);
            (challenge, problem).into_response()
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weak_and_unsendable_tokens_are_refused() {
        let long = "x".repeat(MAX_LEN + 1);
        for text in [
            "",
            "\n",
            "short",
            "sixteen letters or more",
            "é123456789abcdef",
            &long,
        ] {
            assert!(Token::new(text).is_err(), "{text}");
        }
        let token = Token::new("0123456789abcdef\n").unwrap();
        assert_eq!(token.authorization(), "Bearer 0123456789abcdef");
        assert_eq!(format!("{token:?}"), "Token");
    }
}
