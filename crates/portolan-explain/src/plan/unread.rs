//! The changed bytes that no request of the search has met. Each is a gap, so that an empty plan is never silent about one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use portolan_core::internal::lock;
use portolan_core::well_known::{EXTENSION_CONFIG, ROUTE, SCOPED_ROUTE, VIRTUAL_HOST};
use portolan_core::{Name, Resource, TypeUrl};
use portolan_resources::reflect::{NewerField, newer_fields};

use super::reach::changed_names;
use super::{ImpactSearch, ROUTING};
use crate::Evaluator;

/// The extensions that the evaluator decodes and then compares field by field. It compares all others as bytes.
const DECODED: [&str; 3] = [
    "envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
    "envoy.extensions.filters.network.tcp_proxy.v3.TcpProxy",
    "envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext",
];

/// The newer fields of the last searched version of each resource. Evaluators of similar snapshots share it.
#[derive(Debug, Default)]
pub(crate) struct KnownNewerFields(Mutex<HashMap<(TypeUrl, Name), SearchedResource>>);

type SearchedResource = (Resource, Arc<[NewerField]>);

impl ImpactSearch<'_> {
    pub(super) fn note_use(&mut self, type_url: TypeUrl, name: &str) {
        self.used.insert((type_url, Name::from(name)));
    }

    /// The listener of a changed resource can be in the bootstrap, or use it in a place that the evaluator does not read.
    pub(super) fn note_unused_resources(&mut self) {
        // The parts that the search has left out explain the unused resources, and the plan is incomplete anyway.
        if !self.gaps.is_empty() || self.budget.is_exceeded() {
            return;
        }
        let [old, new] = self.sides.map(|side| &side.snapshot);
        for url in [ROUTE, SCOPED_ROUTE, VIRTUAL_HOST, EXTENSION_CONFIG] {
            for name in changed_names(old, new, &url) {
                let versions = [old, new].map(|side| side.lookup(&url, &name).present());
                if let [Some(before), Some(after)] = versions
                    && before.body() != after.body()
                    && !self.used.contains(&(url.clone(), name.clone()))
                {
                    let kind = short(url.message_name());
                    self.gap(format!(
                        "{kind} {name} has changed, and the search has found no listener that uses it"
                    ));
                }
            }
        }
    }

    /// The generated messages drop the fields of a newer Envoy, so no other comparison sees these.
    pub(super) fn note_newer_fields(&mut self) {
        let [old, new] = self.sides;
        for url in ROUTING {
            for name in changed_names(&old.snapshot, &new.snapshot, &url) {
                let [before, after] = self.sides.map(|side| newer_fields_of(side, &url, &name));
                let removed = before
                    .iter()
                    .filter(|field| after.binary_search(field).is_err());
                let added = after
                    .iter()
                    .filter(|field| before.binary_search(field).is_err());
                if let Some(field) = removed.chain(added).next() {
                    self.gap(format!(
                        "{} {name} has a change in a field of {} that the evaluator does not know",
                        short(url.message_name()),
                        short(field.message),
                    ));
                }
            }
        }
    }
}

fn newer_fields_of(side: &Evaluator, url: &TypeUrl, name: &Name) -> Arc<[NewerField]> {
    let Some(resource) = side.snapshot.lookup(url, name).present() else {
        return Arc::default();
    };
    let key = (url.clone(), name.clone());
    let mut known = lock(&side.newer_fields.0);
    if let Some((searched, fields)) = known.get(&key)
        && searched.same_content(resource)
    {
        return Arc::clone(fields);
    }
    let fields: Arc<[_]> = newer_fields(url.as_str(), &resource.body(), &DECODED).into();
    known.insert(key, (resource.clone(), Arc::clone(&fields)));
    fields
}

pub(super) fn short(full_name: &str) -> &str {
    full_name.rsplit('.').next().unwrap_or_default()
}
