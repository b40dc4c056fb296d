//! The `Host` of an HTTP health check.

use std::net::Ipv6Addr;

/// The value of the check's `host` field in this cluster.
///
/// While the field is empty, Envoy sends the cluster name, and servers answer 400 to an invalid one. The result is empty for a valid
/// name, because backends may choose their virtual host by it.
pub(super) fn for_cluster(name: &str) -> String {
    if is_valid_host_header(name) {
        return String::new();
    }
    let host = name.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
    host.replace("..", "--")
}

/// Whether the text is a host with an optional port (RFC 9110, section 7.2). nginx also rejects an empty label.
#[must_use]
pub fn is_valid_host_header(text: &str) -> bool {
    let host = match text.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => text,
    };
    if let Some(address) = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        return address.parse::<Ipv6Addr>().is_ok();
    }
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=".contains(&byte);
    host.bytes().all(is_allowed) && !host.contains("..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_invalid_name_is_replaced() {
        for name in ["cart", "rate_limits", "a.example:9000", "[::1]:80", "[::1]"] {
            assert_eq!(for_cluster(name), "", "{name}");
        }
        for (name, host) in [
            ("shop/cart", "shop-cart"),
            ("outbound|80||a.example", "outbound-80--a.example"),
            ("shop:cart", "shop-cart"),
            ("cart@v2 ä", "cart-v2--"),
            ("a...b", "a--.b"),
        ] {
            assert_eq!(for_cluster(name), host);
            assert!(is_valid_host_header(host), "{host}");
        }
    }
}
