use alloc::sync::Arc;

use portolan_core::Selection;

use crate::Variant;
use crate::client::Client;

impl Client {
    /// Re-sends the endpoints of clusters that were sent just now, changed or not (C-260).
    pub(super) fn resend_endpoints(&mut self, at: usize, fresh: &Selection) {
        let config = Arc::clone(&self.stream.config);
        let child = self.types[at].resource_type.resent_child().cloned();
        let Some(child) = child.filter(|_| config.resends()) else {
            return;
        };
        let names = fresh
            .iter()
            .flat_map(|resource| resource.facts(config.references()).references_to(&child));
        let Some(place) = self.position(&child) else {
            if self.stream.variant == Variant::Delta {
                self.early_replies.extend(&child, names);
            }
            return;
        };
        names.for_each(|name| self.types[place].resend(name));
        // The turn may have passed the child already.
        self.needs_turn |= place < at && !self.types[place].replies.is_empty();
    }
}
