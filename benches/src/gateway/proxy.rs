//! A delta client that follows references as Envoy does.

use std::collections::{BTreeMap, HashMap, VecDeque};

use bytes::Bytes;
use portolan_core::internal::FastHasher;
use portolan_core::well_known::{CLUSTER, LISTENER, VIRTUAL_HOST};
use portolan_core::{Name, References, Resource, Snapshot, TypeUrl};
use portolan_engine::ErrorDetail;
use portolan_engine::internal::{DeltaRequest, Response};

type NamesByType = BTreeMap<TypeUrl, Vec<Bytes>>;

#[derive(Debug, Default)]
pub(super) struct Proxy {
    /// The requests that the server has not read yet.
    pub(super) requests: VecDeque<DeltaRequest>,
    /// The proxy NACKs the next response of this type.
    pub(super) nacks_next: Option<TypeUrl>,
    resources: HashMap<(TypeUrl, Name), Resource, FastHasher>,
    /// The number of references to each subscribed name.
    users: HashMap<(TypeUrl, Name), usize, FastHasher>,
}

impl Proxy {
    pub(super) fn subscribe_to_all(&mut self, url: &TypeUrl) {
        self.request(url).subscribe = vec!["*".into()];
    }

    /// Whether the proxy has exactly the resources of a snapshot.
    pub(super) fn has(&self, snapshot: &Snapshot) -> bool {
        let is_published = |own: &Resource| {
            let published = snapshot.lookup(own.type_url(), own.name()).present();
            published.is_some_and(|published| published.same_content(own))
        };
        self.resources.len() == snapshot.len() && self.resources.values().all(is_published)
    }

    pub(super) fn receive(&mut self, response: &Response, reader: &dyn References) {
        let url = &response.type_url;
        if self.nacks_next.take_if(|nacked| nacked == url).is_some() {
            let nack = self.request(url);
            nack.nonce = response.nonce.to_string();
            nack.error = Some(ErrorDetail::new(13, "an invalid setting"));
            return;
        }
        let mut added = NamesByType::new();
        let mut replaced = Vec::new();
        for resource in response.resources.iter() {
            self.add_user(resource, reader, &mut added);
            let key = (url.clone(), resource.name().clone());
            replaced.extend(self.resources.insert(key, resource.clone()));
        }
        for name in &response.removed {
            replaced.extend(self.resources.remove(&(url.clone(), name.clone())));
        }
        let mut unused = NamesByType::new();
        for resource in &replaced {
            self.remove_user(resource, reader, &mut unused);
        }

        for (child, names) in added {
            self.request(&child).subscribe = names;
        }
        self.request(url).nonce = response.nonce.to_string();
        for (child, names) in unused {
            // Envoy sends a request for each name of a drained filter chain.
            let per_request = if *url == LISTENER { 1 } else { names.len() };
            for names in names.chunks(per_request) {
                self.request(&child).unsubscribe = names.to_vec();
            }
        }
    }

    fn add_user(&mut self, user: &Resource, reader: &dyn References, added: &mut NamesByType) {
        for (url, name) in children(user, reader) {
            let users = self.users.entry((url.clone(), name.clone())).or_default();
            *users += 1;
            if *users == 1 {
                added.entry(url).or_default().push(name.to_string().into());
            }
        }
    }

    fn remove_user(&mut self, user: &Resource, reader: &dyn References, unused: &mut NamesByType) {
        for key in children(user, reader) {
            let users = self.users.get_mut(&key).expect("the user was added");
            *users -= 1;
            if *users == 0 {
                self.users.remove(&key);
                self.resources.remove(&key);
                let (url, name) = key;
                unused.entry(url).or_default().push(name.to_string().into());
            }
        }
    }

    /// Queues an empty request.
    fn request(&mut self, url: &TypeUrl) -> &mut DeltaRequest {
        let mut request = DeltaRequest::default();
        request.type_url = url.to_string();
        self.requests.push_back(request);
        self.requests.back_mut().expect("a request was queued")
    }
}

/// The resources that the proxy requests by name because of this one.
fn children(resource: &Resource, reader: &dyn References) -> Vec<(TypeUrl, Name)> {
    let mut children = Vec::new();
    for reference in resource.facts(reader).references() {
        if *reference.target() != CLUSTER && *reference.target() != VIRTUAL_HOST {
            children.push((reference.target().clone(), reference.name().clone()));
        }
    }
    children
}
