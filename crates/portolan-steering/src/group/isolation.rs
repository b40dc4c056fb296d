//! Runs a [search](Probe) on the streams that NACK, and turns the results into votes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use portolan_core::{Name, Snapshot, TypeUrl};

use super::probing::{Probing, with_acks};
use super::state::{Group, notice};
use super::stream::Stream;
use super::subscriptions::Subscriptions;
use super::variants::Variant;
use crate::config::{ConfigId, STEERED, set_of};
use crate::decisions::DecisionChange;
use crate::quarantine::{Finding, Probe, QuarantineChange, SearchState, StoredPiece, Units, Vote};

/// How long a vote waits for the other nodes. Their ACKs limit the quarantine to some client versions.
const OTHER_ANSWERS: Duration = Duration::from_secs(2);

impl Group {
    /// Continues and starts searches.
    pub(crate) fn isolate(&mut self, now: Duration) {
        if !self.settings.quarantines {
            return;
        }
        let mut searching = BTreeSet::new();
        for id in self.open_streams() {
            if self.continue_search(id, now).is_some() {
                searching.insert(self.streams[&id].voter.clone());
            } else if let Some(stream) = self.streams.get_mut(&id) {
                stream.probing = None;
            }
        }
        // During a rollout, NACKs first cause a rollback, see `second_try.rs`.
        let may_start = self.decisions().rollout().is_none();
        for id in self.open_streams().into_iter().filter(|_| may_start) {
            let has_place = searching.len() / 2 < self.settings.quorum
                && !searching.contains(&self.streams[&id].voter);
            if has_place
                && self.start_search(id, now).is_some()
                && self.continue_search(id, now).is_some()
            {
                searching.insert(self.streams[&id].voter.clone());
            }
        }
        let text = searching.first().map(|node| {
            format!(
                "NACKing nodes such as {node:?} get parts of the change, to find the invalid one"
            )
        });
        notice(&mut self.notices.probing, text, self.settings.clock.time());
        self.count_acks();
        self.try_again();
    }

    pub(crate) fn end_searches(&mut self) {
        self.streams
            .values_mut()
            .for_each(|stream| stream.probing = None);
    }

    fn start_search(&mut self, id: u64, now: Duration) -> Option<()> {
        Some(&self.streams[&id])
            .filter(|stream| !stream.is_poll)?
            .answer
            .as_ref()?
            .nacked
            .first()?;
        let assigned = self.assigned(id)?;
        let stream = self
            .streams
            .get(&id)
            .filter(|stream| stream.searched != Some(assigned.content))?;
        let answer = stream.answer_to(&assigned)?;
        let nacked = answer.nacked.iter().filter(|url| STEERED.contains(url));
        let url = nacked.clone().find(|url| !answer.delayed.contains(url))?;
        let error = stream.types.get(url)?;
        let suspects = &self.decisions().quarantine.0;
        let is_likely = |part: &StoredPiece| {
            part.is_named_in(error) || suspects.iter().any(|suspect| suspect.finding.part == *part)
        };
        let probing = self
            .fallback(stream, &assigned, url)
            .and_then(|(fallback, received)| {
                let acked = with_acks(&fallback, url, answer, &stream.subscriptions);
                let changed = Some(changed_parts(stream, url, &assigned.snapshot, &acked))
                    .filter(|changed| !changed.is_empty())?;
                let others = nacked.filter(|other| *other != url);
                let postponed = others
                    .flat_map(|url| suspicious(stream, url, &assigned.snapshot, &acked))
                    .collect();
                let probe = Probe::new(url.clone(), acked, changed, is_likely, postponed, now);
                Some(Probing::new(probe, fallback, received, assigned.clone()))
            });
        let stream = self.streams.get_mut(&id)?;
        stream.searched = Some(assigned.content);
        stream.probing = Some(Box::new(probing?));
        Some(())
    }

    /// The origin of the parts that replace withheld ones: the configuration that this client ACKed, or nothing for a new client.
    /// The configurations of other nodes and of the history may lack a protection that the nodes have had for long.
    fn fallback(
        &self,
        stream: &Stream,
        nacked: &Variant,
        url: &TypeUrl,
    ) -> Option<(Snapshot, Arc<Subscriptions>)> {
        // With a gap, a fallback cannot distinguish a resource that the client lacks from one that this replica lacks.
        if self
            .archive
            .filled(nacked.origin)
            .is_none_or(|config| self.settings.types.id(&config) != nacked.origin)
        {
            return None;
        }
        // As replacements, these parts would bring a piece of a failed change to all nodes.
        if stream.has_rolled_back_parts {
            return None;
        }
        if let Some(acked) = &stream.acked {
            // A reconnected client ACKs its clusters before it requests its listeners. That ACK proves nothing about them.
            let mut claims = stream.claims.iter();
            if claims.any(|(url, _)| !acked.subscriptions.has_type(url)) {
                return None;
            }
            let is_complete = STEERED
                .iter()
                .all(|url| acked.snapshot.set(url).is_some() || nacked.snapshot.set(url).is_none());
            return is_complete.then(|| (acked.snapshot.clone(), Arc::clone(&acked.subscriptions)));
        }
        // If an equal client ACKs the type, the cause is local.
        let acks = |other: &Stream| {
            let is_alike = other.client == stream.client && other.subscriptions.has_type(url);
            let parts = || changed_parts(stream, url, &nacked.snapshot, &Snapshot::empty());
            is_alike
                && other
                    .answer_to(nacked)
                    .is_some_and(|answer| !answer.nacked.contains(url))
                && parts()
                    .iter()
                    .all(|part| subscribes(other, part, &nacked.snapshot))
        };
        // Leaving a part out would delete a valid version that the client uses.
        (!stream.may_use_unknown() && !self.streams.values().any(acks))
            .then(|| (Snapshot::empty(), Arc::default()))
    }

    /// Returns `None` if the search has ended.
    fn continue_search(&mut self, id: u64, now: Duration) -> Option<()> {
        self.streams
            .get_mut(&id)?
            .probing
            .as_mut()?
            .probe
            .time_passed(now);
        let assigned = self.assigned(id)?;
        let stream = self.streams.get_mut(&id)?;
        // Two probes in a row can have the same content, and therefore the same answer.
        let began = loop {
            let probing = stream.probing.as_mut()?;
            let variant = probing.variant(&assigned, &self.archive, &self.settings)?;
            if probing.probe.state() == SearchState::Found {
                break probing.probe.began;
            }
            let url = probing.probe.url.clone();
            let Some(answer) = stream
                .answer_to(&variant)
                .filter(|answer| !answer.delayed.contains(&url))
            else {
                return Some(());
            };
            let error = answer.nacked.contains(&url).then(|| stream.error(&url));
            // The NACK may concern a withheld resource whose removal is delayed.
            let remaining =
                set_of(&variant.snapshot, &url).diff_from(&set_of(&answer.permitted, &url));
            let is_withheld =
                |name: &Name| assigned.snapshot.lookup(&url, name).present().is_some();
            if error.is_some() && remaining.removals().iter().any(is_withheld) {
                return Some(());
            }
            let (answer, probing) = (answer.clone(), stream.probing.as_mut()?);
            probing.answered(&answer, error.as_deref(), &stream.subscriptions);
        };
        let is_silent = |stream: &Stream| {
            stream.is_steered() && stream.answer.is_none() && stream.searched.is_none()
        };
        if now.saturating_sub(began) < OTHER_ANSWERS && self.streams.values().any(is_silent) {
            return Some(());
        }
        let probing = self.streams.get_mut(&id)?.probing.take()?;
        self.vote(id, &probing, assigned.origin);
        None
    }

    fn vote(&mut self, id: u64, probing: &Probing, origin: ConfigId) -> Option<()> {
        let config = self.archive.filled(origin)?;
        let model = &self.archive.model()?.snapshot;
        let stream = &self.streams[&id];
        let now = self.settings.clock.time();
        let fallback = self.settings.types.config(probing.fallback.clone(), now);
        let units = Units::new(&config, &fallback.snapshot, &*self.settings.references);
        let mut votes = Vec::new();
        for (part, error) in probing.probe.invalid() {
            // The client has not got the probes of an unreceived resource, so their result proves nothing about its parts.
            if probing.is_unreceived(&part.url(), &part.name) {
                continue;
            }
            let replacement = part.version(&fallback.snapshot);
            let mut streams = self.streams.values();
            if replacement.is_none() && streams.any(|other| may_use_older(other, part, &config)) {
                continue;
            }
            let Some((version, unit)) = part.version(&config).zip(units.fingerprint(part)) else {
                continue;
            };
            // The backend can have lost its endpoints after the last probe.
            if units.reaches_empty_backend(part, model) {
                continue;
            }
            votes.push(Vote {
                finding: Finding {
                    part: part.clone(),
                    version,
                    replacement,
                    unit: Some(unit),
                },
                voter: stream.voter.clone(),
                client: stream.client.clone(),
                error: error.clone(),
                tied_to: units.tied_host(part),
                fallback: fallback.id,
                quorum: self.settings.quorum,
            });
        }
        drop(units);
        for vote in votes {
            self.decide(DecisionChange::Quarantine(QuarantineChange::Vote(
                Box::new(vote),
            )));
        }
        self.archive.copies.push(fallback);
        self.archive.update_copies();
        self.count_acks();
        Some(())
    }

    /// Records which client versions ACK the suspects. Only subscribers count.
    pub(crate) fn count_acks(&mut self) {
        for suspect in self.decisions().quarantine.0.clone() {
            let Finding { part, version, .. } = &suspect.finding;
            let (url, mut versions) = (part.url(), HashMap::new());
            let mut voters = BTreeMap::<&String, BTreeSet<&String>>::new();
            for stream in self.streams.values() {
                let Some(answer) = stream
                    .answer
                    .as_ref()
                    .filter(|answer| !answer.nacked.contains(&url))
                else {
                    continue;
                };
                let acked = versions.entry(set_of(&answer.permitted, &url).id());
                if subscribes(stream, part, &answer.permitted)
                    && *acked.or_insert_with(|| part.version(&answer.permitted)) == Some(*version)
                {
                    voters
                        .entry(&stream.client)
                        .or_default()
                        .insert(&stream.voter);
                }
            }
            let counts = voters
                .into_iter()
                .map(|(client, voters)| (client.clone(), voters.len()));
            for (client, nodes) in
                Vec::from_iter(counts.filter(|(client, nodes)| suspect.lacks_acks(client, *nodes)))
            {
                self.decide(DecisionChange::Quarantine(QuarantineChange::Acked(
                    suspect.finding.clone(),
                    client,
                    nodes,
                )));
            }
        }
    }
}

fn subscribes(stream: &Stream, part: &StoredPiece, snapshot: &Snapshot) -> bool {
    part.resource(snapshot)
        .is_some_and(|resource| stream.subscriptions.includes(resource))
}

/// Whether a client that does not ACK a part may have an older version of it.
fn may_use_older(stream: &Stream, part: &StoredPiece, config: &Snapshot) -> bool {
    let acks = stream.answer.as_ref().is_some_and(|answer| {
        !answer.nacked.contains(&part.url())
            && part.resource(&answer.permitted).map(|it| it.version())
                == part.resource(config).map(|it| it.version())
    });
    let has_older = || {
        stream.acked.as_ref().map_or_else(
            || stream.may_use_unknown(),
            |acked| part.version(&acked.snapshot).is_some(),
        )
    };
    subscribes(stream, part, config) && !acks && has_older()
}

/// The changed parts of a type to which a client subscribes.
fn changed_parts(
    stream: &Stream,
    url: &TypeUrl,
    nacked: &Snapshot,
    fallback: &Snapshot,
) -> Vec<StoredPiece> {
    let mut changed = StoredPiece::changed(&set_of(nacked, url), &set_of(fallback, url));
    changed.retain(|part| subscribes(stream, part, nacked));
    changed
}

/// The changed parts of a type that the last NACK names, or else all changed parts.
fn suspicious(
    stream: &Stream,
    url: &TypeUrl,
    nacked: &Snapshot,
    fallback: &Snapshot,
) -> Vec<StoredPiece> {
    let changed = changed_parts(stream, url, nacked, fallback).into_iter();
    let error = stream.types.get(url).map_or("", String::as_str);
    let (named, others): (Vec<_>, Vec<_>) = changed.partition(|part| part.is_named_in(error));
    if named.is_empty() { others } else { named }
}
