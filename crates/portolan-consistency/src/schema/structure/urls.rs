//! The URLs that `Http::Utility::Url::initialize` rejects in both Envoy 1.36 and 1.40. It is stricter than a browser.

use super::matches::is_ip;

/// The requirement that a URL violates, and the remedy. Neither quotes the URL, which can contain a password.
pub(super) fn fault(url: &str) -> Option<(&'static str, &'static str)> {
    let Some((_, rest)) = url
        .split_once("://")
        .filter(|(scheme, _)| is_scheme(scheme))
    else {
        return Some(("must be an absolute URL", "start it with https://"));
    };
    if !rest.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Some((
            "must have only visible ASCII characters",
            "remove spaces and line breaks; use Punycode in the host, and percent-encoding elsewhere",
        ));
    }
    // Envoy does not end the authority at a `#`.
    let authority = rest.split(['/', '?']).next().unwrap_or_default();
    let (user, address) = authority.split_once('@').unwrap_or(("", authority));
    if !is_alphanumeric_or(user, "!$%&'()*+,-.:;=_~") {
        return Some((
            "has an invalid character before its @",
            "percent-encode the user and the password",
        ));
    }
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if !address.ends_with(']') => (host, Some(port)),
        _ => (address, None),
    };
    if !is_host(host) {
        return Some((
            "must have a valid host",
            "use only letters, digits, dots and hyphens, or an IPv6 address in brackets",
        ));
    }
    if !port.is_none_or(is_port) {
        return Some((
            "must have a port from 0 to 65535 after its colon",
            "correct the port, or remove the colon",
        ));
    }
    None
}

fn is_scheme(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphabetic()) && is_alphanumeric_or(text, "+-.")
}

fn is_host(text: &str) -> bool {
    let Some(literal) = text.strip_prefix('[') else {
        return !text.is_empty() && is_alphanumeric_or(text, "-.");
    };
    // Whether a zone is valid depends on the proxy's interfaces.
    literal.strip_suffix(']').is_some_and(is_ip)
}

fn is_port(text: &str) -> bool {
    !text.starts_with('+') && text.parse::<u16>().is_ok()
}

fn is_alphanumeric_or(text: &str, others: &str) -> bool {
    text.chars()
        .all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}
