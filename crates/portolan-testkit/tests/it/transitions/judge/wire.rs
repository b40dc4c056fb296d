//! Follows the subscriptions of an Envoy and the resources that it has received, whether or not they are active.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, LISTENER, SCOPED_ROUTE};
use portolan_core::{Name, TypeUrl};
use portolan_engine::Variant;
use portolan_engine::internal::{Request, Response};

use super::probe::Bodies;

/// The observer of one Envoy process.
#[derive(Debug, Default)]
pub(super) struct Wire {
    /// The newest version of each subscribed resource that Envoy received.
    pub(super) received: Bodies,
    /// The subscribed names of each type that Envoy requested on this stream.
    subscriptions: BTreeMap<TypeUrl, BTreeSet<Name>>,
}

impl Wire {
    pub(super) fn has_requested(&self, url: &TypeUrl) -> bool {
        self.subscriptions.contains_key(url)
    }

    pub(super) fn note_connected(&mut self) {
        self.subscriptions.clear();
    }

    /// The bodies of the response are words.
    pub(super) fn note_response(&mut self, response: &Response) {
        let url = &response.type_url;
        let is_complete = response.variant == Variant::Sotw && is_wildcard(url);
        let is_removed = |name| is_complete || response.removed.contains(&name);
        self.received
            .0
            .retain(|(other, name), _| other != url || !is_removed(name.clone()));
        for resource in response.resources.iter() {
            let words = String::from_utf8(resource.body().to_vec()).expect("words");
            self.received.put(url.clone(), resource.name(), words);
        }
    }

    pub(super) fn note_request(&mut self, request: &Request) {
        let url = match request {
            Request::Sotw(request) => &request.type_url,
            Request::Delta(request) => &request.type_url,
            _ => unreachable!("Envoy has two variants"),
        };
        let url = TypeUrl::from(url.as_str());
        let subscribed = self.subscriptions.entry(url.clone()).or_default();
        if let Request::Sotw(request) = request {
            *subscribed = names(&request.names);
        } else if let Request::Delta(request) = request {
            subscribed.extend(names(&request.subscribe));
            let unsubscribed = names(&request.unsubscribe);
            subscribed.retain(|name| !unsubscribed.contains(name));
        }
        if !is_wildcard(&url) {
            self.received
                .0
                .retain(|(other, name), _| *other != url || subscribed.contains(name));
        }
    }
}

fn is_wildcard(url: &TypeUrl) -> bool {
    [CLUSTER, LISTENER, SCOPED_ROUTE].contains(url)
}

fn names(encoded: &[Bytes]) -> BTreeSet<Name> {
    let texts = encoded
        .iter()
        .map(|name| std::str::from_utf8(name).expect("a name"));
    texts.map(Name::from).collect()
}
