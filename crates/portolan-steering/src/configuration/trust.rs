//! Keeps new authorities from a configuration that lacks the restrictions of the model.
//!
//! `v1` trusts the authority `staff`. `v2` adds `partner`, and a filter that admits one of its clients. During the rollout or the
//! rollback of `v2`, nodes with `v1` receive the model's certificates, but their trust bundle still has only `staff`.
//!
//! Stores omit secrets, so each configuration has a copy of its validation contexts. Nodes never receive that copy itself.

use portolan_analysis::pieces::{HeldTrust, Piece, ReadMode, is_validation_context};
use portolan_core::well_known::SECRET;
use portolan_core::{Name, Resource, ResourceSet, Snapshot, TypeUrl};

use super::{Config, ConfigId, digest, set_of};
use crate::settings::Settings;

/// The type of the copies. A store omits the type of secrets, and an `xdstp` name must fit the name of the message.
pub(crate) const STORED_CONTEXT: TypeUrl =
    TypeUrl::from_static("portolan.trust/envoy.extensions.transport_sockets.tls.v3.Secret");

/// The number of secrets that a description names.
const MAX_NAMES: usize = 3;

/// A validation context whose newest version nodes do not receive.
#[derive(Clone, Debug)]
pub(crate) struct WaitingTrust {
    secret: Name,
    cause: Piece,
    has_authority: bool,
}

/// The validation contexts of a new model. The cost depends on the secrets that differ from those of the `previous` one.
pub(crate) fn contexts_of(model: &Config, previous: Option<&Config>) -> ResourceSet {
    let secrets = set_of(&model.snapshot, &SECRET);
    let mut known = ResourceSet::empty();
    let mut known_secrets = ResourceSet::empty();
    if let Some(previous) = previous
        && let Some(contexts) = &previous.trust
    {
        known = contexts.clone();
        known_secrets = set_of(&previous.snapshot, &SECRET);
    }
    let mut edit = known.edit();
    for secret in secrets.diff_from(&known_secrets).upserts() {
        if is_validation_context(secret) {
            let copy = Resource::builder(STORED_CONTEXT, secret.name(), secret.body()).build();
            edit.upsert(copy.expect("the name is that of a secret"));
        }
    }
    // A configuration remembers a secret that is missing for a while, as after a restart. Nodes keep it too.
    if previous.is_some_and(|previous| previous.id != model.id) {
        for context in known.iter().filter(|known| !secrets.contains(known.name())) {
            edit.remove(context.name());
        }
    }
    let contexts = edit.finish();
    // The store writes a set again if it has another id.
    if contexts.same_content(&known) {
        return known;
    }
    contexts
}

/// Identifies the validation contexts of a configuration in a record. `None` if it has none.
pub(crate) fn fingerprint(id: ConfigId, contexts: &ResourceSet) -> Option<(ConfigId, u64)> {
    if contexts.is_empty() {
        return None;
    }
    let mut all = Vec::from_iter(contexts.iter());
    all.sort_unstable_by_key(|context| context.name());
    let versions = all
        .into_iter()
        .flat_map(|context| [context.name().as_str(), context.version().as_str()]);
    Some((id, digest(versions)))
}

/// Narrows the validation contexts in `composed`, which combines the configuration `held` with the secrets of `model`.
///
/// `contexts` are those of `held`. Without them, as in a store of an earlier release, all secrets pass.
pub(crate) fn narrow(
    composed: Snapshot,
    held: &Snapshot,
    contexts: Option<&ResourceSet>,
    model: &Snapshot,
    settings: &Settings,
) -> (Snapshot, Vec<WaitingTrust>) {
    let mut waiting = Vec::new();
    let (Some(contexts), Some(newest)) = (contexts, composed.set(&SECRET)) else {
        return (composed, waiting);
    };
    let served = with_configuration(model, held, settings);
    let mut trust = HeldTrust::new(&served, model, ReadMode::Stored(&*settings.references));
    let mut secrets = newest.edit();
    for context in contexts.iter() {
        if let Some(secret) = newest.get(context.name())
            && let Some(narrowed) = trust.narrow(context, secret)
        {
            secrets.upsert(narrowed.secret);
            waiting.push(WaitingTrust {
                secret: secret.name().clone(),
                cause: narrowed.cause,
                has_authority: narrowed.has_authority,
            });
        }
    }
    if waiting.is_empty() {
        return (composed, waiting);
    }
    (composed.with_sets([(SECRET, secrets.finish())]), waiting)
}

/// The `contexts` of the configuration `held`, with those of `model` that have passed to its nodes.
///
/// A rotation can complete during the rollback of a move. A later restriction must not return the nodes to the retired authority.
pub(crate) fn with_passed(
    held: &Snapshot,
    contexts: &ResourceSet,
    model: &Config,
    settings: &Settings,
) -> Option<ResourceSet> {
    let diff = model.trust.as_ref()?.diff_from(contexts);
    if diff.upserts().is_empty() {
        return None;
    }
    let served = with_configuration(&model.snapshot, held, settings);
    let mode = ReadMode::Stored(&*settings.references);
    let mut trust = HeldTrust::new(&served, &model.snapshot, mode);
    let mut edit = contexts.edit();
    let mut has_passed = false;
    for newest in diff.upserts() {
        if let Some(own) = contexts.get(newest.name())
            && trust.narrow(own, newest).is_none()
        {
            edit.upsert(newest.clone());
            has_passed = true;
        }
    }
    has_passed.then(|| edit.finish())
}

/// A text for operators. `None` if no context waits.
pub(crate) fn describe_waiting(waiting: &[WaitingTrust]) -> Option<String> {
    let cause = &waiting.first()?.cause;
    let first = waiting.iter().take(MAX_NAMES);
    let mut names = Vec::from_iter(first.map(|one| format!("{:?}", one.secret))).join(", ");
    if waiting.len() > MAX_NAMES {
        names = format!("{names} and {} more", waiting.len() - MAX_NAMES);
    }
    let mut text = format!(
        "the new authorities of {names} wait, because the held change of {cause} may restrict their peers"
    );
    if let Some(empty) = waiting.iter().find(|one| !one.has_authority) {
        text = format!("{text}; {:?} trusts no authority meanwhile", empty.secret);
    }
    Some(text)
}

/// The reason to refuse a rollback after which a validation context would admit no peer.
pub(crate) fn describe_lockout(waiting: &[WaitingTrust]) -> Option<String> {
    let WaitingTrust { secret, cause, .. } = waiting.iter().find(|one| !one.has_authority)?;
    Some(format!(
        "the model has replaced all authorities of the secret {secret:?}, or all its names or pins, and the change of {cause} may restrict the peers of the new ones; revert the source instead"
    ))
}

/// The runtime layers and the endpoints follow the model, so only the configuration differs from it.
fn with_configuration(model: &Snapshot, held: &Snapshot, settings: &Settings) -> Snapshot {
    let types = settings.types.iter();
    model.with_sets(types.filter_map(|url| Some((url.clone(), held.set(url)?.clone()))))
}
