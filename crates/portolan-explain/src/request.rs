//! The request that a user asks about, or that `plan` shows as an example. Its text is a `curl` command that sends exactly this request.

use std::borrow::Cow;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use portolan_core::internal::text::abbreviate;
use serde::Serialize;
use serde::ser::{SerializeMap as _, Serializer};

const MAX_BYTES: usize = 16 * 1024;
const MAX_HEADERS: usize = 64;

/// A request as `curl` sends it. Its `Display` output is the `curl` command.
///
/// The URL gives the use of TLS, the server name (SNI), the authority and the port of the listener. The path is sent as
/// written, and no header is added. A header `host` replaces the authority, but not the server name.
///
/// ```
/// use portolan_explain::HttpRequest;
///
/// let request = HttpRequest::new("https://shop.example/cart")?
///     .with_method("POST")?
///     .with_header("x-canary", "1")?;
/// assert_eq!(request.to_string(), "curl -X POST -H 'x-canary: 1' https://shop.example/cart");
/// # Ok::<(), portolan_explain::InvalidHttpRequest>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HttpRequest {
    pub(crate) method: String,
    pub(crate) is_tls: bool,
    /// As in the URL: an IPv6 address has brackets.
    pub(crate) host: String,
    /// `None` for the default of the scheme.
    pub(crate) url_port: Option<u16>,
    /// The path and the query.
    pub(crate) target: String,
    /// The names are in lower case.
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) to_address: Option<IpAddr>,
    pub(crate) to_port: Option<u16>,
    /// The application protocol that an inspector finds, with which `plan` reaches further chains. Empty: the client does not use HTTP.
    pub(crate) assumed_protocol: Option<String>,
}

/// The caller described a request that a client cannot send. The message has the part and the cause.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidHttpRequest(String);

impl HttpRequest {
    /// A `GET` request.
    ///
    /// # Errors
    /// The text is not an `http` or `https` URL of at most 16 KiB in ASCII.
    pub fn new(url: &str) -> Result<Self, InvalidHttpRequest> {
        let invalid = |cause: &str| invalid("URL", url, cause);
        if url.len() > MAX_BYTES {
            return Err(invalid("is longer than 16 KiB"));
        }
        if let Some(at) = url.chars().position(|c| !c.is_ascii_graphic()) {
            let at = at + 1;
            return Err(invalid(&format!("character {at} must be percent-encoded")));
        }
        let (is_tls, rest) = match url.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => (false, rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("https") => (true, rest),
            _ => return Err(invalid("must start with http:// or https://")),
        };
        // Clients do not send the fragment.
        let rest = rest.split('#').next().unwrap_or(rest);
        let (authority, target) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = split_port(authority);
        if !is_host(host) {
            return Err(invalid("has no valid host name or IP address"));
        }
        // `parse` accepts a leading `+`, which no URL has.
        let number = |port: &str| port.parse().ok().filter(|n| *n > 0 && !port.contains('+'));
        let port = port.map(|port| number(port).ok_or_else(|| invalid("has an invalid port")));
        Ok(Self {
            method: "GET".to_owned(),
            is_tls,
            host: host.to_owned(),
            url_port: port.transpose()?.filter(|n| *n != default_port(is_tls)),
            target: if target.starts_with('/') {
                target.to_owned()
            } else {
                format!("/{target}")
            },
            headers: Vec::new(),
            to_address: None,
            to_port: None,
            assumed_protocol: None,
        })
    }

    /// Sets the method. Default: `GET`.
    ///
    /// # Errors
    /// The method is not a token of HTTP.
    pub fn with_method(mut self, method: &str) -> Result<Self, InvalidHttpRequest> {
        if !is_token(method) {
            return Err(invalid("method", method, "is not a token such as POST"));
        }
        method.clone_into(&mut self.method);
        Ok(self)
    }

    /// Adds a header. A name other than `host` can be repeated.
    ///
    /// # Errors
    /// The name is not a token of HTTP, the value has a control character, or the headers are more than 64 or 16 KiB.
    pub fn with_header(mut self, name: &str, value: &str) -> Result<Self, InvalidHttpRequest> {
        let invalid = |cause| Err(invalid("header", name, cause));
        let name = name.to_ascii_lowercase();
        let value = value.trim_matches([' ', '\t']);
        let size: usize = self.headers.iter().map(|(n, v)| n.len() + v.len()).sum();
        if !is_token(&name) {
            return invalid("is not a valid name");
        } else if value.contains(|c: char| c.is_control() && c != '\t') {
            return invalid("has a control character in its value");
        } else if self.headers.len() >= MAX_HEADERS || size + name.len() + value.len() > MAX_BYTES {
            return invalid("exceeds the limit of 64 headers and 16 KiB");
        } else if name == "host" && self.values("host").next().is_some() {
            return invalid("is repeated");
        } else if name == "host" && !is_authority(value) {
            return invalid("must be a host name or IP address, and at most a port");
        }
        self.headers.push((name, value.to_owned()));
        Ok(self)
    }

    /// Sets the port of the listener, for an Envoy behind a load balancer. Default: the port of the URL.
    #[must_use]
    pub fn with_port(mut self, port: u16) -> Self {
        self.to_port = Some(port);
        self
    }

    /// Sets the IP address that the client connects to. It matters only if listeners or filter chains differ by their
    /// address. Default: the host of the URL, if it is an IP address.
    #[must_use]
    pub fn with_address(mut self, address: IpAddr) -> Self {
        self.to_address = Some(address);
        self
    }

    /// Applies the value of curl's `--connect-to`, whose first two parts must be empty or those of the URL.
    #[doc(hidden)]
    pub fn with_connect_to(mut self, value: &str) -> Result<Self, InvalidHttpRequest> {
        let form = "must be ::IP:PORT, :::PORT or ::IP:";
        let invalid = || invalid("connect-to", value, form);
        let [host, port, rest] = value.splitn(3, ':').collect::<Vec<_>>()[..] else {
            return Err(invalid());
        };
        let own_port = self.url_port.unwrap_or_else(|| default_port(self.is_tls));
        let is_meant =
            ["", &self.host].contains(&host) && ["", &own_port.to_string()].contains(&port);
        let (address, port) = rest
            .rsplit_once(':')
            .filter(|_| is_meant)
            .ok_or_else(invalid)?;
        if !address.is_empty() {
            self.to_address = Some(parse_address(address).ok_or_else(invalid)?);
        }
        if !port.is_empty() {
            self.to_port = Some(port.parse().map_err(|_| invalid())?);
        }
        Ok(self)
    }

    /// Adds a header in the form of curl's `-H`: `name: value`, or `name;` for an empty value.
    #[doc(hidden)]
    pub fn with_header_line(self, line: &str) -> Result<Self, InvalidHttpRequest> {
        match (line.split_once(':'), line.strip_suffix(';')) {
            // For curl, this removes one of its own headers.
            (Some((name, value)), _) if value.trim().is_empty() && is_token(name) => Ok(self),
            (Some((name, value)), _) => self.with_header(name, value),
            (None, Some(name)) => self.with_header(name, ""),
            (None, None) => Err(invalid("header", line, "must be `name: value`")),
        }
    }

    pub(crate) fn port(&self) -> u16 {
        let port = self.to_port.or(self.url_port);
        port.unwrap_or_else(|| default_port(self.is_tls))
    }

    pub(crate) fn address(&self) -> Option<IpAddr> {
        self.to_address.or_else(|| self.url_address())
    }

    pub(crate) fn url_address(&self) -> Option<IpAddr> {
        parse_address(&self.host)
    }

    /// Empty without TLS, and for an IP address.
    pub(crate) fn server_name(&self) -> String {
        if self.is_tls {
            server_name_of(&self.host)
        } else {
            String::new()
        }
    }

    pub(crate) fn authority(&self) -> String {
        let given = self.values("host").next();
        given.map_or_else(|| self.url_authority(), str::to_owned)
    }

    pub(crate) fn values<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        let named = self.headers.iter().filter(move |(own, _)| own == name);
        named.map(|(_, value)| value.as_str())
    }

    pub(crate) fn url_authority(&self) -> String {
        match self.url_port {
            Some(port) => format!("{}:{port}", self.host),
            None => self.host.clone(),
        }
    }

    fn url(&self) -> String {
        let scheme = if self.is_tls { "https" } else { "http" };
        format!("{scheme}://{}{}", self.url_authority(), self.target)
    }

    fn connect_to(&self) -> Option<String> {
        let address = match self.to_address {
            Some(IpAddr::V6(address)) => format!("[{address}]"),
            Some(address) => address.to_string(),
            None => self.to_port.map(|_| String::new())?,
        };
        Some(format!("::{address}:{}", self.port()))
    }
}

impl fmt::Display for HttpRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("curl")?;
        // curl would remove `.` and `..` from the path, and expand brackets and braces as a pattern.
        if self.target.contains("/.") {
            f.write_str(" --path-as-is")?;
        }
        if self.target.contains(['[', ']', '{', '}']) {
            f.write_str(" -g")?;
        }
        if let Some(to) = self.connect_to() {
            write!(f, " --connect-to {}", quote(&to))?;
        }
        match self.method.as_str() {
            "GET" => {}
            // With `-X HEAD`, curl would wait for a body.
            "HEAD" => f.write_str(" -I")?,
            method => write!(f, " -X {}", quote(method))?,
        }
        for (name, value) in &self.headers {
            if value.is_empty() {
                write!(f, " -H {}", quote(&format!("{name};")))?
            } else {
                write!(f, " -H {}", quote(&format!("{name}: {value}")))?
            }
        }
        write!(f, " {}", quote(&self.url()))
    }
}

impl Serialize for HttpRequest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("method", &self.method)?;
        map.serialize_entry("url", &self.url())?;
        map.serialize_entry("headers", &self.headers)?;
        if let Some(to) = self.connect_to() {
            map.serialize_entry("connect_to", &to)?;
        }
        map.serialize_entry("curl", &self.to_string())?;
        map.end()
    }
}

pub(crate) fn default_port(is_tls: bool) -> u16 {
    if is_tls { 443 } else { 80 }
}

/// Splits at the last colon outside of brackets.
pub(crate) fn split_port(authority: &str) -> (&str, Option<&str>) {
    match authority.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => (host, Some(port)),
        _ => (authority, None),
    }
}

pub(crate) fn is_host(host: &str) -> bool {
    let is_name = |c: char| c.is_ascii_alphanumeric() || "-._~".contains(c);
    match host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.chars().all(is_name),
    }
}

fn is_authority(text: &str) -> bool {
    let (host, port) = split_port(text);
    is_host(host) && port.is_none_or(|port| port.parse::<u16>().is_ok() && !port.contains('+'))
}

fn parse_address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

fn is_token(text: &str) -> bool {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "!#$%&'*+-.^_`|~".contains(c);
    (1..=256).contains(&text.len()) && text.chars().all(is_valid)
}

fn invalid(part: &str, text: &str, cause: &str) -> InvalidHttpRequest {
    InvalidHttpRequest(format!("{part} {:?}: {cause}", abbreviate(text, 100)))
}

/// One word for a POSIX shell.
pub(crate) fn quote(word: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./:%@=,+".contains(c);
    if word.chars().all(is_plain) {
        word.into()
    } else {
        format!("'{}'", word.replace('\'', r"'\''")).into()
    }
}

/// The server name that a TLS client sends for the host of a URL. It is empty for an IP address.
pub(crate) fn server_name_of(host: &str) -> String {
    if parse_address(host).is_some() {
        return String::new();
    }
    host.trim_end_matches('.').to_ascii_lowercase()
}
