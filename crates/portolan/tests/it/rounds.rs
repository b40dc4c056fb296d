//! Counts how often the checks run for one edit of a tracked model.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use portolan::core::{Name, Resource, TypeUrl};
use portolan::translator::MassDeletionGuard;
use portolan::translator::internal::Protection;

/// The guard runs right before the checks, and passes each changed resource to its protection once.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rounds(Arc<Mutex<BTreeMap<(TypeUrl, Name), usize>>>);

impl Rounds {
    /// `guard` with this counter. Without one, the result denies nothing.
    pub(crate) fn counting(&self, guard: Option<MassDeletionGuard>) -> Option<MassDeletionGuard> {
        let guard = guard.unwrap_or_else(|| {
            MassDeletionGuard::default()
                .with_max_percent(100)
                .with_never_empty([])
        });
        Some(guard.with_protection(Arc::new(self.clone())))
    }

    /// The number of checked snapshots since the last call, judged by the published resource that most of them changed.
    pub(crate) fn take(&self) -> usize {
        let counts = std::mem::take(&mut *self.0.lock().expect("no count panics"));
        counts.into_values().max().unwrap_or(0)
    }
}

impl Protection for Rounds {
    fn forbids(&self, _: &dyn Any, published: &Resource, _: Option<&Resource>) -> bool {
        let key = (published.type_url().clone(), published.name().clone());
        let mut counts = self.0.lock().expect("no count panics");
        *counts.entry(key).or_default() += 1;
        false
    }
}
