//! Adapts a denial to a browser.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};

use crate::reply::ErrorText;

/// The page sends this header with its requests, and explains a denial itself.
const FROM_SCRIPT: &str = "x-requested-with";

const HOW_TO_SIGN_IN: &str = "The token is wrong or missing.\n\n\
    To sign in, reload this page, and enter the token as the password. Any user name works.\n\
    `portolan serve` reads the token from its --admin-token-file when it starts.\n";

/// A person gets a sentence instead of JSON, and a request of the page opens no password dialog.
pub(crate) async fn explain_denials(request: Request, next: Next) -> Response {
    let is_navigation = accepts_html(request.headers());
    let is_from_script = request.headers().contains_key(FROM_SCRIPT);
    let mut response = next.run(request).await;
    let status = response.status();
    if is_from_script && status == StatusCode::UNAUTHORIZED {
        // For `Basic`, a browser holds the request back behind its dialog, and the page could not tell that from an outage.
        let challenge = HeaderValue::from_static("Bearer realm=\"portolan\"");
        response
            .headers_mut()
            .insert(header::WWW_AUTHENTICATE, challenge);
    }
    let text = match (status, response.extensions().get::<ErrorText>()) {
        _ if !is_navigation => return response,
        (StatusCode::UNAUTHORIZED, Some(_)) => HOW_TO_SIGN_IN.to_owned(),
        (StatusCode::FORBIDDEN, Some(ErrorText(reason))) => {
            format!("Access is denied: {reason}.\n")
        }
        _ => return response,
    };
    let (mut head, _) = response.into_parts();
    head.headers.remove(header::CONTENT_LENGTH);
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    head.headers.insert(header::CONTENT_TYPE, plain);
    (head, text).into_response()
}

/// Some HTTP libraries accept HTML too, but only a browser also names XHTML.
fn accepts_html(request: &HeaderMap) -> bool {
    let accepted = request
        .get(header::ACCEPT)
        .and_then(|value| value.to_str().ok());
    accepted.is_some_and(|types| types.contains("application/xhtml+xml"))
}
