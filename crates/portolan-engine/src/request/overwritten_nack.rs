//! Finds the NACKs that a later one has overwritten.
//!
//! Envoy's legacy SotW mux has one unsent request for each type, with room for one error. While a rate limit delays that request,
//! each rejected response replaces the error:
//!
//! | response | Envoy | its unsent request |
//! |---|---|---|
//! | nonce 1, version `v1`: the invalid `a` | rejects it | nonce 1, still the version `v0`, the error of `a` |
//! | nonce 2, version `v2`: the invalid `b` | rejects it | nonce 2, still `v0`, the error of `b` |
//!
//! A SotW answer settles all older responses, so `a` would count as ACKed. But `v0` proves that Envoy has rejected it.
//!
//! Only the status learns of that. Each re-send would cost one of Envoy's scarce requests, and later changes would wait for it.
//! So the server cannot search a response with several resources for the invalid one, and blames none of them.

use alloc::vec::Vec;

use portolan_core::Name;
use portolan_core::internal::nack_text::NackText;

use crate::client::{ResponseNames, TypeState};
use crate::{ClientFeatures, Nonce, SotwRequest};

const OVERWRITTEN: &str =
    "Envoy rejected this version, but reported only the error of a later response; see its log";

impl TypeState {
    /// Must run while the response that the request answers is in flight.
    pub(super) fn note_overwritten_nacks(
        &mut self,
        request: &SotwRequest,
        features: ClientFeatures,
    ) {
        // A response with all resources repeats the older ones, so its NACK covers them.
        if request.error.is_none() || !features.sends_late_nacks() || self.is_whole() {
            return;
        }
        let Some(nonce) = Nonce::parse(&request.nonce) else {
            return;
        };
        for name in self.rejected_alone_before(nonce, &request.version) {
            let names = ResponseNames::Names([name.clone()].into());
            let causes = &mut self.nacked.causes;
            causes.forget(&names);
            causes.nacked(
                &names,
                &NackText::read(OVERWRITTEN),
                OVERWRITTEN.into(),
                true,
            );
            self.nacked.overwritten.insert(name);
        }
    }

    /// The resources that were alone in a response after the accepted version and before the NACKed one, and not sent since.
    fn rejected_alone_before(&self, nacked: Nonce, accepted: &str) -> Vec<Name> {
        let responses = self.in_flight.back_from(nacked);
        let rejected = responses.take_while(|response| response.id.version.as_str() != accepted);
        let mut found = Vec::new();
        for response in rejected.skip(1) {
            if let [name] = response.names.names()[..]
                && !self.in_flight.has_name_after(response.id.nonce, name)
            {
                found.push(name.clone());
            }
        }
        found
    }
}
