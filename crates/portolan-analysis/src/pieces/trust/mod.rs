//! Chooses the validation contexts for a configuration that a denial, a rollout or a rollback holds.
//!
//! One change adds a partner's authority to a trust bundle, and a filter that admits one of the partner's clients. The held listener
//! has no filter, so with the new bundle it would admit all of them. With its old bundle, it would still trust an authority that
//! the change has revoked. It therefore receives the authorities that both bundles have.
//!
//! | file | job |
//! |---|---|
//! | this one | finds the held changes behind the users of a bundle |
//! | `harmless.rs` | lists the changes that refuse no client |
//! | `narrowed.rs` | removes from one validation context what another one lacks |
//! | `peers.rs` | does so for their names and pins |

mod harmless;
mod narrowed;
mod peers;

use std::collections::{BTreeMap, BTreeSet};

use portolan_core::internal::field_numbers::secret;
use portolan_core::well_known::{CLUSTER, EXTENSION_CONFIG, LISTENER, RUNTIME, SECRET};
use portolan_core::{Reference, Resource, Snapshot};

use self::narrowed::narrowed;
use super::{DECIDING, NEW, OLD, Piece, Pieces, ReadMode, decides, divided};
use crate::wire;

/// The search starts at the users in the held configuration, and [`Pieces`] finds users only on its new side.
const HELD: usize = NEW;
const NEWEST: usize = OLD;

/// Whether a secret is a trust bundle, and so contains nothing confidential.
#[must_use]
pub fn is_validation_context(secret: &Resource) -> bool {
    matches!(
        wire::get_bytes(&secret.body(), secret::VALIDATION_CONTEXT),
        Ok(Some(_))
    )
}

/// The difference between a held configuration and the newest one, as far as it concerns trust bundles.
#[derive(Debug)]
pub struct HeldTrust<'a> {
    change: Pieces<'a>,
    /// The first harmful change behind each user so far. One listener can use the bundles of all tenants.
    behind_users: BTreeMap<Piece, Option<Piece>>,
}

/// A validation context whose newest version must wait.
#[derive(Debug)]
#[non_exhaustive]
pub struct NarrowedTrust {
    /// The held context, without the peers that the newest one has revoked.
    pub secret: Resource,
    /// A resource whose held change may refuse a peer of the newest context.
    pub cause: Piece,
    /// Whether `secret` still has an authority, and a name or pin if it needs one.
    pub has_authority: bool,
}

impl<'a> HeldTrust<'a> {
    /// `held` has the resources that nodes receive. Its secrets are ignored.
    #[must_use]
    pub fn new(held: &'a Snapshot, newest: &'a Snapshot, mode: ReadMode<'a>) -> Self {
        Self {
            change: Pieces::in_mode(newest, held, mode),
            behind_users: BTreeMap::new(),
        }
    }

    /// The version of a secret for the held configuration, which had the version `held`. `None` if the `newest` one may pass.
    pub fn narrow(&mut self, held: &Resource, newest: &Resource) -> Option<NarrowedTrust> {
        let held_body = held.body();
        let newest_body = newest.body();
        if held_body == newest_body {
            return None;
        }
        let held_context = wire::get_bytes(&held_body, secret::VALIDATION_CONTEXT).ok()??;
        let newest_context = wire::get_bytes(&newest_body, secret::VALIDATION_CONTEXT).ok()??;
        let common = narrowed(held_context, newest_context);
        // Narrowing also sorts the fields and the certificates, so only narrowed contexts can be compared.
        let only_revokes = common == narrowed(newest_context, newest_context);
        if only_revokes {
            return None;
        }
        let cause = self.harmful_change(&Piece::whole(&SECRET, newest.name()))?;
        let mut body = held_body.to_vec();
        if common != narrowed(held_context, held_context) {
            (body, _) = wire::take(&held_body, &[secret::VALIDATION_CONTEXT])?;
            wire::put_bytes(secret::VALIDATION_CONTEXT, &common.message, &mut body);
        }
        Some(NarrowedTrust {
            secret: divided::join(&body, &BTreeMap::new(), newest),
            cause,
            has_authority: common.has_authority,
        })
    }

    /// A resource whose change may refuse a peer after the handshake with this bundle.
    fn harmful_change(&mut self, bundle: &Piece) -> Option<Piece> {
        if let Some(user) = self.omitted_user(bundle) {
            return Some(user);
        }
        let mut stops = self.change.users(bundle);
        stops.extend(self.change.above(bundle).into_iter().map(|(stop, _)| stop));
        let users = BTreeSet::from_iter(stops.iter().map(|stop| stop.piece().resource()));
        if users.is_empty() {
            return self.change_behind_static_listeners();
        }
        for user in users {
            if !self.behind_users.contains_key(&user) {
                let found = self.change_behind(&user);
                self.behind_users.insert(user.clone(), found);
            }
            if let Some(found) = &self.behind_users[&user] {
                return Some(found.clone());
            }
        }
        None
    }

    /// A store omits a resource with an inline secret. Its newest version is the only hint at its references.
    fn omitted_user(&self, bundle: &Piece) -> Option<Piece> {
        let change = &self.change;
        let is_to_bundle = |to: &Reference| Piece::target_of(to) == *bundle;
        for (url, set) in change.sides[HELD].sets() {
            for name in set.pending() {
                let omitted = Piece::whole(url, name);
                if let Some(newest) = change.resource(NEWEST, &omitted)
                    && change.references(newest).iter().any(is_to_bundle)
                {
                    return Some(omitted);
                }
            }
        }
        None
    }

    /// A bundle without a known user can belong to a listener in the bootstrap, like the routes and filters without one.
    fn change_behind_static_listeners(&self) -> Option<Piece> {
        let change = &self.change;
        for url in DECIDING.iter().filter(|url| **url != LISTENER) {
            for resource in change.changed_resources(url) {
                if change.entry(HELD, &resource).is_none() || !self.is_harmful(&resource) {
                    continue;
                }
                let mut above = change.above(&resource).into_iter();
                if !above.any(|(stop, _)| stop.piece().type_url == LISTENER) {
                    return Some(resource);
                }
            }
        }
        None
    }

    fn change_behind(&self, user: &Piece) -> Option<Piece> {
        let change = &self.change;
        if user.type_url == CLUSTER {
            return self.change_of_cluster(user);
        }
        // A filter can take its rules from a runtime key.
        if let Some(layer) = change.changed_resources(&RUNTIME).into_iter().next() {
            return Some(layer);
        }
        // Another listener can take the connections of this one, and refuse them.
        if user.type_url == LISTENER
            && let Some(partner) = change.partners(user).into_iter().next()
        {
            return Some(partner);
        }
        for resource in change.with_backends(user) {
            if decides(&resource.type_url) && self.is_harmful(&resource) {
                return Some(resource);
            }
            if resource.type_url == CLUSTER
                && let Some(found) = self.change_of_cluster(&resource)
            {
                return Some(found);
            }
        }
        None
    }

    /// A move adds one cluster and removes another, so only the edit of a cluster or of its filters counts.
    fn change_of_cluster(&self, cluster: &Piece) -> Option<Piece> {
        let change = &self.change;
        let held = change.entry(HELD, cluster)?;
        change.entry(NEWEST, cluster)?;
        if change.is_changed(cluster) {
            return Some(cluster.clone());
        }
        let references = change.references(held);
        let mut targets = references.iter().map(Piece::target_of);
        targets.find(|target| target.type_url == EXTENSION_CONFIG && change.is_changed(target))
    }

    fn is_harmful(&self, resource: &Piece) -> bool {
        if !self.change.is_changed(resource) {
            return false;
        }
        let versions = [HELD, NEWEST].map(|side| self.change.resource(side, resource));
        let [Some(held), Some(newest)] = versions else {
            return true;
        };
        !harmless::is_harmless(&resource.type_url, &held.body(), &newest.body())
    }
}
