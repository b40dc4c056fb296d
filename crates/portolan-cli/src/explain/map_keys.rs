//! Keeps the keys of maps out of a plan. A matcher tree, for example, has the API keys that it accepts there.

use portolan::core::internal::REDACTED;

use crate::findings::Found;

/// The maps whose keys are names of filters, policies and other parts of a configuration, and no values of a request.
pub(super) const PUBLIC_MAPS: &[&str] = &[
    "cluster_min_healthy_percentages",
    "context_extensions",
    "filter_metadata",
    "named_endpoints",
    "named_filter_chains",
    "policies",
    "providers",
    "requirement_map",
    "source_codes",
    "typed_extension_protocol_options",
    "typed_filter_metadata",
    "typed_per_filter_config",
];

/// Hides the keys in the path of a finding, such as `map["abc"].action`. The finding must have its final position, because the search
/// for its line needs the keys.
pub(super) fn hide_keys(found: &mut Found) {
    let path = found.field.clone();
    let mut rest = path.as_str();
    while let Some((before, quoted)) = rest.split_once("[\"") {
        let map = before.rsplit('.').next().unwrap_or_default();
        let (key, after) = quoted.split_at(closing_quote(quoted));
        if !PUBLIC_MAPS.contains(&map) {
            let entry = format!("{map}[\"{key}\"]");
            let hidden = format!("{map}{REDACTED}");
            found.field = found.field.replace(&entry, &hidden);
            found.message = found.message.replace(&entry, &hidden);
        }
        rest = after;
    }
}

/// The position of the first quote that is not escaped, or else the end.
fn closing_quote(text: &str) -> usize {
    let mut is_escaped = false;
    for (at, letter) in text.char_indices() {
        if letter == '"' && !is_escaped {
            return at;
        }
        is_escaped = letter == '\\' && !is_escaped;
    }
    text.len()
}
