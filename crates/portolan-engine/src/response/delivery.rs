//! Records the resources that a client has after the turn of a type.

use core::time::Duration;

use portolan_core::{ResourceSet, Selection};

use super::{Payload, version};
use crate::client::{InitialReply, TypeState};

impl TypeState {
    /// A client that reconnects with the version of the set has all its resources. Their TTLs must be sent in any case.
    pub(super) fn trust_resumed_version(&mut self, set: &ResourceSet, timed: bool) {
        self.is_resumed |= self.replies.resumes_versions();
        if let Some(InitialReply::ResumeVersion(version)) = self.replies.initial()
            && !(timed && set.is_timed())
            && version::proves_all(version, set)
        {
            self.delivered.replace(set);
            self.replies.skip_initial();
            self.is_resumed = true;
        }
    }

    /// Notes the resources that the client has after a response. Suspects and the later parts of a split response count already.
    /// If the response `is_complete`, the client has `set`. Otherwise changes are paced, and only the sent names are noted.
    pub(super) fn note_delivered(
        &mut self,
        set: &ResourceSet,
        payload: Option<&Payload>,
        is_complete: bool,
        timed: bool,
        now: Duration,
    ) {
        if is_complete {
            if timed {
                let nothing = Selection::none();
                let sent = payload.map_or(&nothing, |payload| &payload.resources);
                self.update_ttls(set, sent, now);
            }
            if self.is_full_state() {
                self.delivered.replace(set);
            } else {
                let removed = payload.map_or(&[][..], |payload| &payload.removed);
                let mut kept_claims = self.undecided_claims(set);
                kept_claims.retain(|name| removed.binary_search(name).is_err());
                self.delivered.update(set, &kept_claims);
                if self.has_lookups {
                    for name in removed.iter().filter(|name| set.is_pending(name)) {
                        self.delivered.remove(name);
                    }
                }
            }
        } else if let Some(payload) = payload {
            // An error that is also reported as removed counts as the error.
            for name in &payload.removed {
                self.delivered.remove(name);
            }
            for resource in payload.resources.iter() {
                self.delivered.insert(resource);
            }
        }
    }
}
