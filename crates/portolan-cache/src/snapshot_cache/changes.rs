use portolan_core::well_known::{CLUSTER, ENDPOINT, LOCALITY_ENDPOINT, RUNTIME, SECRET};
use portolan_core::{Name, Publication, Resource, TypeUrl};

/// Decides which streams a publication wakes. A surplus entry costs an empty turn. A missing one makes the status and the waits count a
/// sleeping stream as up to date, although its client lacks the change.
#[derive(Debug)]
pub(super) enum Changes {
    /// The changed types, each with the names, aliases and globs of its changed resources, before and after the change.
    Identifiers(Vec<(TypeUrl, Vec<Name>)>),
    /// The publication affects all streams.
    Everything,
}

impl Changes {
    /// With more than `max` changed resources, the result is [`Everything`](Self::Everything).
    pub(super) fn between(old: &Publication, new: &Publication, max: usize) -> Self {
        let (before, after) = (old.snapshot(), new.snapshot());
        if new.urgency() > old.urgency() || before.coverage() != after.coverage() {
            return Self::Everything;
        }
        let mut types = Vec::new();
        let mut total = 0;
        let is_within_limit = after.all_changed_sets(before, |url, old, new| {
            let diff = new.diff_from(old);
            let len = diff.upserts().len() + diff.removals().len() + diff.retimed().len();
            total += len;
            if total <= max && (len > 0 || !old.same_content(new)) {
                let names = diff
                    .names()
                    .chain(diff.retimed().iter().map(Resource::name));
                let replaced = names.clone().filter_map(|name| old.get(name));
                let others = replaced.chain(diff.upserts());
                let others = others.flat_map(Resource::other_identifiers);
                types.push((url.clone(), names.chain(others).cloned().collect()));
            }
            total <= max
        });
        if !is_within_limit {
            return Self::Everything;
        }
        // A client with all clusters gets a transition also for the listeners and routes that it has not requested yet. An entry without
        // names wakes the streams that subscribe to the whole type.
        let needs_no_plan = [CLUSTER, ENDPOINT, LOCALITY_ENDPOINT, RUNTIME, SECRET];
        if types.iter().any(|(url, _)| !needs_no_plan.contains(url)) {
            types.push((CLUSTER, Vec::new()));
        }
        Self::Identifiers(types)
    }

    /// The number of changed identifiers, and at least 1. It counts towards `MAX_BEHIND` in `wake_order`.
    pub(super) fn weight(&self) -> usize {
        match self {
            Self::Identifiers(types) => types.iter().map(|(_, names)| names.len()).sum(),
            Self::Everything => 0,
        }
        .max(1)
    }
}
