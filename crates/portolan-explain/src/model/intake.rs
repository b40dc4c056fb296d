//! The changes that an HTTP connection manager makes to a request before it chooses a route.

use portolan_types::envoy::config::core::v3::http_protocol_options::HeadersWithUnderscoresAction as Underscores;
use portolan_types::envoy::config::core::v3::scheme_header_transformation::Transformation;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use portolan_types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::{PathWithEscapedSlashesAction as EscapedSlashes, StripPortMode};

use super::path;
use super::rule::{Clause, Subject};
use crate::HttpRequest;
use crate::budget::Budget;
use crate::request::split_port;

pub(crate) const METHODS: &[&str] = &[
    "GET", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "HEAD", "TRACE",
];

/// Headers that change how Envoy reads a request, or that it removes.
const OF_THE_CONNECTION: &[&str] = &[
    "connection",
    "content-length",
    "expect",
    "keep-alive",
    "proxy-connection",
    "te",
    "transfer-encoding",
    "upgrade",
];

/// Headers that Envoy can set by itself.
const OF_THE_PROXY: &[&str] = &[
    ":protocol",
    "referer",
    "via",
    "x-forwarded-client-cert",
    "x-forwarded-for",
    "x-forwarded-port",
    "x-request-id",
];

/// The options that change or reject a request.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct IntakeRules {
    normalizes: bool,
    merges_slashes: bool,
    escaped_slashes: EscapedSlashes,
    underscores: Underscores,
    strips_any_port: bool,
    pub(crate) strips_own_port: bool,
    strips_dot: bool,
    trusts_forwarded_proto: bool,
    scheme: Option<String>,
    adds_user_agent: bool,
    max_headers: Option<u32>,
    max_kilobytes: Option<u32>,
}

/// A request as the routes see it.
#[derive(Debug)]
pub(crate) struct Prepared<'r> {
    pub(crate) request: &'r HttpRequest,
    rules: &'r IntakeRules,
    pub(crate) authority: String,
    pub(crate) path: String,
    /// With its question mark, or empty.
    pub(crate) query: &'r str,
    pub(crate) scheme: &'r str,
}

/// The reason why a request does not reach the routes.
#[derive(Debug)]
pub(crate) enum EarlyEnd {
    Rejected(&'static str),
    Redirected(String),
    Unknown(String),
}

impl IntakeRules {
    pub(super) fn new(config: &HttpConnectionManager) -> Self {
        let common = config.common_http_protocol_options.as_ref();
        let scheme = config.scheme_header_transformation.as_ref();
        let scheme = scheme.and_then(|scheme| scheme.transformation.clone());
        Self {
            normalizes: config.normalize_path == Some(true),
            merges_slashes: config.merge_slashes,
            escaped_slashes: match config.path_with_escaped_slashes_action() {
                EscapedSlashes::ImplementationSpecificDefault => EscapedSlashes::KeepUnchanged,
                action => action,
            },
            underscores: common.map_or(Underscores::Allow, |options| {
                options.headers_with_underscores_action()
            }),
            strips_any_port: config.strip_port_mode == Some(StripPortMode::StripAnyHostPort(true)),
            strips_own_port: config.strip_matching_host_port,
            strips_dot: config.strip_trailing_host_dot,
            trusts_forwarded_proto: config.use_remote_address != Some(true)
                || config.xff_num_trusted_hops > 0,
            scheme: scheme.map(|Transformation::SchemeToOverwrite(scheme)| scheme),
            adds_user_agent: config.add_user_agent == Some(true),
            max_headers: common.and_then(|options| options.max_headers_count),
            max_kilobytes: config.max_request_headers_kb,
        }
    }

    pub(crate) fn prepare<'r>(
        &'r self,
        request: &'r HttpRequest,
    ) -> Result<Prepared<'r>, EarlyEnd> {
        if let Some(reason) = self.unmodelled(request) {
            return Err(EarlyEnd::Unknown(reason));
        }
        if self.underscores == Underscores::RejectRequest
            && request.headers.iter().any(|(name, _)| name.contains('_'))
        {
            return Err(EarlyEnd::Rejected("the name of a header has an underscore"));
        }
        let target = &request.target;
        let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
        let mut path = path.to_owned();
        let mut is_redirected = false;
        match (self.escaped_slashes, path::unescape_slashes(&path)) {
            (EscapedSlashes::RejectRequest, Some(_)) => {
                return Err(EarlyEnd::Rejected("the path has an escaped slash"));
            }
            (EscapedSlashes::UnescapeAndForward, Some(unescaped)) => path = unescaped,
            (EscapedSlashes::UnescapeAndRedirect, Some(unescaped)) => {
                (path, is_redirected) = (unescaped, true)
            }
            _ => {}
        }
        if self.normalizes {
            if path::has_broken_escape(&path) {
                return Err(EarlyEnd::Unknown(
                    "the path has an incomplete escape".to_owned(),
                ));
            }
            path = path::canonical(&path).ok_or(EarlyEnd::Rejected("the path has %00"))?;
        }
        if self.merges_slashes {
            path = path::merge_slashes(&path);
        }
        // The redirect comes after the normalization, because its location has the normalized path.
        if is_redirected && is_grpc(request) {
            return Err(EarlyEnd::Rejected("the path has an escaped slash"));
        }
        if is_redirected {
            return Err(EarlyEnd::Redirected(path + query));
        }
        let forwarded = request
            .values("x-forwarded-proto")
            .next()
            .filter(|_| self.trusts_forwarded_proto);
        let own = if request.is_tls { "https" } else { "http" };
        Ok(Prepared {
            request,
            rules: self,
            authority: self.authority(&request.authority(), request.port()),
            path,
            query,
            scheme: self.scheme.as_deref().or(forwarded).unwrap_or(own),
        })
    }

    pub(crate) fn authority(&self, sent: &str, listener_port: u16) -> String {
        let (host, port) = split_port(sent);
        let host = host
            .strip_suffix('.')
            .filter(|_| self.strips_dot)
            .unwrap_or(host);
        let is_stripped = |port: &&str| {
            self.strips_any_port || (self.strips_own_port && port.parse() == Ok(listener_port))
        };
        match port.filter(|port| !is_stripped(port)) {
            Some(port) => format!("{host}:{port}"),
            None => host.to_owned(),
        }
    }

    fn unmodelled(&self, request: &HttpRequest) -> Option<String> {
        if !METHODS.contains(&request.method.as_str()) {
            return Some(format!(
                "the evaluator does not model the method {}",
                request.method
            ));
        }
        let is_unmodelled = |(name, value): &&(String, String)| match name.as_str() {
            "x-forwarded-proto" => {
                !["http", "https"].contains(&value.as_str()) || request.values(name).count() > 1
            }
            name => name.starts_with("x-envoy-") || OF_THE_CONNECTION.contains(&name),
        };
        if let Some((name, _)) = request.headers.iter().find(is_unmodelled) {
            return Some(format!(
                "the evaluator does not model this use of the header {name}"
            ));
        }
        // The limits also count the four pseudo-headers. The size has a margin, because an estimate that is too high only causes a doubt.
        let headers = request
            .headers
            .iter()
            .map(|(name, value)| name.len() + value.len());
        let bytes = headers.sum::<usize>() + request.target.len() + request.host.len() + 512;
        let is_near = self
            .max_headers
            .is_some_and(|max| request.headers.len() + 4 > max as usize)
            || self
                .max_kilobytes
                .is_some_and(|max| bytes > max as usize * 1024);
        is_near.then(|| "the request is near or above the limits for headers".to_owned())
    }
}

impl Prepared<'_> {
    /// The values of a header. `None` if Envoy may add, change or remove it.
    pub(crate) fn header(&self, name: &str) -> Option<Vec<String>> {
        let one = |value: &str| Some(vec![value.to_owned()]);
        match name {
            ":method" => one(&self.request.method),
            ":authority" | "host" => one(&self.authority),
            ":path" => one(&format!("{}{}", self.path, self.query)),
            ":scheme" | "x-forwarded-proto" => one(self.scheme),
            "user-agent" if self.rules.adds_user_agent => None,
            _ if name.starts_with("x-envoy-") || OF_THE_PROXY.contains(&name) => None,
            _ if self.rules.underscores == Underscores::DropHeader && name.contains('_') => {
                Some(Vec::new())
            }
            _ => {
                let values: Vec<_> = self.request.values(name).map(str::to_owned).collect();
                (values.len() < 2 || !may_be_joined(name)).then_some(values)
            }
        }
    }

    /// `None` if the request does not decide the clause. `matched_path` lacks the parameters that the route configuration ignores.
    pub(crate) fn holds(
        &self,
        clause: &Clause,
        matched_path: &str,
        budget: &Budget,
    ) -> Option<bool> {
        match &clause.subject {
            Subject::Path => clause.holds(&[matched_path], budget),
            Subject::PathWithParameters => clause.holds(&[&self.path], budget),
            Subject::Header(name) => clause.holds(&self.header(name)?, budget),
            Subject::Query(name) => {
                budget.spend(self.query.len());
                let pairs = self.query.get(1..).unwrap_or_default().split('&');
                let mut pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
                let first = pairs.find_map(|(key, value)| (key == name).then_some(value));
                clause.holds(first.as_slice(), budget)
            }
            Subject::Cookie(name) => {
                let pairs = self
                    .request
                    .values("cookie")
                    .flat_map(|header| header.split(';'));
                let mut pairs =
                    pairs.filter_map(|pair| pair.trim_start_matches(' ').split_once('='));
                let first = pairs.find_map(|(key, value)| (key == name).then_some(value));
                // Envoy removes quotes.
                if first.is_some_and(|value| value.contains('"')) {
                    return None;
                }
                clause.holds(first.as_slice(), budget)
            }
        }
    }
}

/// Envoy joins the values of the headers that it, or one of its extensions, knows by name.
fn may_be_joined(name: &str) -> bool {
    !name.starts_with("x-")
        || ["x-forwarded-", "x-client-", "x-ot-", "x-b3-", "x-amz"]
            .iter()
            .any(|prefix| name.starts_with(prefix))
}

pub(crate) fn is_grpc(request: &HttpRequest) -> bool {
    let mut types = request.values("content-type");
    types.any(|value| value == "application/grpc" || value.starts_with("application/grpc+"))
}
