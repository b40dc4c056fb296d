use std::cell::RefCell;
use std::collections::HashSet;

use portolan_core::internal::{Composed, Identity, SegmentCheck};
use portolan_core::{Resource, TypeUrl};
use portolan_files::Printer;
use serde::{Deserialize, Serialize};

/// The number of resources in [`HARMLESS`] at which it starts again.
const MAX_REMEMBERED: usize = 1 << 16;

thread_local! {
    /// The resources in which this thread has found no secret. One thread writes all groups, and they share most resources.
    static HARMLESS: RefCell<HashSet<(TypeUrl, Identity)>> = RefCell::default();
}

/// The secrets that a store gets, from the fewest to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum Secrets {
    Omit,
    /// The resources of a configuration that contain a secret, but no SDS resources. This is no setting of users.
    Inline,
    Store,
}

impl Secrets {
    /// The secrets of a configuration that only remains for a later rollback. That takes its SDS resources from the model.
    pub(crate) fn of_unused_config(self) -> Self {
        self.min(Self::Inline)
    }
}

/// Whether a resource has a secret that the fleet page hides. A wrong `false` stores the secret. A wrong `true` can omit the resource from
/// the store.
pub(crate) fn has_inline_secret(resource: &Resource) -> bool {
    let type_url = resource.type_url().as_str();
    let search = |body: &[u8]| Printer::new().has_secret(type_url, body);
    if let Some(routes) = Composed::of(resource)
        && !routes.any(SegmentCheck::HiddenSecret, search)
    {
        return false;
    }
    unless_harmless(resource, || search(&resource.body()))
}

fn unless_harmless(resource: &Resource, has_secret: impl FnOnce() -> bool) -> bool {
    let key = (resource.type_url().clone(), resource.identity());
    if HARMLESS.with_borrow(|harmless| harmless.contains(&key)) {
        return false;
    }
    if has_secret() {
        return true;
    }
    HARMLESS.with_borrow_mut(|harmless| {
        if harmless.len() == MAX_REMEMBERED {
            harmless.clear();
        }
        harmless.insert(key);
    });
    false
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::{CLUSTER, LISTENER, ROUTE};
    use portolan_resources::build;
    use prost::Message as _;

    use super::*;

    #[test]
    fn only_a_resource_with_equal_type_and_content_is_not_searched_again() {
        let resource = |url, body: &'static [u8]| {
            let resource = Resource::builder(url, "a", body).version("own");
            resource.build().unwrap()
        };
        assert!(!unless_harmless(&resource(CLUSTER, b"1"), || false));
        assert!(!unless_harmless(&resource(CLUSTER, b"1"), || true));
        for _ in 0..2 {
            assert!(unless_harmless(&resource(CLUSTER, b"2"), || true));
            assert!(unless_harmless(&resource(LISTENER, b"1"), || true));
        }
    }

    /// The hosts stay in use, so later rounds find those of earlier ones searched.
    #[test]
    fn a_search_by_hosts_agrees_with_a_search_of_the_whole_route_configuration() {
        let key = "-----BEGIN PRIVATE KEY-----hunter2";
        let mut random = fastrand::Rng::with_seed(0);
        let mut resources = Vec::new();
        let mut with_secret = 0;
        for _ in 0..200 {
            let first = random.usize(..20);
            let hosts = (first..first + 30).map(|number| {
                let name = format!("service-{number}.namespace.example.org");
                let path = if number == 45 { key } else { "/" };
                build::virtual_host(&name, [&name], [build::prefix_route(path, &name)])
            });
            let mut routes = build::route_configuration("r", hosts);
            if random.u8(..8) == 0 {
                routes.internal_only_headers.push(key.to_owned());
            }
            let mut body = routes.encode_to_vec();
            if random.u8(..4) == 0 {
                let at = random.usize(..body.len());
                body[at] = random.u8(..);
            }
            let expected = Printer::new().has_secret(ROUTE.as_str(), &body);
            let resource = Resource::builder(ROUTE, "r", body).build().unwrap();
            assert!(Composed::of(&resource).is_some());
            assert_eq!(has_inline_secret(&resource), expected);
            with_secret += usize::from(expected);
            resources.push(resource);
        }
        assert!((20..180).contains(&with_secret), "{with_secret}");
    }
}
