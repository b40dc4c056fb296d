//! Decides which missing resources deny a change under the [default checks](crate::Checks::default).
//!
//! A denial also stops the group's revocations and deletions, so a missing resource denies only the change that makes things worse.
//! A missing cluster may be in the bootstrap, and Envoy fails only the requests for it. So it denies only if it replaces a working one.
//! For any other missing resource, Envoy delays the whole listener or cluster that needs it. For the missing cluster of an inline
//! route, it rejects the whole listener.
//!
//! A *gap* is a reference to a missing resource. It is *known* if the published snapshot has it too.

use std::collections::{BTreeMap, BTreeSet};

use portolan_analysis::internal::validated_clusters;
use portolan_analysis::pieces::Pieces;
use portolan_core::well_known::{CLUSTER, SECRET};
use portolan_core::{Lookup, Name, Snapshot, TypeUrl};

use crate::cycles::{is_member, members};
use crate::finding::FindingKey;
use crate::links::identified_by;
use crate::report::Store;
use crate::{Checks, Finding, Policy};

/// The findings that deny the change from `published` to `next`. Each takes the place of the stored warning for its reference.
pub(crate) fn denials(
    store: &Store,
    published: &Snapshot,
    next: &Snapshot,
    checks: &Checks,
) -> Vec<Finding> {
    let mut denials = Vec::new();
    let mut missing_clusters = BTreeMap::<_, MissingClusters<'_>>::new();
    let mut new_aggregates = BTreeMap::new();
    let mut validated = ValidatedClusters::default();
    for finding in store.missing_resources() {
        let Some(target) = finding.target() else {
            continue;
        };
        if checks.fallback_types.contains(target) || is_omitted(published, finding) {
            continue;
        }
        let name = Name::from(finding.value());
        if *target != CLUSTER {
            if !is_known_gap(published, target, &name, checks) {
                denials.push(denying(finding));
            }
            continue;
        }
        // `is_edited` is about the resource with the reference, and `is_deleted` about the cluster.
        let is_edited = is_changed(finding, published, next);
        let is_deleted = !is_absent(published, &CLUSTER, &name);
        if (is_edited || is_deleted)
            && validated.contains(next, finding, &name)
            && !is_known_gap(published, &CLUSTER, &name, checks)
        {
            // Envoy would NACK the whole resource.
            denials.push(denying(finding));
        } else if is_edited {
            // Only a replacement of a working cluster denies. The comparison of both versions below decides that.
            let is_first_of_new_aggregate = *finding.type_url() == CLUSTER
                && is_absent(published, &CLUSTER, finding.name())
                && first_member(next, finding.name(), checks) == Some(&name);
            if is_first_of_new_aggregate && !is_known_gap(published, &CLUSTER, &name, checks) {
                new_aggregates.insert(finding.name().clone(), finding);
            }
            let of_type = missing_clusters.entry(finding.type_url()).or_default();
            of_type.insert((finding.name().clone(), name), finding);
        }
    }

    let change = Pieces::new(published, next, &*checks.references);
    let was_working = |cluster: &Name| has_worked(cluster, published, checks);
    for (type_url, findings) in missing_clusters {
        let clusters = BTreeSet::from_iter(findings.keys().map(|(_, cluster)| cluster));
        let is_missing = |cluster: &Name| clusters.contains(cluster);
        let replacements = change.replacements(type_url, is_missing, was_working);
        for (at, replacement) in replacements.into_iter().enumerate() {
            let Some(finding) = findings.get(&(replacement.resource, replacement.cluster)) else {
                continue;
            };
            // The stored finding is at the first field with this cluster, which can belong to another host.
            denials.push(Finding {
                key: FindingKey {
                    nth: FindingKey::FIRST_REPLACEMENT + at,
                    ..finding.key.clone()
                },
                path: replacement.path,
                places: None,
                ..denying(finding)
            });
        }
    }
    denials.extend(replacing_members(
        new_aggregates,
        &change,
        published,
        next,
        checks,
    ));
    denials
}

/// `new_aggregates` has the finding of each new aggregate or composite cluster whose first member is newly missing. Returns the
/// denials for those that replace a working backend.
///
/// A failover renames its aggregates with each change of its backends, so no edit of an aggregate shows a replaced backend. Each
/// aggregate therefore stands for its first member. Its other members can be placeholders.
fn replacing_members(
    mut new_aggregates: BTreeMap<Name, &Finding>,
    change: &Pieces<'_>,
    published: &Snapshot,
    next: &Snapshot,
    checks: &Checks,
) -> Vec<Finding> {
    let loses_backend = |cluster: &Name| {
        let backend = first_member(published, cluster, checks).unwrap_or(cluster);
        let mut users = next.referrers(&*checks.references, &CLUSTER, cluster);
        users.next().is_none()
            && has_worked(backend, published, checks)
            && !is_in_new_aggregate(backend, published, next, checks)
    };
    let mut user_types = BTreeSet::new();
    for aggregate in new_aggregates.keys() {
        let users = next.referrers(&*checks.references, &CLUSTER, aggregate);
        user_types.extend(users.map(|user| user.type_url().clone()));
    }
    let mut denials = Vec::new();
    for type_url in user_types {
        let lacks_backend = |cluster: &Name| new_aggregates.contains_key(cluster);
        for replacement in change.replacements(&type_url, lacks_backend, loses_backend) {
            denials.extend(new_aggregates.remove(&replacement.cluster).map(denying));
        }
    }
    denials
}

fn has_worked(cluster: &Name, published: &Snapshot, checks: &Checks) -> bool {
    checks.is_external(&CLUSTER, cluster) || !is_absent(published, &CLUSTER, cluster)
}

/// The member that an aggregate or composite cluster prefers. `None` for another cluster.
fn first_member<'a>(snapshot: &'a Snapshot, cluster: &Name, checks: &Checks) -> Option<&'a Name> {
    let mut members = members(cluster, snapshot, &*checks.references);
    let first = members.find(|member| member.path().contains(".clusters[0]"))?;
    Some(first.name())
}

/// Whether the change adds an aggregate or composite cluster that contains this cluster, directly or through others.
fn is_in_new_aggregate(
    cluster: &Name,
    published: &Snapshot,
    next: &Snapshot,
    checks: &Checks,
) -> bool {
    let mut seen = BTreeSet::new();
    let mut ahead = vec![cluster.clone()];
    while let Some(member) = ahead.pop() {
        for user in next.referrers(&*checks.references, &CLUSTER, &member) {
            if !is_member(user.reference()) || !seen.insert(user.name().clone()) {
                continue;
            }
            if is_absent(published, &CLUSTER, user.name()) {
                return true;
            }
            ahead.push(user.name().clone());
        }
    }
    false
}

/// The findings in the resources of one type, by the names of the resource and of the cluster.
type MissingClusters<'a> = BTreeMap<(Name, Name), &'a Finding>;

/// The clusters without which Envoy rejects each resource. A resource is read once, however many of them are missing.
#[derive(Default)]
struct ValidatedClusters<'a>(BTreeMap<(&'a TypeUrl, &'a Name), BTreeSet<Name>>);

impl<'a> ValidatedClusters<'a> {
    fn contains(&mut self, snapshot: &Snapshot, finding: &'a Finding, cluster: &Name) -> bool {
        let (type_url, name) = (finding.type_url(), finding.name());
        let clusters = self.0.entry((type_url, name)).or_insert_with(|| {
            let resource = snapshot.set(type_url).and_then(|set| set.get(name));
            resource.map(validated_clusters).unwrap_or_default()
        });
        clusters.contains(cluster)
    }
}

fn denying(finding: &Finding) -> Finding {
    Finding {
        policy: Policy::Deny,
        ..finding.clone()
    }
}

/// Whether the published snapshot refers to this resource and lacks it too. A snapshot from a store omits its secrets, so it may
/// have lacked any of them.
fn is_known_gap(published: &Snapshot, type_url: &TypeUrl, name: &Name, checks: &Checks) -> bool {
    let is_unknown =
        *type_url == SECRET && matches!(published.lookup(type_url, name), Lookup::Pending);
    if !is_unknown && !is_absent(published, type_url, name) {
        return false;
    }
    let mut referrers = published.referrers(&*checks.references, type_url, name);
    referrers.next().is_some()
}

/// Whether a store has omitted the resource with this finding, because of an inline secret. Its earlier gaps are then unknown.
fn is_omitted(published: &Snapshot, finding: &Finding) -> bool {
    let set = published.set(finding.type_url());
    set.is_some_and(|set| set.is_pending(finding.name()))
}

fn is_absent(snapshot: &Snapshot, type_url: &TypeUrl, name: &Name) -> bool {
    matches!(snapshot.lookup(type_url, name), Lookup::Absent)
        && identified_by(snapshot, type_url, name).is_empty()
}

/// Whether the resource with this finding is new or differs from the published one.
fn is_changed(finding: &Finding, published: &Snapshot, next: &Snapshot) -> bool {
    let [old, new] = [published, next].map(|snapshot| {
        let set = snapshot.set(finding.type_url())?;
        set.get(finding.name())
    });
    match (old, new) {
        (Some(old), Some(new)) => !old.same_content(new),
        _ => true,
    }
}
