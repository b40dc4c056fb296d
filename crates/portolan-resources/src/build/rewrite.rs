//! Replaces a path or its first segments by a regex, because Envoy's `prefix_rewrite` cannot turn both `/api` into `/` and
//! `/api/users` into `/users`.

use portolan_types::envoy::config::route::v3::Route;
use portolan_types::envoy::config::route::v3::redirect_action::PathRewriteSpecifier;
use portolan_types::envoy::config::route::v3::route::Action;
use portolan_types::envoy::config::route::v3::route_match::PathSpecifier;
use portolan_types::envoy::r#type::matcher::v3::RegexMatchAndSubstitute;

use super::error::{InvalidSetting, check_path};
use super::route::with_segments;
use super::text::{escape_regex, regex};

pub(super) fn replace_prefix(
    mut route: Route,
    prefix: &str,
    replacement: &str,
) -> Result<Route, InvalidSetting> {
    const CALL: &str = "with_replaced_prefix";
    check_path(CALL, prefix)?;
    check_path(CALL, replacement)?;
    let segments = prefix.trim_end_matches('/');
    let requests = route.r#match.get_or_insert_default();
    if let Some(paths) = &requests.path_specifier
        && !is_root_or(segments, paths)
    {
        let rule = "the route already matches other paths; pass its own prefix, or start from a route for `/`";
        return Err(InvalidSetting::new(CALL, &prefix, rule));
    }
    let flags = if requests.case_sensitive == Some(false) {
        "(?i)"
    } else {
        ""
    };
    // RE2 compares the literals behind `^` without its program, so they do not count against Envoy's limit. A group would end that.
    let start = format!("{flags}^{}", escape_regex(segments));
    let route = with_segments(route, segments);
    match replacement.trim_end_matches('/') {
        // The result needs exactly one slash, whether or not the rest of the path starts with one.
        "" => substitute(CALL, route, &format!("{start}/*"), "/"),
        new_segments => substitute(CALL, route, &start, new_segments),
    }
}

pub(super) fn replace_path(route: Route, path: &str) -> Result<Route, InvalidSetting> {
    const CALL: &str = "with_replaced_path";
    check_path(CALL, path)?;
    let path = if path.is_empty() { "/" } else { path };
    substitute(CALL, route, "^/.*", path)
}

/// Whether a route matches the prefix `/`, or the prefix of these segments.
fn is_root_or(segments: &str, paths: &PathSpecifier) -> bool {
    let (PathSpecifier::Prefix(prefix) | PathSpecifier::PathSeparatedPrefix(prefix)) = paths else {
        return false;
    };
    let prefix = prefix.trim_end_matches('/');
    prefix.is_empty() || prefix == segments
}

fn substitute(
    call: &'static str,
    mut route: Route,
    pattern: &str,
    text: &str,
) -> Result<Route, InvalidSetting> {
    let rewrite = RegexMatchAndSubstitute {
        pattern: Some(regex(pattern)),
        // RE2 would read `\1` as a group.
        substitution: text.replace('\\', r"\\"),
    };
    match &mut route.action {
        Some(Action::Route(action)) => {
            // Envoy NACKs a route with two kinds of rewrite.
            action.prefix_rewrite.clear();
            action.path_rewrite.clear();
            action.path_rewrite_policy = None;
            action.regex_rewrite = Some(rewrite);
        }
        Some(Action::Redirect(action)) => {
            action.path_rewrite_specifier = Some(PathRewriteSpecifier::RegexRewrite(rewrite));
        }
        _ => {
            return Err(InvalidSetting::new(
                call,
                &text,
                "the route neither forwards nor redirects",
            ));
        }
    }
    Ok(route)
}
