//! The resources that a client has from an earlier stream, by its own word.
//!
//! An Envoy reconnects, and its first request for listeners has the version `7f3a`. That is its *claim* for the type. If the archive
//! has a set with this version, the claim becomes that set, and the group knows each listener of the client. Otherwise the client
//! may have any listener. A client that reports no version of a type has no claim for it, and counts as having none of its resources.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use portolan_analysis::pieces::Piece;
use portolan_core::{ReportedVersions, Resource, ResourceSet, TypeUrl};

use crate::archive::Archive;

/// The bytes of a SotW version. A longer one counts as unknown.
const MAX_VERSION: usize = 512;

/// The claims of one stream, for the types of a configuration.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    by_type: BTreeMap<TypeUrl, Claim>,
    /// The types whose claims were not compared with the archive yet. A request can arrive before the first model.
    new: Vec<TypeUrl>,
}

#[derive(Debug)]
pub(crate) enum Claim {
    /// The client has this set.
    Set(ResourceSet),
    /// SotW: a label, or the version of a set that the archive lacks.
    Version(String),
    /// Delta: the names and versions, which are not those of a whole set.
    Resources(Vec<(Bytes, Bytes)>),
    /// SotW: a version that is too long to keep.
    Unknown,
}

/// The version of one resource at a client.
#[derive(Debug)]
pub(crate) enum AtClient {
    Missing,
    Known(Resource),
    Unknown,
}

impl Claims {
    pub(crate) fn add(&mut self, url: TypeUrl, versions: ReportedVersions<'_>) {
        let claim = match versions {
            ReportedVersions::OfSet(version) if version.len() <= MAX_VERSION => {
                Claim::Version(version.to_owned())
            }
            ReportedVersions::OfSet(_) => Claim::Unknown,
            ReportedVersions::OfResources(versions) => Claim::Resources(versions.to_vec()),
        };
        self.by_type.insert(url.clone(), claim);
        self.new.push(url);
    }

    /// Replaces the new claims by the sets that they describe. Returns whether there were new ones.
    pub(crate) fn identify(&mut self, archive: &Archive) -> bool {
        let new = std::mem::take(&mut self.new);
        for url in &new {
            let Some(claim) = self.by_type.get_mut(url) else {
                continue;
            };
            if let Some(set) = archive.sets(url).find(|set| claim.is_all_of(set)) {
                // All streams share the set, so a wildcard stream needs no memory for each resource.
                *claim = Claim::Set(set.clone());
            } else if let Claim::Resources(versions) = claim {
                // The slices would keep the whole request in memory.
                for (name, version) in versions {
                    *name = Bytes::copy_from_slice(name);
                    *version = Bytes::copy_from_slice(version);
                }
            }
        }
        !new.is_empty()
    }

    pub(crate) fn are_identified(&self) -> bool {
        self.new.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TypeUrl, &Claim)> {
        self.by_type.iter()
    }

    /// Whether the client may have one of these pieces of a type. `sets` are those of the type that the client may have got. An unknown
    /// version gives `true`, because `false` lets the quarantine delete the pieces on this client.
    pub(crate) fn may_include(
        &self,
        url: &TypeUrl,
        pieces: &[Piece],
        sets: &[ResourceSet],
    ) -> bool {
        let is_in = |set: &ResourceSet| may_have_any(pieces, |name| AtClient::in_set(set, name));
        match self.by_type.get(url) {
            None => false,
            Some(Claim::Set(set)) => is_in(set),
            Some(claim @ Claim::Version(_)) => sets
                .iter()
                .find(|set| claim.is_all_of(set))
                .is_none_or(is_in),
            Some(Claim::Resources(versions)) => {
                let mut by_name = HashMap::new();
                for (name, version) in versions {
                    by_name.entry(&name[..]).or_insert(version);
                }
                may_have_any(pieces, |name| match by_name.get(name.as_bytes()) {
                    Some(version) => AtClient::with_version(sets, name, version),
                    None => AtClient::Missing,
                })
            }
            Some(Claim::Unknown) => true,
        }
    }
}

impl Claim {
    /// Whether the client has exactly this set.
    pub(crate) fn is_all_of(&self, set: &ResourceSet) -> bool {
        // The names that a store left out are pending, and the client may have resources for them.
        if set.has_pending() {
            return false;
        }
        match self {
            Self::Set(own) => own.same_content(set),
            Self::Version(version) => version == set.version().as_str(),
            Self::Resources(versions) => versions.len() == set.len() && self.is_subset_of(set),
            Self::Unknown => false,
        }
    }

    /// Whether a delta client has some resources of this set, and no others.
    pub(crate) fn is_subset_of(&self, set: &ResourceSet) -> bool {
        let Self::Resources(versions) = self else {
            return false;
        };
        versions.iter().all(|(name, version)| {
            let resource = str::from_utf8(name).ok().and_then(|name| set.get(name));
            resource.is_some_and(|resource| has_version(resource, version))
        })
    }
}

impl AtClient {
    fn in_set(set: &ResourceSet, name: &str) -> Self {
        match set.get(name) {
            Some(resource) => Self::Known(resource.clone()),
            None => Self::Missing,
        }
    }

    fn with_version(sets: &[ResourceSet], name: &str, version: &[u8]) -> Self {
        let mut known = sets.iter().filter_map(|set| set.get(name));
        match known.find(|resource| has_version(resource, version)) {
            Some(resource) => Self::Known(resource.clone()),
            None => Self::Unknown,
        }
    }

    /// Whether the client may have one of these pieces of the resource.
    fn may_include(&self, pieces: &[Piece]) -> bool {
        let resource = match self {
            Self::Missing => return false,
            Self::Unknown => return true,
            Self::Known(resource) => resource,
        };
        if pieces.iter().any(|piece| piece.member.is_none()) {
            return true;
        }
        let members: HashSet<_> = Piece::members(resource).into_iter().collect();
        pieces.iter().any(|piece| members.contains(piece))
    }
}

/// Whether a client may have any version of one of these pieces, which have one type. Adjacent pieces of a resource share one
/// reading of its members.
pub(crate) fn may_have_any(pieces: &[Piece], at_client: impl Fn(&str) -> AtClient) -> bool {
    let mut by_resource = pieces.chunk_by(|one, other| one.name == other.name);
    by_resource.any(|pieces| at_client(&pieces[0].name).may_include(pieces))
}

fn has_version(resource: &Resource, version: &[u8]) -> bool {
    resource.version().as_str().as_bytes() == version
}

#[cfg(test)]
mod tests {
    use portolan_core::well_known::ROUTE;

    use super::*;
    use crate::configuration::set_of;
    use crate::growth::{allocations, assert_linear, gateway};

    #[test]
    fn many_left_out_hosts_share_one_reading_of_the_claimed_routes() {
        assert_linear(|size| {
            let sets = [set_of(&gateway(size, "blue", 1), &ROUTE)];
            let routes = sets[0].get("routes").unwrap();
            let versions = [(
                Bytes::from("routes"),
                Bytes::from(routes.version().to_string()),
            )];
            let mut claims = Claims::default();
            claims.add(ROUTE, ReportedVersions::OfResources(&versions));
            let host = |number| Piece::of(routes).with_member(format!("host-{number}"));
            let mut left_out: Vec<_> = (size..2 * size).map(host).collect();
            assert!(!claims.may_include(&ROUTE, &left_out, &sets));
            left_out.push(host(0));
            allocations(|| assert!(claims.may_include(&ROUTE, &left_out, &sets)))
        });
    }
}
