//! Finds the invalid resource, and its invalid filter chain or virtual host, by validating parts of the snapshot.
//!
//! Each step bisects, and starts at the changes, because each run of Envoy takes hundreds of milliseconds:
//!
//! 1. the first secret, cluster or listener that Envoy rejects with all that is inlined into it,
//! 2. the first such filter chain of a listener,
//! 3. the inlined resource without which Envoy accepts it, such as a secret or a route configuration,
//! 4. the first invalid virtual host of a route configuration.
//!
//! The search ends at one culprit. A tracked translator holds that one, and calls the gate again.

mod bisection;
mod members;
#[cfg(test)]
mod tests;

use portolan_core::Snapshot;
use portolan_core::well_known::{LISTENER, ROUTE, VIRTUAL_HOST};

use self::bisection::first_invalid;
use self::members::Members;
use crate::envoy_gate::fold::{Fold, FoldedResource, Key};
use crate::envoy_gate::process::Run;
use crate::envoy_gate::proxies::Proxies;
use crate::envoy_gate::{EnvoyGateError, Rejection};

/// How many resources that were inlined into the invalid part are left out in turn.
const MAX_PIECES: usize = 16;

/// The search in a snapshot that Envoy has rejected.
pub(super) struct Search<'a> {
    pub(super) snapshot: &'a Snapshot,
    /// The published snapshot, or an empty one.
    pub(super) previous: &'a Snapshot,
    pub(super) proxies: &'a Proxies,
    pub(super) run: &'a dyn Fn(&[FoldedResource]) -> Result<Run, EnvoyGateError>,
}

/// The cause of a rejection.
pub(super) struct Culprit {
    pub(super) resource: Key,
    /// The path of a filter chain or virtual host in that resource.
    pub(super) member: Option<String>,
    /// Whether it differs from the published snapshot. Otherwise holding it cannot help, and the gate denies the whole snapshot.
    pub(super) is_changed: bool,
}

/// The first invalid part, which the later steps reduce.
struct InvalidPart<'a> {
    search: &'a Search<'a>,
    /// The valid parts before it. A part can be invalid only in combination with others.
    before: &'a [FoldedResource],
    owner: &'a Key,
    /// The snapshot without the filter chains behind the first invalid one.
    snapshot: Snapshot,
    /// Envoy's error for the part in that snapshot.
    message: String,
}

impl Search<'_> {
    /// `message` is Envoy's error for all `parts`. If a run fails, the result is as precise as the steps before it.
    pub(super) fn blame(
        &self,
        parts: &[FoldedResource],
        message: String,
    ) -> (Rejection, Option<Culprit>) {
        let has_change = |part: &FoldedResource| {
            self.is_changed(part.owner()) || part.pieces().iter().any(|key| self.is_changed(key))
        };
        let changed = Vec::from_iter(parts.iter().map(has_change));
        let mut message = message;
        let first = first_invalid(&changed, &mut message, |count| (self.run)(&parts[..count]));
        let Ok(Some(at)) = first else {
            return (
                Rejection {
                    message,
                    invalid: None,
                },
                None,
            );
        };
        let mut part = InvalidPart {
            search: self,
            before: &parts[..at],
            owner: parts[at].owner(),
            snapshot: self.snapshot.clone(),
            message,
        };
        let culprit = part.culprit().ok();
        let invalid = culprit
            .as_ref()
            .map_or(part.owner, |culprit| &culprit.resource);
        let rejection = Rejection {
            message: part.message,
            invalid: Some(invalid.clone()),
        };
        (rejection, culprit)
    }

    fn is_changed(&self, (url, name): &Key) -> bool {
        let [old, new] =
            [self.previous, self.snapshot].map(|side| side.lookup(url, name).present());
        !old.zip(new).is_some_and(|(old, new)| old.same_content(new))
    }

    fn whole(&self, resource: &Key) -> Culprit {
        Culprit {
            resource: resource.clone(),
            member: None,
            is_changed: self.is_changed(resource),
        }
    }
}

impl InvalidPart<'_> {
    fn culprit(&mut self) -> Result<Culprit, EnvoyGateError> {
        let owner = self.owner;
        if owner.0 == ROUTE {
            return self.invalid_host(owner);
        }
        let mut culprit = self.search.whole(owner);
        // Only the resources of the invalid filter chain are suspects.
        let mut alone = self.snapshot.clone();
        if owner.0 == LISTENER {
            let chains = Members::of(owner, &self.snapshot, self.search.previous);
            let at = self.first_invalid_member(&chains)?;
            culprit = chains.culprit(at);
            alone = chains.only(at.map_or(0..0, |at| at..at + 1));
            self.snapshot = chains.only(0..at.map_or(0, |at| at + 1));
        }
        let inlined = self.fold(&alone).part_of(owner)?;
        match self.invalid_piece(inlined.pieces(), culprit.is_changed)? {
            Some(piece) if piece.0 == ROUTE => self.invalid_host(&piece),
            Some(piece) => Ok(self.search.whole(&piece)),
            None => Ok(culprit),
        }
    }

    /// The inlined resource without which Envoy accepts the part. An unchanged resource is not blamed for a change of its user.
    fn invalid_piece(
        &self,
        inlined: &[Key],
        is_user_changed: bool,
    ) -> Result<Option<Key>, EnvoyGateError> {
        // A discovered virtual host counts as a part of its route configuration.
        let (hosts, others): (Vec<_>, Vec<_>) =
            inlined.iter().partition(|key| key.0 == VIRTUAL_HOST);
        let has_changed_host = hosts.iter().any(|host| self.search.is_changed(host));
        let is_changed =
            |key: &&Key| self.search.is_changed(key) || (key.0 == ROUTE && has_changed_host);
        let (mut suspects, unchanged): (Vec<_>, Vec<_>) = others.into_iter().partition(is_changed);
        if !is_user_changed {
            suspects.extend(unchanged);
        }
        let mut first_of_several = None;
        for suspect in suspects.into_iter().take(MAX_PIECES) {
            let without = self.fold(&self.snapshot).without(suspect);
            match self.run(&without)? {
                Run::Accepted => return Ok(Some(suspect.clone())),
                // Another error means that this resource has caused the first one, and that a further one is invalid too.
                Run::Rejected(other) if other != self.message && !is_user_changed => {
                    first_of_several.get_or_insert(suspect);
                }
                Run::Rejected(_) => {}
            }
        }
        Ok(first_of_several.cloned())
    }

    fn invalid_host(&mut self, routes: &Key) -> Result<Culprit, EnvoyGateError> {
        let hosts = Members::of(routes, &self.snapshot, self.search.previous);
        let at = self.first_invalid_member(&hosts)?;
        Ok(hosts.culprit(at))
    }

    /// `None` if Envoy rejects the resource even without its members.
    fn first_invalid_member(&mut self, members: &Members) -> Result<Option<usize>, EnvoyGateError> {
        let mut message = self.message.clone();
        let run = |count| {
            if count == 0 && !members.can_be_empty() {
                return Ok(Run::Accepted);
            }
            self.run(&self.fold(&members.only(0..count)))
        };
        let at = first_invalid(&members.changed(), &mut message, run)?;
        self.message = message;
        Ok(at)
    }

    fn fold<'s>(&'s self, snapshot: &'s Snapshot) -> Fold<'s> {
        Fold::new(snapshot, self.search.proxies)
    }

    fn run(&self, fold: &Fold<'_>) -> Result<Run, EnvoyGateError> {
        let mut parts = self.before.to_vec();
        parts.push(fold.part_of(self.owner)?);
        (self.search.run)(&parts)
    }
}
