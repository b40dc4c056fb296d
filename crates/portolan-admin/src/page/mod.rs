//! The fleet page: static files that read the JSON API. `main.js` starts it, and `index.html` has its structure.

use axum::Router;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use http::{HeaderName, HeaderValue, header};

use crate::reply::Problem;

/// The page runs only its own scripts and connects only to this server, so text from clients cannot run code or send data.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                      img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The name and the content of a file in this directory.
macro_rules! file {
    ($name:literal) => {
        ($name, include_str!($name))
    };
}

const INDEX: &str = include_str!("index.html");

/// One response has all styles, because each request delays the first view.
const STYLES: &str = concat!(
    include_str!("page.css"),
    include_str!("lists.css"),
    include_str!("commands.css"),
    include_str!("details.css"),
    include_str!("group.css"),
    include_str!("explain.css"),
    include_str!("history.css"),
    include_str!("problems.css"),
    include_str!("steering.css")
);

const FILES: &[(&str, &str)] = &[
    file!("address.js"),
    file!("change.js"),
    file!("commands.js"),
    file!("details.js"),
    file!("difference.js"),
    file!("documents.js"),
    file!("dom.js"),
    file!("explain.js"),
    file!("fleet.js"),
    file!("fold.js"),
    file!("group_view.js"),
    file!("groups_view.js"),
    file!("head.js"),
    file!("history.js"),
    file!("keys.js"),
    file!("list.js"),
    file!("main.js"),
    file!("nack_text.js"),
    file!("node_view.js"),
    file!("nodes_view.js"),
    ("page.css", STYLES),
    file!("problems.js"),
    file!("publications.js"),
    file!("request.js"),
    file!("service.js"),
    file!("status_cards.js"),
    file!("steering.js"),
    file!("text.js"),
    file!("timeline.js"),
    file!("tree.js"),
];

/// The page at `/`, and its styles and scripts below `/page`. They refer to each other relatively.
pub(crate) fn routes() -> Router {
    let index = || async { respond("text/html; charset=utf-8", INDEX) };
    Router::new()
        .route("/", get(index))
        .route("/page/{name}", get(file))
}

async fn file(Path(name): Path<String>) -> Result<Response, Problem> {
    let found = FILES.iter().find(|(known, _)| *known == name);
    let (_, text) =
        found.ok_or_else(|| Problem::not_found("the page has no file with this name"))?;
    let content_type = if name.ends_with(".css") {
        "text/css; charset=utf-8"
    } else {
        "text/javascript; charset=utf-8"
    };
    Ok(respond(content_type, text))
}

fn respond(content_type: &'static str, text: &'static str) -> Response {
    let headers: [(HeaderName, &str); 5] = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    let headers = headers.map(|(name, value)| (name, HeaderValue::from_static(value)));
    (headers, text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_loads_every_file() {
        for (name, _) in FILES {
            let mut texts = FILES.iter().map(|(_, text)| *text).chain([INDEX]);
            assert!(
                texts.any(|text| text.contains(&format!("/{name}\""))),
                "{name}"
            );
        }
    }

    #[test]
    fn scripts_import_only_existing_files() {
        for (name, text) in FILES {
            let imports = text.split("\"./").skip(1);
            for import in imports.map(|rest| rest.split('"').next()) {
                let exists = FILES.iter().any(|(known, _)| Some(*known) == import);
                assert!(exists, "{name} imports {import:?}");
            }
        }
    }
}
