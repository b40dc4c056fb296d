//! The resources that are too large for some nodes.

use std::collections::BTreeMap;

use portolan_server::StatusRegistry;
use portolan_server::internal::OversizedFailure;

use super::{Diagnosis, DiagnosisKind};
use crate::type_names::type_name;

/// One diagnosis for each group and resource.
pub(super) fn diagnoses(status: &StatusRegistry) -> Vec<Diagnosis> {
    let failures = status.oversized_failures();
    let mut by_resource = BTreeMap::<_, Vec<_>>::new();
    for failure in &failures {
        let response = &failure.response;
        let key = (&failure.group, &response.type_url, &response.largest);
        by_resource.entry(key).or_default().push(failure);
    }
    let of_resources = by_resource.values();
    of_resources
        .filter_map(|failures| diagnosis(failures))
        .collect()
}

fn diagnosis(failures: &[&OversizedFailure]) -> Option<Diagnosis> {
    let first = failures.first()?;
    let since = failures.iter().map(|failure| failure.since).min()?;
    let keeps = match failures.len() - 1 {
        0 => "keeps".to_owned(),
        1 => "and 1 more node keep".to_owned(),
        more => format!("and {more} more nodes keep"),
    };
    let response = &first.response;
    let mut content = format!("{} {:?}", type_name(&response.type_url), response.largest);
    if response.resources > 1 {
        content += &format!(", the largest of its {} resources", response.resources);
    }
    let node = &first.node;
    let len = response.len;
    let reason =
        format!("{node:?} {keeps} disconnecting at a response of {len} bytes with {content}");
    let diagnosis = Diagnosis::new(
        DiagnosisKind::Oversized,
        "oversized_response",
        &reason,
        since,
    );
    Some(match &first.group {
        Some(group) => diagnosis.in_group(group),
        None => diagnosis,
    })
}
