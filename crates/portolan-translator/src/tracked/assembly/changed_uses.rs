//! Narrows the comparison of two runs of a function to the calls in which they differ.

use std::collections::HashSet;
use std::sync::Arc;

use portolan_core::internal::FastHasher;

use crate::tracked::graph::InstanceId;
use crate::tracked::graph::run::Use;

/// The parts that two runs may use in different ways.
pub(super) enum ChangedUses {
    Any,
    Only(HashSet<InstanceId, FastHasher>),
}

impl ChangedUses {
    /// Leaves out the equal uses at both ends.
    pub(super) fn between(old: &[Use], new: &[Use]) -> Self {
        let total = old.len() + new.len();
        let is_alike = |(old, new): &(&Use, &Use)| is_alike(old, new);
        let start = old.iter().zip(new).take_while(is_alike).count();
        let [old, new] = [old, new].map(|uses| &uses[start..]);
        let from_end = old.iter().rev().zip(new.iter().rev());
        let end = from_end.take_while(is_alike).count();
        let [old, new] = [old, new].map(|uses| &uses[..uses.len() - end]);
        // A larger set would cost more than it saves.
        if 4 * (old.len() + new.len()) > total {
            return Self::Any;
        }
        Self::Only(old.iter().chain(new).map(|used| used.part.id()).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(self, Self::Only(parts) if parts.is_empty())
    }

    pub(super) fn contains(&self, part: InstanceId) -> bool {
        match self {
            Self::Any => true,
            Self::Only(parts) => parts.contains(&part),
        }
    }
}

/// Whether both calls need the same part in the same way. Its value can differ.
fn is_alike(old: &Use, new: &Use) -> bool {
    if !Arc::ptr_eq(&old.part, &new.part) {
        return false;
    }
    match (&old.seen, &new.seen) {
        // The comparison of pointers avoids a cache miss for each unchanged value.
        (Some(a), Some(b)) => Arc::ptr_eq(a, b) || old.includes() == new.includes(),
        (None, None) => true,
        _ => false,
    }
}
