//! The listeners and clusters that a bootstrap gets from a `ConfigSource`. `explain` and `plan` read only their arguments.

use std::path::Path;

use portolan::core::TypeUrl;
use portolan::core::well_known::{CLUSTER, LISTENER};

use super::source::ConfigFiles;
use crate::terminal::escape;

/// The warning for the files at `path`, if the answer can lack such resources. It is safe for a terminal.
pub(super) fn unfollowed_sources(path: &Path, files: &ConfigFiles) -> Option<String> {
    let mut has_lds = false;
    let mut has_cds = false;
    let mut other_files = Vec::new();
    for content in files.contents() {
        match content
            .bootstrap()
            .and_then(|bootstrap| bootstrap.dynamic_resources)
        {
            Some(sources) => {
                has_lds |=
                    sources.lds_config.is_some() || !sources.lds_resources_locator.is_empty();
                has_cds |=
                    sources.cds_config.is_some() || !sources.cds_resources_locator.is_empty();
            }
            None => other_files.push(content),
        }
    }
    // A directory can have the bootstrap together with the files that it names.
    let is_supplied = |url: &TypeUrl| {
        let mut resources = other_files.iter().flat_map(|content| content.resources());
        resources.any(|(_, resource)| resource.type_url() == url)
    };
    let lacks_listeners = has_lds && !is_supplied(&LISTENER);
    let lacks_clusters = has_cds && !is_supplied(&CLUSTER);
    let (fields, resources) = match (lacks_listeners, lacks_clusters) {
        (true, true) => ("lds_config and cds_config", "listeners and clusters"),
        (true, false) => ("lds_config", "listeners"),
        (false, true) => ("cds_config", "clusters"),
        (false, false) => return None,
    };
    let shown = escape(&path.to_string_lossy());
    Some(format!(
        "{shown}: this command does not follow the bootstrap's {fields}, so it sees only static {resources}; \
         pass a directory that also has the dynamic ones, or a config dump"
    ))
}
