//! Finds the [inputs](crate::transition::inputs) that changed while a client was disconnected.
//!
//! The client can receive the published secrets and layers before it requests its listeners, so the last permitted snapshot does not
//! show their change. The server also keeps no earlier versions of them, and assumes the worst where a claim leaves a doubt:
//!
//! | the server does not know | assumption |
//! |---|---|
//! | the client's version of a changed layer | each key has changed |
//! | the version that a SotW client reports for secrets | each secret has changed |
//! | the versions on another stream | each secret on that stream has changed |
//! | the client's endpoints | a route that stops using `auto_host_rewrite` needs names that they have lost |
//! | the client's version of a changed listener or route | it changes the users of the trust bundles and layers that the client has missed |
//!
//! A trust bundle that is only assumed to have changed counts for a changed socket, and for a changed filter or other extension.

use alloc::vec::Vec;

use portolan_core::well_known::SECRET;
use portolan_core::{ResourceSet, TypeUrl};
use portolan_references::inputs::{ChangedInputs, INPUT_TYPES};

use super::clocks::PreviousClocks;
use crate::StepAsideReason::InputChanged;
use crate::transition::context::Context;
use crate::transition::inputs::InputUsers;
use crate::transition::units::{Obstacle, Unit};

/// The secrets and runtime layers that a reconnecting client has missed. It holds names only, so that no replaced secret stays in
/// memory.
#[derive(Debug, Default)]
pub(in crate::transition) struct ResumedInputs {
    /// The difference between each claim and the publication at the time of its request. `None` if the claimed versions are unknown.
    missed: Vec<(TypeUrl, Option<ChangedInputs>)>,
    /// Whether the previous stream has already checked these inputs. The plans of this stream then see each further change.
    are_checked: bool,
}

impl ResumedInputs {
    pub(in crate::transition) fn has_claims(&self) -> bool {
        !self.missed.is_empty()
    }

    /// Whether this is a type of inputs whose claim was not read yet.
    pub(in crate::transition) fn awaits(&self, url: &TypeUrl) -> bool {
        INPUT_TYPES.contains(url) && self.missed.iter().all(|(other, _)| other != url)
    }

    /// Notes the client's resources of a type, if they are known.
    pub(in crate::transition) fn insert(
        &mut self,
        cx: &Context<'_>,
        url: &TypeUrl,
        claimed: Option<&ResourceSet>,
    ) {
        let missed = claimed.zip(cx.target.set(url)).map(|(claimed, published)| {
            let mut missed = ChangedInputs::default();
            missed.add_change(url, claimed, published);
            missed
        });
        self.missed.reserve_exact(1);
        self.missed.push((url.clone(), missed));
    }

    /// Notes whether units waited on the previous stream under the inputs and referrers that are published now.
    pub(in crate::transition) fn review(
        &mut self,
        cx: &Context<'_>,
        previous_stream: &PreviousClocks,
    ) {
        let matters = |url: &TypeUrl| {
            INPUT_TYPES.contains(url) || cx.is_referrer(&cx.config.types().get(url))
        };
        if previous_stream.waited_under(cx.target, matters) {
            self.are_checked = true;
        }
    }

    /// Notes that the remembered stream may belong to another process.
    pub(in crate::transition) fn distrust_previous_stream(&mut self) {
        self.are_checked = false;
    }

    /// Marks the units of a reconnecting client whose old version may combine with a new input.
    pub(in crate::transition) fn mark(&self, users: &InputUsers<'_, '_>, units: &mut [Unit]) {
        let mut inputs = ChangedInputs::default();
        if !self.are_checked {
            self.add_missed(users.cx, &mut inputs);
            // Unknown versions do not count for the secrets of other streams. No listener could otherwise wait after a restart.
            mark_unknown_versions(users, &inputs, units);
            add_secrets_of_other_streams(users, units, &mut inputs);
        }
        inputs.add_unknown_endpoints();
        users.mark(&inputs, units);
    }

    fn add_missed(&self, cx: &Context<'_>, inputs: &mut ChangedInputs) {
        for (url, missed) in &self.missed {
            if let Some(missed) = missed {
                inputs.add_resources_of(missed);
            } else if let Some(published) = cx.target.set(url) {
                inputs.add_all(url, published);
            }
        }
    }
}

/// Marks the units that replace an unknown version, if that may use one of the `missed` inputs.
///
/// A missed certificate does not count, because it is most likely a renewal. [`InputUsers::mark`] covers the trust bundles whose
/// change is certain.
fn mark_unknown_versions(users: &InputUsers<'_, '_>, missed: &ChangedInputs, units: &mut [Unit]) {
    let with_bundle = users.users_of(missed.doubtful_bundles());
    for unit in units.iter_mut().filter(|unit| unit.obstacle.is_none()) {
        let cause = unit
            .keys()
            .filter(|key| users.is_unknown(key))
            .find_map(|key| with_bundle.get(key).or_else(|| missed.any_layer()));
        unit.obstacle = cause.map(|name| Obstacle::by(InputChanged, name));
    }
}

/// Adds the published secrets that the old versions of the units get on other streams.
fn add_secrets_of_other_streams(
    users: &InputUsers<'_, '_>,
    units: &[Unit],
    inputs: &mut ChangedInputs,
) {
    let cx = users.cx;
    let Some(secrets) = cx.target.set(&SECRET) else {
        return;
    };
    for key @ (url, name) in units.iter().flat_map(|unit| &unit.resources) {
        // The published version is the best guess for an unknown one.
        let published = || cx.target.set(url)?.get(name);
        let Some(user) = users.old_version(key).or_else(published) else {
            continue;
        };
        for reference in cx.facts(user).unusual_references() {
            if reference.is_on_own_stream()
                && *reference.target() == SECRET
                && let Some(secret) = secrets.get(reference.name())
            {
                inputs.add_doubtful_secret(secret);
            }
        }
    }
}
