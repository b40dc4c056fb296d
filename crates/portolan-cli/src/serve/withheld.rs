//! Why nodes do not have the current files. It becomes the status of the model source, which the fleet page shows with its age.

use std::path::Path;

use portolan::translator::internal::{DeniedResources, PartlyInvalid};

use super::directory::INTERVAL;
use crate::findings::some_of;
use crate::folders::{Folders, GroupVerdict, ONLY_CERTIFICATES_PASS, Settling};
use crate::terminal::escape;

/// The reason in the status of a group whose files have been invalid since the start.
pub(super) fn reason_of_denial(directory: &Path, denied: Option<&DeniedResources>) -> String {
    let directory = directory.display();
    let reason = format!("the files for this group in the directory {directory} have errors");
    if denied.is_none_or(DeniedResources::is_complete) {
        return reason;
    }
    format!("{reason}; {ONLY_CERTIFICATES_PASS}")
}

/// `error` is a clause on the errors of the files. `None` if all nodes get the current files.
pub(super) fn withheld(
    folders: &Folders,
    settling: &Settling,
    error: &str,
) -> Option<PartlyInvalid> {
    let mut reasons = Vec::new();
    let groups = folders.groups();
    let invalid = groups.filter(|(_, group)| group.verdict() == GroupVerdict::Invalid);
    let invalid: Vec<_> = invalid.map(|(folder, _)| folder).collect();
    match &invalid[..] {
        [] => {}
        [None, ..] => reasons.push(format!(
            "the files have errors, so clients keep the previous resources; {error}"
        )),
        [Some(name)] => reasons.push(format!(
            "only the clients of the folder {name:?} keep the previous resources, because of errors; {error}"
        )),
        names => reasons.push(format!(
            "only the clients of the folders {} keep the previous resources, because of errors; {error}",
            some_of(names.iter().flatten(), names.len())
        )),
    }
    let groups = folders.groups();
    if let Some(file) = groups.flat_map(|(_, group)| group.emptied()).next() {
        let file = file.display();
        reasons.push(format!(
            "{file} has no value, so its resources are kept until a restart without --store"
        ));
    }
    if let Some(scope) = settling.busy().next() {
        let folder = folders.path().join(scope.as_deref().unwrap_or_default());
        let folder = folder.display();
        reasons.push(format!(
            "the files in {folder} are not read until they pause for {INTERVAL:?}; they may be valid, but they keep changing"
        ));
    }
    if reasons.is_empty() {
        return None;
    }

    let denials = Vec::from_iter(folders.groups().filter_map(|(_, group)| group.denial()));
    let are_complete = denials.iter().all(|denial| denial.resources.is_complete());
    if !are_complete {
        reasons.push(ONLY_CERTIFICATES_PASS.to_owned());
    }
    let busy = settling.busy().map(Option::as_deref);
    let stuck = invalid.into_iter().chain(busy);
    let stuck = stuck.map(|folder| folder.map(str::to_owned)).collect();
    let status = PartlyInvalid::new(escape(&reasons.join("; ")), stuck);
    // The status has one answer for all groups, so it reports that endpoints pass only if they do in each.
    if are_complete && !denials.is_empty() && settling.busy().next().is_none() {
        let reports = denials.iter().filter_map(|denial| denial.past.as_ref());
        return Some(status.with_past_denials(reports));
    }
    Some(status)
}
