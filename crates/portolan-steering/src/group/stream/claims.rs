//! The resources that a client has from an earlier stream, by its own word.
//!
//! An Envoy reconnects, and its first request for listeners has the version `7f3a`. That is its *claim* for the type. If the archive
//! has a set with this version, the claim becomes that set, and the group knows each listener of the client. Otherwise the client
//! may have any listener. A client that reports no version of a type has no claim for it, and counts as having none of its resources.

use std::collections::BTreeMap;

use bytes::Bytes;
use portolan_core::internal::ReportedVersions;
use portolan_core::{Resource, ResourceSet, TypeUrl};
use portolan_references::pieces::Piece;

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
    /// A view that wraps ours has not passed the versions on.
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
    pub(crate) fn add(&mut self, url: TypeUrl, versions: Option<ReportedVersions<'_>>) {
        let claim = match versions {
            Some(ReportedVersions::OfSet(version)) if version.len() <= MAX_VERSION => {
                Claim::Version(version.to_owned())
            }
            Some(ReportedVersions::OfResources(versions)) => Claim::Resources(versions.to_vec()),
            _ => Claim::Unknown,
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
            let sets = archive.sets(url);
            if let Some(set) = sets.into_iter().find(|set| claim.is_all_of(set)) {
                // All streams share the set, so a wildcard stream needs no memory for each resource.
                *claim = Claim::Set(set);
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

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&TypeUrl, &Claim)> {
        self.by_type.iter()
    }

    /// The client's version of a resource. `sets` are those of its type that the client may have got.
    pub(crate) fn resource(&self, url: &TypeUrl, name: &str, sets: &[ResourceSet]) -> AtClient {
        match self.by_type.get(url) {
            None => AtClient::Missing,
            Some(Claim::Set(set)) => AtClient::in_set(set, name),
            Some(claim @ Claim::Version(_)) => match sets.iter().find(|set| claim.is_all_of(set)) {
                Some(set) => AtClient::in_set(set, name),
                None => AtClient::Unknown,
            },
            Some(Claim::Resources(versions)) => {
                let claimed = versions.iter().find(|(other, _)| other == name.as_bytes());
                let Some((_, version)) = claimed else {
                    return AtClient::Missing;
                };
                let mut known = sets.iter().filter_map(|set| set.get(name));
                match known.find(|resource| has_version(resource, version)) {
                    Some(resource) => AtClient::Known(resource.clone()),
                    None => AtClient::Unknown,
                }
            }
            Some(Claim::Unknown) => AtClient::Unknown,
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
    pub(crate) fn in_set(set: &ResourceSet, name: &str) -> Self {
        match set.get(name) {
            Some(resource) => Self::Known(resource.clone()),
            None => Self::Missing,
        }
    }

    /// Whether the client may have a piece of the resource, in any version.
    pub(crate) fn may_include(&self, piece: &Piece) -> bool {
        match self {
            Self::Missing => false,
            Self::Known(resource) => {
                piece.member.is_none() || Piece::members(resource).contains(piece)
            }
            Self::Unknown => true,
        }
    }
}

fn has_version(resource: &Resource, version: &[u8]) -> bool {
    resource.version().as_str().as_bytes() == version
}
