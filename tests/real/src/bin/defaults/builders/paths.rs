//! Matches, rewrites and redirects.

use std::path::Path;

use portolan::build::Redirect;
use portolan::prelude::*;
use portolan_tests::TestError;

use super::proxy::{Setup, to_echo};

pub(super) async fn matches(envoy: &Path) -> Result<(), TestError> {
    let respond = |status| build::direct_response("/", status, "");
    let routes = [
        respond(204).with_method("PUT").with_method("delete"),
        respond(202).with_query("v", "1.0").with_query("q", "a%20b"),
        respond(203).with_query_regex("id", "[0-9]+"),
    ];
    let proxy = Setup::new(routes).start(envoy).await?;
    for (method, path, status) in [
        ("DELETE", "/", 204),
        ("PUT", "/", 200),
        ("GET", "/?q=a%20b&v=1.0", 202),
        ("GET", "/?q=a%20b&v=1x0", 200),
        ("GET", "/?q=a+b&v=1.0", 200),
        ("GET", "/?v=1.0", 200),
        ("GET", "/?id=12&id=x", 203),
        ("GET", "/?id=x&id=12", 200),
        ("GET", "/?id=12x", 200),
        ("GET", "/?ID=12", 200),
    ] {
        proxy
            .send(method, "web.example", path, &[])
            .await?
            .has_status(status)?;
    }
    Ok(())
}

/// The path of the request, the prefix, its replacement, and the result.
const PREFIXES: &[[&str; 4]] = &[
    // The Gateway API's table for `ReplacePrefixMatch`.
    ["/foo/bar", "/foo", "/xyz", "/xyz/bar"],
    ["/foo/bar", "/foo", "/xyz/", "/xyz/bar"],
    ["/foo/bar", "/foo/", "/xyz", "/xyz/bar"],
    ["/foo/bar", "/foo/", "/xyz/", "/xyz/bar"],
    ["/foo", "/foo", "/xyz", "/xyz"],
    ["/foo/", "/foo", "/xyz", "/xyz/"],
    ["/foo/bar", "/foo", "", "/bar"],
    ["/foo/", "/foo", "", "/"],
    ["/foo", "/foo", "", "/"],
    ["/foo/", "/foo", "/", "/"],
    ["/foo", "/foo", "/", "/"],
    // The root, a repeated prefix, and the special characters of a regex, a substitution and a format.
    ["/bar", "/", "/docs/", "/docs/bar"],
    ["/", "/", "/docs", "/docs/"],
    ["/bar/", "/", "/", "/bar/"],
    ["/", "", "", "/"],
    ["/foo/foo/foo", "/foo/", "/", "/foo/foo"],
    ["/foo/foo", "/foo", "/xyz", "/xyz/foo"],
    ["/c++/(v1.*$/a", "/c++/(v1.*$", "/", "/a"],
    ["/a%20b/c", "/a%20b", r"/\1$1%PATH%", r"/\1$1%PATH%/c"],
];

pub(super) async fn prefixes(envoy: &Path) -> Result<(), TestError> {
    let long = "/tasks.v1".repeat(110);
    let below_long = format!("{long}/a");
    let mut rows = PREFIXES.to_vec();
    rows.push([&below_long, &long, "/", "/a"]);
    rows.push([&below_long, &long, "/b", "/b/a"]);

    let redirect = build::redirect("/", &Redirect::from_listener("http", 80))?;
    let mut any_case = to_echo("/");
    any_case.r#match.get_or_insert_default().case_sensitive = Some(false);
    let mut routes = vec![any_case.with_replaced_prefix("/any-case", "/")?];
    for (row, [_, prefix, replacement, _]) in rows.iter().enumerate() {
        for (header, route) in [("forward", to_echo("/")), ("redirect", redirect.clone())] {
            let route = route.with_header(header, row.to_string());
            routes.push(route.with_replaced_prefix(prefix, replacement)?);
        }
    }
    let proxy = Setup::new(routes).start(envoy).await?;
    for (row, [path, _, _, result]) in rows.iter().enumerate() {
        for query in ["", "?next=/foo/&b"] {
            let path = format!("{path}{query}");
            let answer = proxy.get(&path, &[&format!("forward: {row}")]).await?;
            answer.forwarded_as(&format!("{result}{query}"))?;
            let answer = proxy.get(&path, &[&format!("redirect: {row}")]).await?;
            answer.has_status(302)?;
            answer.has_header("location", &[&format!("http://web.example{result}{query}")])?;
        }
    }
    proxy
        .get("/food", &["forward: 0"])
        .await?
        .forwarded_as("/food")?;
    proxy.get("/ANY-case/A", &[]).await?.forwarded_as("/A")
}

pub(super) async fn whole_paths(envoy: &Path) -> Result<(), TestError> {
    const PATH: &str = r"/new/\1%20%PATH%";
    let target = Redirect::from_listener("http", 80);
    let routes = [
        to_echo("/forward").with_replaced_path(PATH)?,
        to_echo("/empty").with_replaced_path("")?,
        build::redirect("/redirect", &target)?.with_replaced_path(PATH)?,
        to_echo("/host").with_host_rewrite("%PATH%.internal:81"),
    ];
    let proxy = Setup::new(routes).start(envoy).await?;
    proxy
        .get("/forward/a?b", &[])
        .await?
        .forwarded_as(&format!("{PATH}?b"))?;
    proxy.get("/empty/a", &[]).await?.forwarded_as("/")?;
    let answer = proxy.get("/redirect/a?b", &[]).await?;
    answer.has_header("location", &[&format!("http://web.example{PATH}?b")])?;
    proxy
        .get("/host", &[])
        .await?
        .backend_got("host", "%PATH%.internal:81")
}

pub(super) async fn redirects(envoy: &Path) -> Result<(), TestError> {
    let http = |port| Redirect::from_listener("http", port);
    let https = |port| Redirect::from_listener("https", port);
    // The origin of the request, the redirect, and the origin in the location.
    #[rustfmt::skip]
    let rows = [
        ("http://a", http(80), "http://a"),
        ("http://a", http(80).with_host("b"), "http://b"),
        ("http://a", http(80).with_port(80), "http://a"),
        ("http://a", http(80).with_port(443), "http://a:443"),
        ("http://a", http(80).with_scheme("HTTPS"), "https://a"),
        ("http://a:80", http(80).with_scheme("https"), "https://a"),
        ("http://a", http(80).with_port(443).with_scheme("https"), "https://a"),
        ("http://a", http(80).with_scheme("https").with_port(80), "https://a:80"),
        ("http://a", http(80).with_host("[::1]").with_port(81), "http://[::1]:81"),
        ("http://a:8080", http(80), "http://a:8080"),
        ("http://a", http(8080), "http://a:8080"),
        ("http://a:8080", http(8080).with_host("b"), "http://b:8080"),
        ("http://a:8080", http(8080).with_host("b").with_port(80), "http://b"),
        ("http://a:8080", http(8080).with_host("b").with_scheme("https"), "https://b"),
        ("http://a:8080", http(8080).with_scheme("https"), "https://a:443"),
        ("http://a:8080", http(8080).with_scheme("http"), "http://a:80"),
        ("https://a", https(443).with_host("b"), "https://b"),
        ("https://a", https(443).with_scheme("http"), "http://a"),
        ("https://a", https(443).with_port(8443), "https://a:8443"),
        ("https://a:8443", https(8443).with_host("b"), "https://b:8443"),
    ];
    let status = |row: usize| [301, 302, 303, 307, 308][row % 5];
    let mut routes = Vec::new();
    for (row, (_, target, _)) in rows.iter().enumerate() {
        let target = target.clone().with_status(status(row));
        routes.push(build::redirect(format!("/{row}/"), &target)?);
    }
    let proxy = Setup::new(routes).start(envoy).await?;
    for (row, (origin, _, expected)) in rows.iter().enumerate() {
        let (scheme, host) = origin.split_once("://").ok_or("no scheme")?;
        let path = format!("/{row}/?q");
        let scheme = format!("x-forwarded-proto: {scheme}");
        let answer = proxy.send("GET", host, &path, &[&scheme]).await?;
        answer.has_status(status(row))?;
        answer.has_header("location", &[&format!("{expected}{path}")])?;
    }
    Ok(())
}
