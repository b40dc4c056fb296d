//! Generated texts of a tenant in the builders that take text. Each text arrives as it is, or is refused or escaped as
//! `SECURITY.md` describes, and none adds a header.

use std::net::Ipv4Addr;
use std::path::Path;

use hyper::Response;
use portolan::consistency::schema::Validator;
use portolan::prelude::*;
use portolan::types::envoy::config::route::v3::Route;
use portolan::types::prost::{Message as _, Name as _};
use portolan_tests::{Backend, TestError, ensure};

use super::proxy::{Proxy, Setup, cluster};
use crate::gateway::send;

const SEED: u64 = 7;
const TEXTS: usize = 300;

/// The commands that Envoy rewrites before it reads `%%`.
const OLD_COMMANDS: [&str; 3] = ["UPSTREAM_METADATA", "DYNAMIC_METADATA", "PER_REQUEST_STATE"];

#[rustfmt::skip]
const PIECES: &[&str] = &[
    "%", "%%", "%PROTOCOL%", "%ENVIRONMENT(PATH)%", "%DYNAMIC_METADATA(", "UPSTREAM_METADATA", "%PER_REQUEST_STATE(", ")%",
    "(", ")", "[", "]", "\"", "'", "\\", "\\1", "\\u0025", "\\u0025ENVIRONMENT(PATH)\\u0025", "\\r\\nx-added: 1\\r\\nx-rest: ",
    ":", ",", " ", "\t", "a", "é", "x-added: 1",
];
const CONTROL_CHARACTERS: [&str; 6] = ["\r\n", "\n", "\r", "\0", "\x01", "\x7f"];

/// The headers that Envoy or the test itself sets.
#[rustfmt::skip]
const USUAL_HEADERS: &[&str] = &[
    "access-control-allow-origin", "connection", "content-length", "content-type", "date", "server",
    "x-envoy-expected-rq-timeout-ms", "x-envoy-original-host", "x-envoy-original-path", "x-forwarded-proto", "x-request-id",
];

pub(super) async fn header_values(envoy: &Path) -> Result<(), TestError> {
    let texts = accepted_texts(route_with_values)?;
    let mut routes = routes_of(&texts, "request", route_with_values);
    routes.extend(routes_of(&texts, "response", |path, text| {
        build::direct_response(path, 200, text)
            .with_literal_response_header("x-set", text)
            .with_appended_response_header("x-more", text)
    }));
    let (proxy, _backend) = start(envoy, routes).await?;
    for (index, text) in texts.iter().enumerate() {
        let expected = [("x-set", &**text), ("x-more", text)];
        let reply = exchange(&proxy, &format!("GET /response/{index}/"), "").await?;
        has_only(&reply.head, &expected)?;
        ensure(reply.body == *text, format!("{text:?}: {reply:?}"))?;

        let reply = exchange(&proxy, &format!("GET /request/{index}/"), "").await?;
        if has_control_character(text) {
            ensure(reply.status == 503, format!("{text:?}: {reply:?}"))?;
        } else {
            has_only(
                &reply.body,
                &[("host", "web.example"), expected[0], expected[1]],
            )?;
        }
    }
    Ok(())
}

fn route_with_values(path: &str, text: &str) -> Route {
    build::prefix_route(path, "heads")
        .with_literal_request_header("x-set", text)
        .with_appended_request_header("x-more", text)
}

pub(super) async fn header_names(envoy: &Path) -> Result<(), TestError> {
    let route = |path: &str, text: &str| {
        build::direct_response(path, 200, "")
            .with_literal_response_header(format!("x{text}"), "value")
    };
    let texts = accepted_texts(route)?;
    let (proxy, _backend) = start(envoy, routes_of(&texts, "name", route)).await?;
    for (index, text) in texts.iter().enumerate() {
        let reply = exchange(&proxy, &format!("GET /name/{index}/"), "").await?;
        let mut name = format!("x{text}").to_ascii_lowercase();
        for (character, escaped) in [
            (':', "%3a"),
            (' ', "%20"),
            ('\t', "%09"),
            ('\x01', "%01"),
            ('\x7f', "%7f"),
        ] {
            name = name.replace(character, escaped);
        }
        has_only(&reply.head, &[(&name, "value")])?;
    }
    Ok(())
}

pub(super) async fn cors_lists(envoy: &Path) -> Result<(), TestError> {
    const ORIGIN: &str = "origin: https://a.example\n";
    let texts = texts();
    let routes = routes_of(&texts, "cors", |path, text| {
        let policy = build::cors_policy(["*"])
            .with_methods([text])
            .with_headers([text])
            .with_exposed_headers([text]);
        build::prefix_route(path, "heads").with_filter_config("cors", &policy)
    });
    let (proxy, _backend) = start(envoy, routes).await?;
    for (index, text) in texts.iter().enumerate() {
        let list = text.replace(['\r', '\n', '\0'], " ");
        let headers = format!("{ORIGIN}access-control-request-method: GET\n");
        let reply = exchange(&proxy, &format!("OPTIONS /cors/{index}/"), &headers).await?;
        let expected = [
            ("access-control-allow-methods", &*list),
            ("access-control-allow-headers", &list),
            ("access-control-expose-headers", &list),
        ];
        has_only(&reply.head, &expected)?;

        let reply = exchange(&proxy, &format!("GET /cors/{index}/"), ORIGIN).await?;
        has_only(&reply.head, &[("access-control-expose-headers", &list)])?;
    }
    Ok(())
}

pub(super) async fn hosts_and_locations(envoy: &Path) -> Result<(), TestError> {
    let redirect = |path: &str, text: &str| {
        build::host_redirect(path, format!("h{text}")).with_redirect_path(format!("/{text}/"))
    };
    let mut texts = accepted_texts(redirect)?;
    texts.retain(|text| !has_control_character(text));
    let mut routes = routes_of(&texts, "redirect", redirect);
    routes.extend(routes_of(&texts, "host", |path, text| {
        build::prefix_route(path, "heads").with_host_rewrite(format!("h{text}"))
    }));
    let mut checked_paths = Vec::new();
    for (index, text) in texts.iter().enumerate() {
        let route = build::host_redirect(format!("/checked/{index}/"), "h");
        if let Ok(route) = route.with_replaced_path(format!("/{text}")) {
            routes.push(route);
            checked_paths.push((index, text));
        }
    }
    ensure(checked_paths.len() > 20, "too few texts are valid paths")?;

    let (proxy, _backend) = start(envoy, routes).await?;
    for (index, text) in texts.iter().enumerate() {
        let reply = exchange(&proxy, &format!("GET /redirect/{index}/"), "").await?;
        let path = percent_encoded(text);
        has_only(
            &reply.head,
            &[("location", &format!("http://h{text}/{path}/"))],
        )?;
        let reply = exchange(&proxy, &format!("GET /host/{index}/"), "").await?;
        has_only(&reply.body, &[("host", &format!("h{text}"))])?;
    }
    for (index, text) in checked_paths {
        let reply = exchange(&proxy, &format!("GET /checked/{index}/"), "").await?;
        has_only(&reply.head, &[("location", &format!("http://h/{text}"))])?;
    }
    Ok(())
}

/// The path for a text of [`PIECES`]. These have no escape, but two of them can join to one.
fn percent_encoded(text: &str) -> String {
    let mut path = String::new();
    for (at, byte) in text.bytes().enumerate() {
        let digits = text.get(at + 1..at + 3);
        let is_lone_percent =
            byte == b'%' && digits.is_none_or(|digits| u8::from_str_radix(digits, 16).is_err());
        if is_lone_percent || !byte.is_ascii_graphic() || b"[]\"\\".contains(&byte) {
            path += &format!("%{byte:02X}");
        } else {
            path.push(byte.into());
        }
    }
    path
}

fn texts() -> Vec<String> {
    let mut random = fastrand::Rng::with_seed(SEED);
    (0..TEXTS).map(|_| text(&mut random)).collect()
}

/// Half of the texts are a whole old command, because random pieces would seldom form one.
fn text(random: &mut fastrand::Rng) -> String {
    let mut text = String::new();
    for _ in 0..random.usize(1..5) {
        let is_control = random.usize(..12) == 0;
        let pieces: &[&str] = if is_control {
            &CONTROL_CHARACTERS
        } else {
            PIECES
        };
        text += pieces[random.usize(..pieces.len())];
    }
    if random.bool() {
        return text;
    }
    let before = PIECES[random.usize(..PIECES.len())];
    let command = OLD_COMMANDS[random.usize(..OLD_COMMANDS.len())];
    format!("{before}%{command}([\"{text}\"])%")
}

/// The texts whose route Envoy ACKs. The checks must deny exactly the others.
fn accepted_texts(route: impl Fn(&str, &str) -> Route) -> Result<Vec<String>, TestError> {
    let validator = Validator::new();
    let mut accepted = Vec::new();
    for text in texts() {
        let encoded = route("/", &text).encode_to_vec();
        let violations = validator.validate(&Route::type_url(), &encoded);
        let is_nacked = text.contains(['\r', '\n', '\0']);
        ensure(
            violations.is_empty() != is_nacked,
            format!("{text:?}: {violations:?}"),
        )?;
        if !is_nacked {
            accepted.push(text);
        }
    }
    Ok(accepted)
}

fn has_control_character(text: &str) -> bool {
    text.contains(|character: char| character.is_ascii_control() && character != '\t')
}

/// A route for each text, with the prefix `/KIND/INDEX/`.
fn routes_of(texts: &[String], kind: &str, route: impl Fn(&str, &str) -> Route) -> Vec<Route> {
    let mut routes = Vec::new();
    for (index, text) in texts.iter().enumerate() {
        routes.push(route(&format!("/{kind}/{index}/"), text));
    }
    routes
}

/// Starts an Envoy, and the backend `heads`, which responds with the headers of the request.
async fn start(envoy: &Path, mut routes: Vec<Route>) -> Result<(Proxy, Backend), TestError> {
    let backend = Backend::answering(|request| {
        let mut head = String::new();
        for (name, value) in request.headers() {
            head += &format!("{name}: {}\r\n", String::from_utf8_lossy(value.as_bytes()));
        }
        Response::new(head)
    })
    .await?;
    // The checks report a cluster without a route.
    routes.push(build::prefix_route("/heads", "heads"));
    let mut setup = Setup::new(routes);
    setup.manager = setup.manager.with_filter("cors", &build::cors());
    setup.host = setup
        .host
        .without_response_header("x-envoy-upstream-service-time");
    setup.clusters = vec![cluster("heads", &backend)];
    Ok((setup.start(envoy).await?, backend))
}

#[derive(Debug)]
struct Reply {
    status: u16,
    /// The lines of the headers.
    head: String,
    body: String,
}

async fn exchange(proxy: &Proxy, target: &str, headers: &str) -> Result<Reply, TestError> {
    let (status, response) = send(proxy.address, Ipv4Addr::LOCALHOST, target, headers).await?;
    let (_status_line, rest) = response.split_once("\r\n").ok_or("no status line")?;
    let (head, body) = rest.split_once("\r\n\r\n").ok_or("no head")?;
    Ok(Reply {
        status,
        head: head.to_owned(),
        body: body.to_owned(),
    })
}

/// Checks that the head has exactly these headers beside the usual ones. HTTP ignores the white space around a value.
fn has_only(head: &str, expected: &[(&str, &str)]) -> Result<(), TestError> {
    let line = |name: &str, value: &str| format!("{name}: {}", value.trim_matches([' ', '\t']));
    let mut found = Vec::new();
    for header in head.lines() {
        let (name, value) = header.split_once(':').unwrap_or((header, ""));
        if !USUAL_HEADERS.contains(&name) {
            found.push(line(name, value));
        }
    }
    let mut expected: Vec<_> = expected
        .iter()
        .map(|(name, value)| line(name, value))
        .collect();
    found.sort();
    expected.sort();
    ensure(
        found == expected,
        format!("expected {expected:?} in {head:?}"),
    )
}
