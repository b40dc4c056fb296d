//! The errors of the builders, and their table. The program `defaults` tests their effects with a real Envoy.

use std::fmt::Debug;
use std::fs;
use std::path::Path;
use std::time::Duration;

use super::all_setters::*;
use super::{InvalidSetting, Redirect};
use crate::build;

#[track_caller]
fn assert_invalid<T: Debug>(result: Result<T, InvalidSetting>, text: &str) {
    let message = result.unwrap_err().to_string();
    assert!(message.contains(text), "{message}");
}

#[test]
fn a_percentage_out_of_range_is_an_error() {
    for percent in [-0.1, 100.1, f64::NAN, f64::INFINITY] {
        let route = build::prefix_route("/", "web");
        assert_invalid(
            route.with_mirror("copy", percent),
            &format!("with_mirror: cannot use {percent}"),
        );
        let manager = build::http_connection_manager("routes");
        assert_invalid(
            manager.with_open_telemetry("otlp", "edge", percent),
            "0 to 100",
        );
    }
}

#[test]
fn an_invalid_part_of_a_redirect_is_an_error() {
    let target = || Redirect::from_listener("http", 80);
    for (target, text) in [
        (target().with_status(304), "304"),
        (target().with_port(0), "a port"),
        (target().with_scheme("https://"), "a scheme"),
        (target().with_host(""), "a host"),
        (target().with_host("new.example:8443"), "a host"),
        (target().with_host("new.example/start"), "a host"),
        (Redirect::from_listener("tcp", 80), "a scheme"),
        (Redirect::from_listener("http", 0), "a port"),
    ] {
        assert_invalid(build::redirect("/", &target), text);
    }
}

#[test]
fn a_path_that_would_break_the_request_line_is_an_error() {
    let route = || build::prefix_route("/", "web");
    for path in ["api", "/a b", "/a?b", "/a#b", "/a\r\n", "/ä"] {
        assert_invalid(route().with_replaced_path(path), "a path");
        assert_invalid(route().with_replaced_prefix(path, "/"), "a path");
        assert_invalid(route().with_replaced_prefix("/", path), "a path");
    }
    assert_invalid(route().with_replaced_path("ä".repeat(9_999)), "ä…: a path");
}

#[test]
fn a_cookie_name_that_would_change_its_header_is_an_error() {
    let with_cookie = |name| build::prefix_route("/", "web").with_cookie_affinity(name, None);
    for name in ["", "a\nx-role: admin", "a=1; Domain=example", "a b", "ä"] {
        assert_invalid(with_cookie(name), "the name of a cookie");
    }
    assert!(with_cookie("__Host-session.1").is_ok());
}

#[test]
fn replacing_a_prefix_does_not_discard_another_match() {
    let route = || build::prefix_route("/", "web");
    for route in [
        route().with_exact_path("/api"),
        route().with_path_regex("/api"),
        route().with_path_segments("/api/public"),
    ] {
        assert_invalid(
            route.with_replaced_prefix("/api", "/"),
            "matches other paths",
        );
    }
}

#[test]
fn a_rewrite_or_mirror_without_a_backend_is_an_error() {
    assert_invalid(
        build::direct_response("/", 200, "").with_replaced_path("/"),
        "neither forwards",
    );
    assert_invalid(
        build::https_redirect("/").with_mirror("copy", 1.0),
        "only a forwarding route",
    );
}

#[test]
fn a_replaced_prefix_is_independent_of_other_setters_for_the_path() -> Result<(), InvalidSetting> {
    let route = || build::prefix_route("/", "web");
    let expected = route().with_replaced_prefix("/api", "/")?;
    assert_eq!(expected.clone().with_path_segments("/api/"), expected);
    for earlier in [
        route().with_path_segments("/api/"),
        route().with_prefix_rewrite("/other"),
        route().with_replaced_path("/other")?,
    ] {
        assert_eq!(earlier.with_replaced_prefix("/api", "/")?, expected);
    }
    Ok(())
}

#[test]
fn invalid_codes_and_waits_of_retries_are_errors() {
    let policy = || build::retry_policy("reset", 1);
    assert_invalid(policy().with_status_codes([400, 399]), "399");
    assert_invalid(policy().with_status_codes([599, 600]), "600");
    let second = Duration::from_secs(1);
    assert_invalid(policy().with_back_off(Duration::ZERO, second), "(0ns, 1s)");
    assert_invalid(policy().with_back_off(2 * second, second), "(2s, 1s)");
}

#[test]
fn an_origin_that_cannot_match_is_an_error() {
    for origin in [
        "",
        "*.example",
        "*://app.example",
        "https://",
        "https://*.",
        "https://app.example/",
        "https://app.*.example",
        "https://*example",
        "https://app.example:*",
        "https://app.example:0",
        "https://ä.example",
    ] {
        assert_invalid(build::wildcard_cors_policy([origin]), "an origin is");
    }
    let long = format!("https://*.{}", "a".repeat(80));
    assert_invalid(build::wildcard_cors_policy([long]), "at most 80");
}

#[test]
fn an_empty_or_repeated_jwt_requirement_is_an_error() {
    let staff = || {
        (
            "staff",
            [build::jwt_provider("a", "https://a.example", "keys")],
        )
    };
    assert_invalid(
        build::jwt_per_route([staff(), staff()]),
        "a name of its own",
    );
    assert_invalid(build::jwt_per_route([("staff", [])]), "needs a provider");
}

#[test]
fn the_table_of_tasks_has_each_builder() {
    let table = include_str!("tasks.md");
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/build");
    let mut missing = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let source = fs::read_to_string(path).unwrap();
        for name in source.lines().filter_map(builder_name) {
            if !table.contains(&format!("`{name}(")) && !table.contains(&format!("`.{name}(")) {
                missing.push(name.to_owned());
            }
        }
    }
    missing.sort();
    // These functions are hidden.
    assert_eq!(missing, ["default_runtime", "is_valid_host_header"]);
}

/// The public function or the setter that a line of source declares.
fn builder_name(line: &str) -> Option<&str> {
    if !line.starts_with("pub fn ") && !line.starts_with("    fn with") {
        return None;
    }
    line.split_once("fn ")?.1.split(['(', '<']).next()
}
