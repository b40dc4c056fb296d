//! Templates of paths, such as `/orders/{id}/{rest=**}`.

use super::body::{Body, NamedField};
use super::reporter::Reporter;

pub(super) const PATH_TEMPLATE: NamedField = NamedField("path_template", 1);
pub(super) const PATH_TEMPLATE_REWRITE: NamedField = NamedField("path_template_rewrite", 1);

const MAX_VARIABLES: usize = 5;
const MAX_NAME_CHARS: usize = 16;

const INVALID_NAME: &str = "has an invalid name of a variable";
const USE_A_NAME: &str =
    "start the name with a letter, and use only letters, digits and underscores";

pub(super) fn matcher(config: Body<'_>, reporter: &mut Reporter<'_>) {
    if let Some((says, remedy)) = fault_of_matcher(config.text(PATH_TEMPLATE)) {
        reporter.envoy(PATH_TEMPLATE.0, says, remedy);
    }
}

pub(super) fn rewrite(config: Body<'_>, reporter: &mut Reporter<'_>) {
    let template = config.text(PATH_TEMPLATE_REWRITE);
    if has_paired_braces(template) && !variables(template).all(is_name) {
        reporter.envoy(PATH_TEMPLATE_REWRITE.0, INVALID_NAME, USE_A_NAME);
    }
}

/// The first fault, and its remedy.
fn fault_of_matcher(template: &str) -> Option<(&'static str, &'static str)> {
    let use_the_form = "use a form such as /orders/{id}/{rest=**}";
    // The schema requires a template.
    if !template.is_empty() && !template.starts_with('/') {
        return Some(("must start with a slash", use_the_form));
    }
    if !has_paired_braces(template) {
        return Some(("has a brace without its partner", use_the_form));
    }
    for (at, name) in variables(template).enumerate() {
        if at == MAX_VARIABLES {
            let remedy = "write * for a segment that no rewrite needs";
            return Some(("has more than 5 variables", remedy));
        }
        if !is_name(name) {
            return Some((INVALID_NAME, USE_A_NAME));
        }
        if name.len() > MAX_NAME_CHARS {
            let says = "has a variable whose name has more than 16 characters";
            return Some((says, "shorten the name"));
        }
        if variables(template).take(at).any(|earlier| earlier == name) {
            return Some(("has a variable twice", "rename one of them"));
        }
    }
    None
}

fn has_paired_braces(template: &str) -> bool {
    let mut is_open = false;
    for brace in template.matches(['{', '}']) {
        let opens = brace == "{";
        if opens == is_open {
            return false;
        }
        is_open = opens;
    }
    !is_open
}

/// The names of the variables, without their patterns.
fn variables(template: &str) -> impl Iterator<Item = &str> {
    let after_braces = template.split('{').skip(1);
    after_braces.filter_map(|rest| rest.split(['=', '}']).next())
}

fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphabetic())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}
