use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use bytes::Bytes;
use portolan_core::internal::protobuf::{self, Value};
use portolan_core::well_known::{LISTENER, ROUTE};
use portolan_core::{Resource, ResourceBuilder, ResourceSet, Snapshot, TypeUrl};
use prost::Message;
use prost::encoding;
use serde::{Deserialize, Serialize};

use crate::config::{describe, digest, set_of};

/// The field `virtual_hosts` of a `RouteConfiguration`.
const VIRTUAL_HOSTS: u32 = 2;

/// A resource, or a virtual host of a route configuration, which usually holds the routes of many services.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Part {
    pub(crate) type_url: String,
    pub(crate) name: String,
    pub(crate) host: Option<String>,
}

impl Part {
    pub(super) fn new(resource: &Resource, host: Option<&String>) -> Self {
        Self {
            type_url: resource.type_url().to_string(),
            name: resource.name().to_string(),
            host: host.cloned(),
        }
    }

    pub(super) fn whole(url: &TypeUrl, name: &str) -> Self {
        Self {
            type_url: url.to_string(),
            name: name.to_owned(),
            host: None,
        }
    }

    /// Whether the parts are equal, or one contains the other.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let is_same_resource = self.type_url == other.type_url && self.name == other.name;
        is_same_resource && (self.host.is_none() || other.host.is_none() || self.host == other.host)
    }

    /// The parts that are new or changed in `new`, sorted. If the other fields of a route configuration changed, its virtual hosts
    /// are no parts of their own, because these fields can have the rules that protect them.
    pub(crate) fn changed(new: &ResourceSet, old: &ResourceSet) -> Vec<Self> {
        let mut parts = Vec::new();
        for resource in new.diff_from(old).upserts() {
            let (new, old) = (
                Split::of(Some(resource)),
                Split::of(old.get(resource.name())),
            );
            let is_divisible = old.rest.is_none() || new.rest == old.rest;
            let hosts = new
                .hosts
                .iter()
                .filter(|(name, host)| is_divisible && old.hosts.get(*name) != Some(host));
            parts.extend((new.rest != old.rest).then(|| Self::new(resource, None)));
            parts.extend(hosts.map(|(name, _)| Self::new(resource, Some(name))));
        }
        parts
    }

    pub(crate) fn url(&self) -> TypeUrl {
        self.type_url.as_str().into()
    }

    /// A hash of the part's content, or `None` if the snapshot does not have the part. It includes the names of other parts with
    /// the same domain or address, because a change of those can make this part valid.
    pub(crate) fn version(&self, snapshot: &Snapshot) -> Option<u64> {
        let mut split = Split::of(Some(self.resource(snapshot)?));
        let content = match &self.host {
            Some(host) => split.hosts.remove(host)?,
            None => vec![split.rest?],
        };
        let mut claims = self.claims(snapshot);
        let own = claims.remove(self).unwrap_or_default();
        let rivals = claims
            .into_iter()
            .filter(|(_, claims)| !claims.is_disjoint(&own));
        let rivals = rivals.map(|(rival, _)| Bytes::from(rival.host.unwrap_or(rival.name)));
        Some(digest(content.into_iter().chain(rivals)))
    }

    pub(crate) fn resource<'a>(&self, snapshot: &'a Snapshot) -> Option<&'a Resource> {
        snapshot.lookup(&self.url(), &self.name).present()
    }

    /// For a virtual host, the domains of all virtual hosts beside it. For a listener, the addresses of all listeners.
    fn claims(&self, snapshot: &Snapshot) -> BTreeMap<Self, BTreeSet<Bytes>> {
        let claims = |body: Bytes| Claimant::decode(body).unwrap_or_default().claims;
        if self.host.is_some() {
            let hosts = Split::of(self.resource(snapshot)).hosts.into_iter();
            let part = |host| Self {
                host: Some(host),
                ..self.clone()
            };
            hosts
                .map(|(host, bodies)| (part(host), bodies.into_iter().flat_map(claims).collect()))
                .collect()
        } else if self.url() == LISTENER {
            let entry = |listener| {
                (
                    Self::new(listener, None),
                    claims(listener.body()).into_iter().collect(),
                )
            };
            let listeners = set_of(snapshot, &LISTENER);
            listeners.iter().map(entry).collect()
        } else {
            BTreeMap::new()
        }
    }

    /// Whether an error message has the name of the part as a word.
    pub(crate) fn is_named_in(&self, error: &str) -> bool {
        let name = match &self.host {
            Some(host) => host,
            // An error names the route configuration even if a virtual host is invalid.
            None if self.type_url == ROUTE.as_str() => return false,
            None => &self.name,
        };
        let continues = |c: char| c.is_alphanumeric() || "-_".contains(c);
        error.match_indices(name.as_str()).any(|(at, _)| {
            !error[..at].ends_with(continues) && !error[at + name.len()..].starts_with(continues)
        })
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(host) = &self.host {
            write!(f, "virtual host {host:?} of ")?;
        }
        f.write_str(&describe(&self.type_url, &self.name))
    }
}

/// A `VirtualHost` with its domains, or a `Listener` with its address.
#[derive(Message)]
pub(super) struct Claimant {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(super) claims: Vec<Bytes>,
}

/// The encoded parts of a resource. Decoding the whole message would lose the fields of newer releases of Envoy.
#[derive(Debug, Default)]
pub(super) struct Split {
    /// The fields other than virtual hosts; `None` if the resource does not exist.
    pub(super) rest: Option<Bytes>,
    /// Envoy does not require unique names.
    pub(super) hosts: BTreeMap<String, Vec<Bytes>>,
}

impl Split {
    pub(super) fn of(resource: Option<&Resource>) -> Self {
        let routes = resource.filter(|resource| *resource.type_url() == ROUTE);
        let split = routes.and_then(|routes| Self::routes(&routes.body()));
        split.unwrap_or_else(|| Self {
            rest: resource.map(Resource::body),
            hosts: BTreeMap::new(),
        })
    }

    fn routes(body: &Bytes) -> Option<Self> {
        let (mut rest, mut hosts) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
        for field in protobuf::fields(body).encoded() {
            match field.ok()? {
                (VIRTUAL_HOSTS, Value::Bytes(host), _) => {
                    let host = body.slice_ref(host);
                    let name = Claimant::decode(host.clone()).ok()?.name;
                    hosts.entry(name).or_default().push(host);
                }
                (_, _, encoded) => rest.extend_from_slice(encoded),
            }
        }
        Some(Self {
            rest: Some(rest.into()),
            hosts,
        })
    }

    /// Builds a resource with the name and the attributes of `like`.
    pub(super) fn join(self, like: &Resource) -> Option<Resource> {
        let mut body = self.rest?.to_vec();
        for host in self.hosts.values().flatten() {
            encoding::bytes::encode(VIRTUAL_HOSTS, host, &mut body);
        }
        let builder =
            Resource::builder(like.type_url(), like.name(), body).on_demand(like.on_demand());
        let builder = like.aliases().iter().fold(builder, ResourceBuilder::alias);
        let builder = like.ttl().into_iter().fold(builder, ResourceBuilder::ttl);
        Some(
            builder
                .build()
                .expect("the name and the attributes are those of a resource"),
        )
    }
}
