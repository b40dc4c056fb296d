//! The output of `egctl`, the command of Envoy Gateway, which has each config dump below two names.
//!
//! These are the namespace and the pod for `egctl config envoy-proxy`, and `xds` and the gateway for `egctl x translate`.

use crate::tree::{Entry, Node};

/// The number of dumps that an error names.
const MAX_NAMED: usize = 5;

/// The dump in such a document. `Ok(None)` for a document of another kind.
///
/// The dumps of several proxies are an error, because their resources have equal names and are no single configuration.
pub(crate) fn dump_in<'n, 't>(document: &'n Node<'t>) -> Result<Option<&'n Node<'t>>, String> {
    let mut dumps: Vec<(&Entry<'t>, &Entry<'t>)> = Vec::new();
    for outer in document.entries() {
        let inner = outer.node.entries().iter();
        dumps.extend(
            inner
                .filter(|entry| is_dump(&entry.node))
                .map(|entry| (outer, entry)),
        );
    }
    match dumps[..] {
        [] => Ok(None),
        [(_, only)] => Ok(Some(&only.node)),
        _ => {
            let mut names = Vec::new();
            for (outer, inner) in dumps.iter().take(MAX_NAMED) {
                names.push(format!("{:?}", format!("{} {}", outer.key, inner.key)));
            }
            Err(format!(
                "has {} config dumps, such as {}; give egctl the name of one pod, or the resources of one gateway",
                dumps.len(),
                names.join(", ")
            ))
        }
    }
}

/// A whole config dump, or one of its sections.
fn is_dump(node: &Node<'_>) -> bool {
    let is_of_admin = |message: &Node<'_>| {
        let name = message.type_name();
        name.is_some_and(|name| name.starts_with("envoy.admin.v3."))
    };
    let mut has_section = false;
    if let Some(sections) = node.get("configs") {
        sections.for_each_element(&mut |section| has_section |= is_of_admin(section));
    }
    has_section || is_of_admin(node)
}
