use std::collections::BTreeSet;

use portolan_core::{MissingName, Name, Resource, ResourceTypes, SotwMode, TypeUrl};
use portolan_engine::internal::Response;
use portolan_engine::{Nonce, Variant};

/// Invariants of all responses on a stream, whatever the scenario.
#[derive(Debug, Default)]
pub(super) struct Invariants {
    newest: Option<Nonce>,
    requested: BTreeSet<TypeUrl>,
}

impl Invariants {
    pub(super) fn requested(&mut self, type_url: TypeUrl) {
        self.requested.insert(type_url);
    }

    /// Checks a response. The error names the invariant that it violates.
    pub(super) fn check(
        &mut self,
        variant: Variant,
        types: &ResourceTypes,
        response: &Response,
    ) -> Result<(), &'static str> {
        let url = &response.type_url;
        let sotw = variant == Variant::Sotw;
        let newest = self.newest.replace(response.nonce);
        if newest.is_some_and(|newest| response.nonce <= newest) {
            return Err("nonces increase (C-090, C-187)");
        }
        if response.variant != variant {
            return Err("all responses of a stream have its variant");
        }
        if !self.requested.contains(url) {
            return Err("only requested types are sent (C-012)");
        }
        if response.version.as_str().is_empty() {
            return Err("every response has a version (C-092)");
        }
        if response.resources.iter().any(|r| r.type_url() != url) {
            return Err("a response has only resources of its type");
        }
        if sotw && !(response.removed.is_empty() && response.missing.is_empty()) {
            return Err("SotW has neither removals nor resources without a body");
        }
        let partial = types.get(url).sotw_mode() == SotwMode::Partial;
        let heartbeats = &response.heartbeats;
        if !heartbeats.is_empty() && (sotw && !partial || !response.timed) {
            return Err(
                "heartbeats are sent only for resources with a TTL, and not for full-state types (C-295)",
            );
        }
        let bodyless = types.get(url).missing_name() == MissingName::EmptyResource;
        if !heartbeats.is_empty() && bodyless {
            return Err("virtual hosts have no heartbeats, because one without a body is missing");
        }
        if response.resources.iter().any(|r| r.failure().is_some()) {
            return Err("resource errors are not sent as resources");
        }
        let mut errors = response.errors.iter();
        if errors.any(|error| error.type_url() != url || error.failure().is_none()) {
            return Err("`errors` has only errors of the response's type");
        }
        let errors = &response.errors;
        let nothing = response.resources.is_empty() && heartbeats.is_empty() && errors.is_empty();
        if sotw && partial && nothing {
            return Err("responses of partial types are not empty");
        }
        let resources = response.resources.iter().map(|r| r.name());
        let mut named = BTreeSet::new();
        // A resource with the error NOT_FOUND is also reported removed (C-366).
        let is_not_removed =
            |error: &&Resource| response.removed.binary_search(error.name()).is_err();
        let errors = errors.iter().filter(is_not_removed).map(Resource::name);
        let mut names = resources
            .chain(errors)
            .chain(heartbeats.iter().map(|heartbeat| &heartbeat.name))
            .chain(&response.missing)
            .chain(&response.removed);
        if !names.all(|name: &Name| named.insert(name)) {
            return Err("each name occurs once in a response (C-359, C-374, C-375)");
        }
        Ok(())
    }
}
