//! Guesses whether an invalid file belongs to another tool, such as `docker-compose.yml`. The guess selects a hint, never a verdict.

use prost_reflect::MessageDescriptor;

use crate::document::implied_type;
use crate::egctl;
use crate::misplaced::field_named;
use crate::tree::Node;

/// Nearly each file with resources has one of these keys.
const ENVOY_KEYS: [&[u8]; 3] = [b"@type", b"clusters", b"listeners"];

/// For a file that cannot be parsed, such as a Helm template.
pub(crate) fn is_foreign_text(text: &[u8]) -> bool {
    let mut words = text.split(|byte| !byte.is_ascii_alphabetic() && *byte != b'@');
    !words.any(|word| ENVOY_KEYS.contains(&word))
}

/// Reads only the top level, because a Kubernetes manifest can contain Envoy's messages.
pub(crate) fn is_foreign_document(
    document: &Node<'_>,
    default_type: Option<&MessageDescriptor>,
) -> bool {
    let is_from_egctl = !matches!(egctl::dump_in(document), Ok(None));
    if is_from_egctl {
        return false;
    }
    let mut are_all_foreign = true;
    document.for_each_element(&mut |node| are_all_foreign &= is_foreign_object(node, default_type));
    are_all_foreign
}

fn is_foreign_object(node: &Node<'_>, default_type: Option<&MessageDescriptor>) -> bool {
    if node.get("@type").is_some() || node.field("static_resources").is_some() {
        return false;
    }
    let Some(message) = implied_type(node, default_type) else {
        return true;
    };
    // One known key proves little: Compose has `secrets`, and Helm's values have `resources`.
    let fields = node.fields();
    let known = fields
        .iter()
        .filter(|entry| field_named(&message, &entry.key).is_some());
    known.count() * 2 <= fields.len() || lists_paths(node)
}

/// A kustomization needs no other key than `resources`.
fn lists_paths(node: &Node<'_>) -> bool {
    let mut has_path = false;
    if let Some(resources) = node.get("resources") {
        resources.for_each_element(&mut |element| has_path |= element.text().is_some());
    }
    has_path
}
