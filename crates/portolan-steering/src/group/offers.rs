//! Chooses the snapshot of each stream.
//!
//! | state of the replica | a new node gets | a node that has resources gets |
//! |---|---|---|
//! | the model is from the disk | the stored variant, unless its translation is due | nothing; after a rollback, its configuration |
//! | only endpoints and secrets have passed the gates | its variant | endpoints, secrets and runtime layers |
//! | the decisions are being read | nothing | nothing |
//! | the decisions cannot be read | the model | endpoints, secrets and runtime layers |
//! | it lacks a configuration or a secret | as much as possible; in a rollout, its target | the same |
//! | the model has not passed a rollout | its variant | the configuration that it [arrived with](super::arrivals), until a rollout reaches it |
//! | otherwise | its variant | its variant |

use std::task::Waker;
use std::time::Duration;

use portolan_core::Snapshot;

use super::kept::Kept;
use super::state::{Group, Origin, notice};
use super::variants::{LeftOut, Variant, has_secret, needs_secret};
use crate::compose::{removed_secrets, with_types};
use crate::config::ConfigId;

/// Nodes have had the time to get an older rollback, and may have newer endpoints than the disk.
const RECENT_ROLLBACK: Duration = Duration::from_secs(60);

enum Offer {
    Whole(Variant),
    /// The client may have newer resources of the types that it has not requested yet, so it only gets the requested ones.
    Provisional(Snapshot),
    /// The client keeps its resources of some types.
    Partial(Snapshot),
}

impl Offer {
    fn snapshot(&self) -> &Snapshot {
        match self {
            Self::Whole(variant) => &variant.snapshot,
            Self::Provisional(snapshot) | Self::Partial(snapshot) => snapshot,
        }
    }
}

impl Group {
    /// The snapshot for the cache, and the id of its configuration.
    pub(crate) fn snapshot(&mut self) -> Option<(Snapshot, ConfigId)> {
        let variant = self.variant_of(self.served()?, "");
        let lack = variant
            .as_ref()
            .and_then(|variant| Some(variant.lack.as_ref()?.to_string()));
        notice(&mut self.notices.lack, lack, self.settings.clock.time());
        let (snapshot, content) = match variant {
            Some(variant) => (variant.snapshot, variant.content),
            None => (self.variants.passing(&self.archive)?, ConfigId::UNKNOWN),
        };
        let model = &self.archive.model()?.snapshot;
        Some((snapshot.with_urgency_of(model), content))
    }

    /// Notes the next snapshot of the cache. Returns whether the next publication must wake all streams.
    pub(crate) fn note_cached(
        &mut self,
        snapshot: Option<&Snapshot>,
        content: Option<ConfigId>,
    ) -> bool {
        let (model, served) = (self.newest_model().map(|model| model.id), self.served());
        let is_plain = !self.settings.counts_nodes()
            && self.decisions().is_idle()
            && self.is_live()
            && model == served;
        let configs = (!is_plain).then_some([model, served, content]);
        self.waking.note(configs, snapshot)
    }

    /// Notes whether a stream has just loaded the snapshot of the cache.
    pub(crate) fn note_loaded(&mut self, id: u64, is_cached: bool) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.cache_epoch = is_cached.then_some(self.waking.epoch());
        }
    }

    /// The snapshot for a stream.
    pub(crate) fn load(&mut self, id: u64) -> Option<Snapshot> {
        let offer = self.offer(id)?;
        let stream = self.streams.get_mut(&id)?;
        let snapshot = offer.snapshot().clone();
        stream.offered = Some(snapshot.id());
        if let Offer::Whole(variant) = offer {
            if let Some(loaded) = &stream.loaded
                && loaded.origin != variant.origin
            {
                let denied = &self.archive.ledger.decisions().denied;
                stream.has_rolled_back_parts |= denied.contains(&loaded.origin);
            }
            stream.load(variant, self.settings.clock.elapsed());
            return Some(snapshot);
        }
        stream.loaded = None;
        stream.answer = None;
        Some(match offer {
            Offer::Provisional(_) => with_types(&snapshot, stream.types.keys()),
            _ => snapshot,
        })
    }

    /// The streams that need another snapshot than they loaded. The cache only wakes streams after its own changes.
    pub(crate) fn outdated(&mut self) -> Vec<Waker> {
        let mut wakers = Vec::new();
        for id in self.open_streams() {
            let (offer, stream) = (self.offer(id), &self.streams[&id]);
            let is_outdated = offer.is_some_and(|offer| {
                let snapshot = offer.snapshot();
                (Some(snapshot.id()) != stream.offered
                    && !self.waking.is_left_to_cache(stream.cache_epoch, snapshot))
                    || matches!(offer, Offer::Whole(_)) != stream.loaded.is_some()
            });
            wakers.extend(is_outdated.then(|| stream.waker.clone()));
        }
        wakers
    }

    /// The reason why a rollback to this configuration would break nodes. A secret that has left them is not sent again, because it
    /// may be revoked.
    pub(crate) fn missing_secret(&mut self, to: ConfigId) -> Option<String> {
        let served = self.variant_of(self.served()?, "");
        let (config, model) = (self.archive.filled(to)?, &self.archive.model()?.snapshot);
        let mut removed = removed_secrets(&config, model, &self.settings).into_iter();
        match removed.find(|(_, name)| {
            served
                .as_ref()
                .is_none_or(|served| !has_secret(&served.snapshot, name))
        }) {
            Some((resource, name)) => Some(needs_secret(&resource, &name)),
            None => Some(self.variant_of(to, "")?.lack?.to_string()),
        }
    }

    /// The variant that the decisions assign to a stream, if the stream gets all of it.
    pub(super) fn assigned(&mut self, id: u64) -> Option<Variant> {
        match self.assigned_offer(id)? {
            Offer::Whole(variant) => Some(variant),
            Offer::Provisional(_) | Offer::Partial(_) => None,
        }
    }

    fn offer(&mut self, id: u64) -> Option<Offer> {
        let offer = self.assigned_offer(id)?;
        let (Offer::Whole(assigned), Some(probing)) =
            (&offer, &mut self.streams.get_mut(&id)?.probing)
        else {
            return Some(offer);
        };
        Some(
            probing
                .variant(assigned, &self.archive, &self.settings)
                .map_or(offer, Offer::Whole),
        )
    }

    fn assigned_offer(&mut self, id: u64) -> Option<Offer> {
        if let Some(variant) = self
            .search_target(id)
            .and_then(|it| self.variant_for(id, it))
        {
            return Some(Offer::Whole(variant));
        }
        let stream = self.streams.get(&id)?;
        let is_resumed = stream.is_resumed;
        if !self.is_live() {
            if self.origin == Origin::DiskUntilTranslated
                && stream.offered.is_none()
                && !self.is_commanded
            {
                return None;
            }
            if is_resumed && !self.is_commanded && !self.is_newly_rolled_back() {
                return None;
            }
            let (variant, model) = (self.chosen(id)?, &self.archive.model()?.snapshot);
            return Some(match is_resumed {
                true => Offer::Partial(variant.without_model_source(model, &self.settings)),
                false => Offer::Provisional(variant.snapshot),
            });
        }
        let is_bound = self.is_commanded || self.decisions().rollback().is_some();
        let chosen = if self.has_stored_config && is_resumed && !is_bound {
            // The node may have a newer configuration from another replica.
            None
        } else if self.knows_decisions() {
            self.chosen(id).map(Offer::Whole)
        } else {
            // The model may be rolled back, so it waits for the first attempt to read the decisions.
            self.store_error.as_ref()?;
            self.chosen(id)
                .filter(|_| !is_resumed)
                .map(|variant| Offer::Provisional(variant.snapshot))
        };
        chosen.or_else(|| self.variants.passing(&self.archive).map(Offer::Partial))
    }

    /// `None` if the node must keep its configuration.
    fn chosen(&mut self, id: u64) -> Option<Variant> {
        let Kept::Config(config) = self.planned_config(id)? else {
            return None;
        };
        if self.streams.get(&id)?.has_resources {
            self.chosen_for_running_node(id, config)
        } else {
            self.chosen_for_new_node(id, config)
        }
    }

    fn chosen_for_running_node(&mut self, id: u64, config: ConfigId) -> Option<Variant> {
        if let Some(variant) = self.variant_for(id, config) {
            return Some(variant);
        }
        // A canary whose target this replica lacks, and an additional canary, stay with their configuration.
        let loaded = self.streams.get(&id)?.loaded.as_ref()?.origin;
        let decisions = self.decisions();
        if decisions.rollout().is_none() || decisions.denied.contains(&loaded) {
            return None;
        }
        self.variant_for(id, loaded)
    }

    fn chosen_for_new_node(&mut self, id: u64, config: ConfigId) -> Option<Variant> {
        let served = self.served()?;
        let variant = self
            .variant_for_stream(id, config)
            .or_else(|| self.variant_for_stream(id, served));
        let is_complete = variant
            .as_ref()
            .is_some_and(|variant| variant.lack.is_none());
        // A node that has waited since a rollback also waits for its step, because the next model can have the same mistake.
        let has_waited = served == ConfigId::UNKNOWN && !self.decisions().denied.is_empty();
        if is_complete || has_waited {
            return variant;
        }
        // A new node is better off as an additional canary than without a listener.
        let Some(target) = self.decisions().rollout().map(|rollout| rollout.to) else {
            return variant;
        };
        self.variant_for_stream(id, target).or(variant)
    }

    fn variant_for(&mut self, id: u64, config: ConfigId) -> Option<Variant> {
        self.variant_for_stream(id, config)?.for_running_node()
    }

    pub(super) fn variant_of(&mut self, config: ConfigId, client: &str) -> Option<Variant> {
        self.variants.get(
            config,
            client,
            LeftOut::Withheld,
            &self.archive,
            &self.settings,
        )
    }

    fn is_newly_rolled_back(&self) -> bool {
        let (decisions, started) = (
            self.decisions(),
            self.settings.clock.time_at(Duration::ZERO),
        );
        let is_recent = decisions.since().is_some_and(|since| {
            started.duration_since(since).unwrap_or_default() < RECENT_ROLLBACK
        });
        self.knows_decisions() && decisions.rollback().is_some() && is_recent
    }
}
