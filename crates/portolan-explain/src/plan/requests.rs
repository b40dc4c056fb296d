//! Turns the solver's samples into requests, and varies these.

use portolan_types::envoy::config::route::v3::Route;
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_action::HostRewriteSpecifier;

use crate::HttpRequest;
use crate::model::rule::Subject;
use crate::search::RequestSample;

pub(super) fn defaults_of(request: &HttpRequest) -> RequestSample {
    let scheme = if request.is_tls { "https" } else { "http" };
    let mut defaults = RequestSample::new(&request.authority(), scheme);
    for (name, value) in request.headers.iter().filter(|(name, _)| name != "host") {
        defaults.set(Subject::Header(name.clone()), value);
    }
    defaults
}

/// `None` if a client cannot send the values.
pub(super) fn request_of(
    sample: &RequestSample,
    defaults: &RequestSample,
    base: &HttpRequest,
) -> Option<HttpRequest> {
    let mut request = base.clone();
    let mut query = Vec::new();
    let mut cookies = Vec::new();
    for (subject, values) in sample
        .0
        .iter()
        .filter(|(subject, values)| defaults.values(subject) != &values[..])
    {
        let value = str::from_utf8(values.first()?).ok()?;
        match subject {
            Subject::Path | Subject::PathWithParameters => value.clone_into(&mut request.target),
            // The path is first, and can have a query. Envoy reads only the first parameter of a name.
            Subject::Query(name) if has_parameter(&request.target, name) => {}
            Subject::Query(name) => query.push(format!("{name}={value}")),
            Subject::Cookie(name) => cookies.push(format!("{name}={value}")),
            Subject::Header(name) if name == ":method" => {
                request = request.with_method(value).ok()?
            }
            Subject::Header(name) => {
                let name = match name.as_str() {
                    ":authority" => "host",
                    ":scheme" => "x-forwarded-proto",
                    name => name,
                };
                request.headers.retain(|(other, _)| other != name);
                request = request.with_header(name, value).ok()?;
            }
        }
    }
    if !cookies.is_empty() {
        request = request.with_header("cookie", &cookies.join("; ")).ok()?;
    }
    if !query.is_empty() {
        request.target = with_query(&request.target, &query.join("&"));
    }
    request
        .target
        .bytes()
        .all(|byte| byte.is_ascii_graphic() && byte != b'#')
        .then_some(request)
}

fn has_parameter(target: &str, name: &str) -> bool {
    let query = target.split_once('?').unwrap_or_default().1;
    query
        .split('&')
        .any(|pair| pair.split('=').next() == Some(name))
}

fn with_query(target: &str, parameters: &str) -> String {
    let mark = if target.contains('?') { '&' } else { '?' };
    format!("{target}{mark}{parameters}")
}

pub(super) fn with_path(request: &HttpRequest, change: impl FnOnce(&str) -> String) -> HttpRequest {
    let target = &request.target;
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    HttpRequest {
        target: change(path) + query,
        ..request.clone()
    }
}

/// Requests with the parts that actions read: the rest of a path, a query, the scheme, and named headers.
pub(super) fn variants(request: &HttpRequest, routes: [Option<&Route>; 2]) -> Vec<HttpRequest> {
    let mut all = ["x", "/x"]
        .map(|rest| with_path(request, |path| format!("{path}{rest}")))
        .to_vec();
    all.push(HttpRequest {
        target: with_query(&request.target, "x=1"),
        ..request.clone()
    });
    let mut headers = vec![(
        "x-forwarded-proto",
        if request.is_tls { "http" } else { "https" },
    )];
    for route in routes.into_iter().flatten() {
        if let Some(Action::Route(action)) = &route.action
            && let Some(HostRewriteSpecifier::HostRewriteHeader(name)) =
                &action.host_rewrite_specifier
        {
            headers.push((name, "x"));
        }
    }
    let headers = headers
        .into_iter()
        .filter(|(name, _)| request.values(name).next().is_none());
    all.extend(headers.filter_map(|(name, value)| request.clone().with_header(name, value).ok()));
    all
}

/// Other ways to write a request, which normalization removes or rejects.
pub(super) fn spellings(request: &HttpRequest) -> Vec<HttpRequest> {
    let changes: [fn(&str) -> String; 7] = [
        |path| format!("/{path}"),
        |path| format!("/x/..{path}"),
        |path| format!("{path};x"),
        |path| format!("{path}%2Fx"),
        |path| format!("/{}", path[1..].replacen('/', "%2F", 1)),
        |path| format!("/{}", path[1..].replacen('/', ";x/", 1)),
        |path| {
            path.as_bytes().get(1).map_or_else(
                || "/%78".to_owned(),
                |first| format!("/%{first:02X}{}", &path[2..]),
            )
        },
    ];
    let mut all = changes.map(|change| with_path(request, change)).to_vec();
    let authority = request.authority();
    let port = request.port();
    let mut bare = request.clone();
    bare.headers.retain(|(name, _)| name != "host");
    let authorities = [
        format!("{authority}:{port}"),
        format!("{authority}:1"),
        format!("{authority}."),
    ];
    all.extend(
        authorities
            .iter()
            .filter_map(|authority| bare.clone().with_header("host", authority).ok()),
    );
    let headers = [
        ("x_y", "1"),
        (
            "x-forwarded-proto",
            if request.is_tls { "http" } else { "https" },
        ),
    ];
    all.extend(
        headers
            .iter()
            .filter_map(|(name, value)| request.clone().with_header(name, value).ok()),
    );
    all
}
