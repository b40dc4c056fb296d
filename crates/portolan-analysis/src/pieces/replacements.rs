//! Finds the fields in which a missing cluster replaces a working one, as after a typo.
//!
//! A piece has such a field in two cases. A route with the same match, or a TCP proxy, sent its requests to a working cluster, and now
//! sends at least some to a missing one. Or the piece names a missing cluster more often than before, and a working cluster less often,
//! which also covers an edited match and the clusters of filters. A new route to a missing cluster replaces nothing.
//! Neither does a route with `cluster_not_found_response_code`, because that is how a gateway withdraws a backend on purpose.
//!
//! A host or chain is often named after its cluster, so one typo changes both names. An added piece is therefore compared with the
//! removed pieces whose requests it takes over.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use portolan_core::well_known::{CLUSTER, LISTENER, VIRTUAL_HOST};
use portolan_core::{Name, TypeUrl};

use super::{MatchKey, NEW, OLD, Piece, PieceChange, Pieces};
use crate::references::cluster_fields::ClusterField;
use crate::references::{schema, walk};

/// A field of the new snapshot that names a missing cluster instead of a working one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Replacement {
    /// The name of the resource with the field.
    pub resource: Name,
    /// The path to the field, as in a reference.
    pub path: String,
    /// The missing cluster.
    pub cluster: Name,
}

/// The fields that name each cluster.
type Fields = BTreeMap<Name, Vec<ClusterField>>;

impl Pieces<'_> {
    /// The replacements in the resources of one type, at most one for each piece and missing cluster. `is_missing` judges a cluster
    /// in the new snapshot, and `has_worked` in the old one.
    pub fn replacements(
        &self,
        url: &TypeUrl,
        is_missing: impl Fn(&Name) -> bool,
        has_worked: impl Fn(&Name) -> bool,
    ) -> Vec<Replacement> {
        let changed = self.changed(url);
        let removed_by_match_key = LazyCell::new(|| self.removed_by_match_key(&changed));
        let mut replacements = Vec::new();
        for (piece, change) in &changed {
            let mut new = self.cluster_fields(NEW, [piece]);
            let withdrawn_requests = remove_withdrawals(&mut new, &is_missing);
            if !new.keys().any(&is_missing) {
                continue;
            }
            let old = match change {
                PieceChange::Added => {
                    self.cluster_fields(OLD, self.predecessors(piece, &removed_by_match_key))
                }
                _ => self.cluster_fields(OLD, [piece]),
            };
            let count = |fields: &Fields, cluster: &Name| fields.get(cluster).map_or(0, Vec::len);
            // A withdrawn route explains the loss of its own cluster, so it must not make another route look like a typo.
            let count_not_withdrawn = |fields: &Fields, cluster: &Name| {
                let is_withdrawn = |field: &ClusterField| {
                    let requests = field.requests.as_ref();
                    requests.is_some_and(|requests| withdrawn_requests.contains(requests))
                };
                let fields = fields.get(cluster).into_iter().flatten();
                fields.filter(|field| !is_withdrawn(field)).count()
            };
            let mut loses_working_cluster = false;
            let mut served_requests = BTreeSet::new();
            for (cluster, fields) in old.iter().filter(|(cluster, _)| has_worked(cluster)) {
                loses_working_cluster |=
                    count_not_withdrawn(&new, cluster) < count_not_withdrawn(&old, cluster);
                served_requests.extend(requests_of(fields));
            }
            for (cluster, fields) in new.iter().filter(|(cluster, _)| is_missing(cluster)) {
                let former_requests = old.get(cluster).map(|fields| requests_of(fields));
                let former_requests = former_requests.unwrap_or_default();
                let takes_requests = |field: &&ClusterField| {
                    field.requests.as_deref().is_some_and(|requests| {
                        served_requests.contains(requests) && !former_requests.contains(requests)
                    })
                };
                let takes_place = loses_working_cluster && fields.len() > count(&old, cluster);
                let first = fields.first().filter(|_| takes_place);
                if let Some(field) = fields.iter().find(takes_requests).or(first) {
                    replacements.push(Replacement {
                        resource: piece.name.clone(),
                        path: self.path_in_resource(piece, &field.path),
                        cluster: cluster.clone(),
                    });
                }
            }
        }
        replacements
    }

    fn removed_by_match_key<'p>(
        &self,
        changed: &'p [(Piece, PieceChange)],
    ) -> BTreeMap<MatchKey, Vec<&'p Piece>> {
        let mut removed = BTreeMap::<_, Vec<_>>::new();
        for (piece, change) in changed {
            if *change == PieceChange::Removed && has_claims(piece) {
                for match_key in self.match_keys_of(OLD, piece) {
                    removed.entry(match_key).or_default().push(piece);
                }
            }
        }
        removed
    }

    /// The removed hosts or chains whose requests an added one takes over.
    fn predecessors<'p>(
        &self,
        added: &Piece,
        removed_by_match_key: &BTreeMap<MatchKey, Vec<&'p Piece>>,
    ) -> BTreeSet<&'p Piece> {
        let mut predecessors = BTreeSet::new();
        if !has_claims(added) {
            return predecessors;
        }
        let mut resources = vec![added.resource()];
        if added.type_url == LISTENER {
            resources.extend(self.partners(&added.resource()));
        }
        for match_key in self.match_keys_of(NEW, added) {
            // Unrelated services each have a `*` in a resource of their own.
            let names_a_site = match_key.name != b"*";
            for removed in removed_by_match_key.get(&match_key).into_iter().flatten() {
                if names_a_site || resources.contains(&removed.resource()) {
                    predecessors.insert(*removed);
                }
            }
        }
        predecessors
    }

    /// The fields with a cluster that requests need. A whole resource counts without its members, and the path of a member is that
    /// in a resource without other members.
    fn cluster_fields<'p>(
        &self,
        side: usize,
        pieces: impl IntoIterator<Item = &'p Piece>,
    ) -> Fields {
        let mut fields = Fields::new();
        for piece in pieces {
            let versions = self.divided(piece);
            let bodies = match &piece.member {
                Some(name) => {
                    let members = versions[side].members.get(name).into_iter().flatten();
                    Vec::from_iter(members.map(|member| member.alone()))
                }
                None => Vec::from_iter(versions[side].rest.clone()),
            };
            for body in bodies {
                for field in self.fields_in(&piece.type_url, &body) {
                    fields.entry(field.cluster.clone()).or_default().push(field);
                }
            }
        }
        fields
    }

    fn fields_in(&self, url: &TypeUrl, body: &Bytes) -> Vec<ClusterField> {
        if let Some(message) = schema::of_type(url) {
            return walk::cluster_fields(url, message, body).unwrap_or_default();
        }
        // Only the user's reader knows this type, and it lists each cluster once.
        let mut clusters = Vec::new();
        for reference in self.references.facts(url, body).references() {
            if *reference.target() == CLUSTER && reference.is_needed() {
                clusters.push(ClusterField {
                    cluster: reference.name().clone(),
                    path: reference.path().to_owned(),
                    requests: None,
                    is_validated: false,
                    expects_absence: false,
                });
            }
        }
        clusters
    }

    /// Gives the path of a member the position that the member has in the new resource.
    fn path_in_resource(&self, piece: &Piece, path: &str) -> String {
        let versions = self.divided(piece);
        let member = piece.member.as_ref();
        match member.and_then(|name| versions[NEW].position_of(name)) {
            Some(position) => path.replacen("[0]", &format!("[{position}]"), 1),
            None => path.to_owned(),
        }
    }
}

/// Removes the fields that name a missing cluster on purpose, and returns their requests.
fn remove_withdrawals(
    fields: &mut Fields,
    is_missing: impl Fn(&Name) -> bool,
) -> BTreeSet<Vec<u8>> {
    let mut requests = BTreeSet::new();
    fields.retain(|cluster, fields| {
        if is_missing(cluster) {
            let withdrawals = fields.extract_if(.., |field| field.expects_absence);
            requests.extend(withdrawals.filter_map(|field| field.requests));
        }
        !fields.is_empty()
    });
    requests
}

fn requests_of(fields: &[ClusterField]) -> BTreeSet<&[u8]> {
    let requests = fields.iter().filter_map(|field| field.requests.as_deref());
    requests.collect()
}

fn has_claims(piece: &Piece) -> bool {
    piece.member.is_some() || piece.type_url == VIRTUAL_HOST
}
