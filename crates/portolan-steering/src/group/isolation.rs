//! Searches for invalid parts on the streams that NACK, and turns the results into votes.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use portolan_core::{Name, Snapshot, TypeUrl};

use super::probe::Probe;
use super::state::Group;
use super::stream::Stream;
use crate::config::{Config, ConfigId, set_of};
use crate::decisions::Change;
use crate::quarantine::{Finding, Part, Progress, QuarantineChange, Search, Vote};

/// After this time, a client that does not answer its probes loses its place.
const MAX_SEARCH: Duration = Duration::from_secs(180);
/// How long a vote waits for the other nodes. Their ACKs limit the quarantine to some client versions.
const OTHER_ANSWERS: Duration = Duration::from_secs(2);

impl Group {
    /// Continues and starts searches.
    pub(crate) fn isolate(&mut self, now: Duration) {
        if !self.settings.quarantines {
            return;
        }
        let mut searching = BTreeSet::new();
        for id in self.stream_ids() {
            if self.continue_search(id, now).is_some() {
                searching.insert(self.streams[&id].voter.clone());
            } else if let Some(stream) = self.streams.get_mut(&id) {
                stream.probe = None;
            }
        }
        // During a rollout, NACKs cause a rollback instead.
        if self.decisions().rollout().is_some() {
            return;
        }
        for id in self.stream_ids() {
            let has_place = searching.len() / 2 < self.settings.quorum
                && !searching.contains(&self.streams[&id].voter);
            if has_place
                && self.start_search(id, now).is_some()
                && self.continue_search(id, now).is_some()
            {
                searching.insert(self.streams[&id].voter.clone());
            }
        }
    }

    fn start_search(&mut self, id: u64, now: Duration) -> Option<()> {
        self.streams[&id].answer.as_ref()?.nacked.first()?;
        let assigned = self.assigned(id)?;
        let stream = self
            .streams
            .get(&id)
            .filter(|stream| stream.searched != Some(assigned.content))?;
        let answer = stream.answer_to(&assigned)?;
        let url = answer
            .nacked
            .iter()
            .find(|url| !answer.delayed.contains(url))?;
        let others = answer.nacked.iter().filter(|other| *other != url);
        let suspects = &self.decisions().quarantine.0;
        let error = stream.types.get(url)?;
        let is_likely = |part: &Part| {
            part.is_named_in(error) || suspects.iter().any(|suspect| suspect.finding.part == *part)
        };
        let probe = self
            .fallback(stream, &assigned.snapshot, url)
            .map(|(fallback, changed)| Probe {
                search: Search::new(changed, is_likely),
                progress: Progress::Continues,
                url: url.clone(),
                assigned: assigned.clone(),
                postponed: others
                    .flat_map(|url| suspicious(stream, url, &assigned.snapshot, &fallback))
                    .collect(),
                fallback,
                began: now,
                variant: None,
            });
        let stream = self.streams.get_mut(&id)?;
        stream.searched = Some(assigned.content);
        stream.probe = Some(Box::new(probe?));
        Some(())
    }

    /// The newest snapshot that the client probably ACKs, and the parts of a type that have changed since.
    fn fallback(
        &self,
        stream: &Stream,
        nacked: &Snapshot,
        url: &TypeUrl,
    ) -> Option<(Snapshot, Vec<Part>)> {
        let by_others = self.acked.iter().map(|(_, snapshot)| snapshot);
        let configs = self
            .archive
            .configs()
            .filter(|config| !self.decisions().denied.contains(&config.id));
        let earlier = configs
            .filter(|config| Some(config.id) != self.served())
            .map(|config| &config.snapshot);
        // A resumed client may use a valid version that this process never had. Leaving the part out would delete it.
        let nothing = self
            .streams
            .values()
            .all(|stream| !stream.is_resumed)
            .then(Snapshot::empty);
        let candidates = stream
            .acked
            .iter()
            .chain(by_others)
            .chain(earlier)
            .chain(&nothing);
        let mut complete =
            candidates.filter(|candidate| candidate.sets().all(|(_, set)| !set.has_pending()));
        complete.find_map(|candidate| {
            let changed = Part::changed(&set_of(nacked, url), &set_of(candidate, url));
            (!changed.is_empty()).then(|| (candidate.clone(), changed))
        })
    }

    /// Returns `None` if the search has ended.
    fn continue_search(&mut self, id: u64, now: Duration) -> Option<()> {
        let probe = self.streams[&id].probe.as_ref()?;
        let (url, elapsed) = (probe.url.clone(), now.saturating_sub(probe.began));
        let assigned = self.assigned(id).filter(|_| elapsed < MAX_SEARCH)?;
        self.streams.get_mut(&id)?.probe.as_mut()?.variant(
            &assigned,
            &self.archive,
            &self.settings,
        )?;
        // Two probes in a row can have the same content, and therefore the same answer.
        while self.streams[&id].probe.as_ref()?.progress == Progress::Continues {
            let variant = self.variant(id)?;
            let stream = self.streams.get_mut(&id)?;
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
            let probe = stream.probe.as_mut()?;
            probe.progress = probe.search.answered(error.as_deref());
            probe.variant = None;
        }
        let is_silent = |stream: &Stream| {
            stream.is_steered() && stream.answer.is_none() && stream.searched.is_none()
        };
        let is_found = self.streams[&id].probe.as_ref()?.progress == Progress::Found;
        if is_found && elapsed < OTHER_ANSWERS && self.streams.values().any(is_silent) {
            return Some(());
        }
        let probe = self.streams.get_mut(&id)?.probe.take()?;
        if is_found {
            self.vote(id, *probe, assigned.origin);
        }
        None
    }

    fn vote(&mut self, id: u64, probe: Probe, origin: ConfigId) {
        let fallback = Config::new(probe.fallback, self.settings.clock.time());
        for (part, error) in probe.search.invalid {
            let Some(version) = self
                .archive
                .config(origin)
                .and_then(|config| part.version(&config.snapshot))
            else {
                continue;
            };
            let stream = &self.streams[&id];
            let vote = Vote {
                finding: Finding {
                    version,
                    replacement: part.version(&fallback.snapshot),
                    part,
                },
                voter: stream.voter.clone(),
                client: stream.client.clone(),
                error,
                fallback: fallback.id,
                quorum: self.settings.quorum,
            };
            self.decide(Change::Quarantine(QuarantineChange::Vote(Box::new(vote))));
        }
        self.archive.copies.push(fallback);
        self.archive.update_copies();
        self.count_acks();
    }

    /// Records which client versions ACK the suspects.
    pub(super) fn count_acks(&mut self) {
        for suspect in self.decisions().quarantine.0.clone() {
            let Finding { part, version, .. } = &suspect.finding;
            let (url, mut versions) = (part.url(), HashMap::new());
            let mut voters = BTreeMap::<String, BTreeSet<String>>::new();
            for stream in self
                .streams
                .values()
                .filter(|stream| stream.types.contains_key(&url))
            {
                if let Some(answer) = stream
                    .answer
                    .as_ref()
                    .filter(|answer| !answer.nacked.contains(&url))
                {
                    let acked = versions.entry(set_of(&answer.permitted, &url).id());
                    if *acked.or_insert_with(|| part.version(&answer.permitted)) == Some(*version) {
                        voters
                            .entry(stream.client.clone())
                            .or_default()
                            .insert(stream.voter.clone());
                    }
                }
            }
            for (client, voters) in voters {
                if suspect.lacks_acks(&client, voters.len()) {
                    let acked =
                        QuarantineChange::Acked(suspect.finding.clone(), client, voters.len());
                    self.decide(Change::Quarantine(acked));
                }
            }
        }
    }

    /// Releases the suspects that neither the model nor the served configuration has.
    pub(super) fn release_changed_parts(&mut self) {
        for suspect in self.decisions().quarantine.0.clone() {
            if !self.is_in_use(&suspect.finding) {
                self.decide(Change::Quarantine(QuarantineChange::Release(
                    suspect.finding,
                )));
            }
        }
    }

    fn is_in_use(&self, finding: &Finding) -> bool {
        let served = self.served().and_then(|id| self.archive.config(id));
        let mut configs = self.archive.model().into_iter().chain(served);
        configs.any(|config| finding.part.version(&config.snapshot) == Some(finding.version))
    }
}

/// The changed parts of a type that the last NACK names, or else all changed parts.
fn suspicious(stream: &Stream, url: &TypeUrl, nacked: &Snapshot, fallback: &Snapshot) -> Vec<Part> {
    let changed = Part::changed(&set_of(nacked, url), &set_of(fallback, url)).into_iter();
    let error = stream.types.get(url).map_or("", String::as_str);
    let (named, others): (Vec<_>, Vec<_>) = changed.partition(|part| part.is_named_in(error));
    if named.is_empty() { others } else { named }
}
