//! The URL of a remote JWKS.

use std::assert_matches;

use portolan_consistency::schema::Validator;
use portolan_core::well_known::EXTENSION_CONFIG;

use crate::world::resource;

fn violations(url: &str) -> Vec<String> {
    let remote =
        format!(r#"remote_jwks {{ http_uri {{ uri: {url:?} cluster: "keys" timeout {{}} }} }}"#);
    let filter = format!(
        r#"[@ext.filters.http.jwt_authn.v3.JwtAuthentication] {{ providers {{ key: "p" value {{ {remote} }} }} }}"#
    );
    let config = resource(
        &EXTENSION_CONFIG,
        "jwt",
        &format!("typed_config {{ {filter} }}"),
    );
    let found = Validator::new().validate(EXTENSION_CONFIG.as_str(), &config.body());
    found.iter().map(ToString::to_string).collect()
}

#[test]
fn a_jwks_url_that_envoy_cannot_parse_is_an_error() {
    for (url, cause) in [
        ("a.test/k", "absolute"),
        ("/k?u=https://a.test", "absolute"),
        (" https://a.test", "absolute"),
        ("https://a.test/k\n", "ASCII"),
        ("https://a.test/a b", "ASCII"),
        ("https://a.test/ü", "ASCII"),
        ("https://u|v@a.test", "before its @"),
        ("https:///k", "host"),
        ("https://a_b.test/k", "host"),
        ("https://a.test#k", "host"),
        ("https://[::1", "host"),
        ("https://::1/", "host"),
        ("https://a.test:/k", "port"),
        ("https://a.test:+80", "port"),
        ("https://a.test:65536", "port"),
    ] {
        let found = violations(url);
        assert_matches!(&found[..], [one] if one.contains(cause),
            "{url:?}: {found:?}");
    }
}

#[test]
fn an_unusual_jwks_url_that_envoy_parses_is_valid() {
    for url in [
        "HTTPS://a.test",
        "h+2://a.test?k",
        "https://u_1:p@a.test:0080/My%20Shop?p=a|b@c#{d}",
        "https://[::1]",
        "https://[::1]:65535/",
    ] {
        assert_eq!(violations(url), [""; 0], "{url}");
    }
}
