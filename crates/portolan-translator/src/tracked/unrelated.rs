//! Recognizes the edits that leave the holds as they are.
//!
//! Finding the holds costs the size of the group and of its listeners, and a further round of the checks. In a busy fleet some piece
//! is always held, so the frequent edits must avoid that: those of endpoints, and those of routes that no hold involves. Each doubt
//! counts as related.

use portolan_core::well_known::ROUTE;
use portolan_core::{References, Resource, Snapshot};
use portolan_references::pieces::{Piece, Pieces};

use super::assembly::Assembly;
use super::graph::InstanceId;
use super::holds::{Holds, has};
use super::members::{Member, Share};
use super::run::Types;
use super::{Key, key_of};

impl Assembly {
    /// Whether a part that came, left or has another value is in no held piece, and has not failed. Its resources do not count here.
    pub(super) fn is_unrelated_value(&self, part: InstanceId, old: Option<&Share>) -> bool {
        let new = self.members.get(part);
        let is_free = |id: InstanceId, share: &Share| {
            let is_held = (self.holds.as_ref()).is_none_or(|holds| holds.parts.contains_key(&id));
            !is_held
                && share
                    .contribution()
                    .is_some_and(|run| run.stands_in_for.is_none())
        };
        let users = new.into_iter().flat_map(Member::users);
        let mut members = new
            .into_iter()
            .chain(users.filter_map(|id| self.members.get(id)));
        let names = [old.map(|it| &it.run), new.map(|it| &it.run)];
        let [before, after] = names.map(|run| run.map_or(&[][..], |run| &run.names));
        before == after
            && old.is_none_or(|old| is_free(part, old))
            && members.all(|member| is_free(member.id(), &member.share()))
    }

    /// Whether these resources of a part only replace endpoints and routes that no hold involves.
    /// [`has_unrelated_routes`](Self::has_unrelated_routes) must confirm that for the routes.
    pub(super) fn is_unrelated_change(&self, removed: &[&Resource], added: &[&Resource]) -> bool {
        let is_unrelated = |(old, new): (&&Resource, &&Resource)| {
            let (key, holds) = (key_of(new), self.holds.as_ref());
            key_of(old) == key
                && match key.0 == ROUTE {
                    true => holds.is_some_and(|holds| !holds.involve(&key)),
                    // New endpoints under the same names change no reference.
                    false => {
                        Types::ENDPOINTS.contains(&key.0)
                            && holds.is_some_and(|holds| !holds.concern(&key))
                    }
                }
        };
        removed.len() == added.len() && removed.iter().zip(added).all(is_unrelated)
    }

    /// Whether these route configurations lead only to resources that exist, and that no hold involves.
    pub(super) fn has_unrelated_routes(
        &self,
        routes: &[Piece],
        previous: Option<&Snapshot>,
        references: &dyn References,
    ) -> bool {
        let (Some(holds), Some(previous)) = (&self.holds, previous) else {
            return routes.is_empty();
        };
        let built = &self.contents.snapshot;
        let change = Pieces::new(previous, built, references);
        let used = |it| {
            change
                .with_backends(it)
                .into_iter()
                .chain(change.new_needs(it))
        };
        let mut used = routes.iter().flat_map(used);
        used.all(|it| has(built, &it) && !holds.involve(&it.key()))
    }
}

impl Holds {
    /// Whether a change of this resource or of its references could end or extend a hold.
    fn involve(&self, key: &Key) -> bool {
        self.concern(key) || (self.involved.as_ref()).is_none_or(|keys| keys.contains(key))
    }
}
