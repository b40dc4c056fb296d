//! A source that reads the client's resources whenever the session reports that the client has ACKed a publication.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::task::Waker;
use std::time::Duration;

use portolan_core::internal::{ClientProgress, Origin, Origins, SnapshotKind, ViewKey, lock};
use portolan_core::well_known::CLUSTER;
use portolan_core::{
    Announced, Generation, Node, Peer, Publication, Resource, ResourceSet, Settlement, Snapshot,
    Source, StreamError, TurnEnd, TypeUrl, View,
};
use portolan_testkit::TestSource;

use super::slow_client::Observed;

#[derive(Clone, Debug)]
pub(super) struct Oracle {
    source: TestSource,
    client: Arc<Mutex<Observed>>,
    findings: Arc<Mutex<Findings>>,
    published: Arc<Mutex<BTreeMap<Generation, Snapshot>>>,
}

#[derive(Debug, Default)]
pub(super) struct Findings {
    /// The number of settlements without a NACK.
    pub(super) settlements: usize,
    /// The number of reports that a publication is ACKed although the stream has not settled on it.
    pub(super) early_acks: usize,
    pub(super) false_acks: Vec<String>,
    /// The longest silence on the stream before the session reported an answer to a publication.
    pub(super) longest_silence: Duration,
    /// The same for the first ACK of a new process that uses a cluster. Such a stream needs no time limit.
    pub(super) longest_start: Duration,
    /// The last publication that the client has answered, apart from delayed removals.
    pub(super) last_answered: Option<Generation>,
    pub(super) last_settlement: Option<Settlement>,
}

impl Oracle {
    pub(super) fn new(client: &Arc<Mutex<Observed>>) -> Self {
        Self {
            source: TestSource::new(),
            client: Arc::clone(client),
            findings: Arc::default(),
            published: Arc::default(),
        }
    }

    pub(super) fn publish(&self, now: Duration, snapshot: Snapshot) -> Generation {
        let mut client = lock(&self.client);
        client.now = now;
        client.last_activity = now;
        client.is_new_process = false;
        let generation = self.source.publish(snapshot.clone());
        lock(&self.published).insert(generation, snapshot);
        generation
    }

    pub(super) fn take_findings(&self) -> Findings {
        std::mem::take(&mut lock(&self.findings))
    }

    /// The client must serve with exactly the published version of each resource that it uses.
    fn compare(&self, report: &str, published: &Snapshot) {
        let client = lock(&self.client);
        let mut applied = BTreeMap::new();
        for resource in client.kind.uses(published) {
            let url = resource.type_url();
            let of_type = applied
                .entry(url)
                .or_insert_with(|| client.simulated.applied(url));
            let found = of_type.get(resource.name());
            if found.is_none_or(|found| resource.body() != found.as_bytes()) {
                lock(&self.findings).false_acks.push(format!(
                    "{report} at {:?}, but the {} {} is {found:?} instead of {:?}",
                    client.now,
                    url.message_name(),
                    resource.name(),
                    resource.body(),
                ));
                return;
            }
        }
    }

    /// A wait reads the progress. For the newest publication that counts as ACKed, the client must have that or a later version of each
    /// resource that it has used ever since.
    fn compare_progress(&self, progress: &ClientProgress) {
        let is_acked = |generation: Generation| {
            progress.loaded() >= Some(generation)
                && progress.types.iter().all(|of_type| {
                    let mut delays = of_type.delays.iter().flat_map(|all| all.since.values());
                    of_type.open_since > generation
                        && of_type.rejected.is_empty()
                        && delays.all(|since| *since > generation)
                })
        };
        let published = lock(&self.published);
        let Some(acked) = published.keys().rfind(|generation| is_acked(**generation)) else {
            return;
        };
        lock(&self.findings).early_acks += 1;
        let client = lock(&self.client);
        let used = published
            .range(*acked..)
            .map(|(_, all)| client.kind.uses(all));
        let used = Vec::from_iter(used);
        for resource in &used[0] {
            let url = resource.type_url();
            let is_same =
                |other: &&&Resource| other.type_url() == url && other.name() == resource.name();
            let versions = used.iter().map(|all| all.iter().find(is_same));
            let Some(versions) = Option::<Vec<_>>::from_iter(versions) else {
                continue;
            };
            let applied = client.simulated.applied(url);
            let found = applied.get(resource.name());
            let has_version = |version: &&&Resource| {
                found.is_some_and(|found| version.body() == found.as_bytes())
            };
            if !versions.iter().any(has_version) {
                lock(&self.findings).false_acks.push(format!(
                    "{acked:?} counts as ACKed at {:?}, but the {} {} is {found:?}",
                    client.now,
                    url.message_name(),
                    resource.name(),
                ));
                return;
            }
        }
    }
}

impl Source for Oracle {
    fn open(
        &self,
        node: &Arc<Node>,
        peer: &Peer,
        waker: Waker,
    ) -> Result<Box<dyn View>, StreamError> {
        Ok(Box::new(JudgedView {
            view: self.source.open(node, peer, waker)?,
            key: ViewKey::unique(),
            oracle: self.clone(),
            answered: Mutex::default(),
        }))
    }

    fn announce(&self, budget: usize) -> Announced {
        self.source.announce(budget)
    }

    fn register_announcer(&self, waker: Waker) {
        self.source.register_announcer(waker);
    }
}

#[derive(Debug)]
struct JudgedView {
    view: Box<dyn View>,
    key: ViewKey,
    oracle: Oracle,
    /// The last publication that the session has reported as answered.
    answered: Mutex<Option<Generation>>,
}

impl View for JudgedView {
    fn load(&self) -> Option<Publication> {
        let publication = self.view.load()?;
        let origin = Origin {
            view: self.key,
            generation: publication.generation(),
            kind: SnapshotKind::Model,
            has_sinks: true,
            foreign_types: None,
        };
        Some(Origins::from_iter([origin]).attach_to(publication))
    }

    fn history(&self, type_url: &TypeUrl) -> Vec<ResourceSet> {
        self.view.history(type_url)
    }

    fn turn_ended(&self, turn: &TurnEnd<'_>) {
        for progress in turn.progress.clients {
            self.oracle.compare_progress(progress);
        }
        let Some(record) = turn.record else {
            return;
        };
        if turn.progress.is_settled {
            let is_rejecting = !matches!(turn.nacked, Some([]));
            let mut findings = lock(&self.oracle.findings);
            findings.last_settlement = Some(Settlement::new(record.generation, is_rejecting));
            findings.settlements += usize::from(!is_rejecting);
        }
        // This includes each settlement. Rollouts, commands and the history do not wait for delayed removals.
        if matches!(turn.nacked, Some([]))
            && (turn.progress.is_settled || record.delayed_updates.is_empty())
        {
            self.oracle.compare("ACKed", turn.loaded);
        }
        let mut answered = lock(&self.answered);
        if record.is_answered && answered.replace(record.generation) != Some(record.generation) {
            let client = lock(&self.oracle.client);
            let silence = client.now.saturating_sub(client.last_activity);
            let mut findings = lock(&self.oracle.findings);
            findings.longest_silence = silence.max(findings.longest_silence);
            let uses_cluster = !client.simulated.applied(&CLUSTER).is_empty();
            // A NACK has counted immediately.
            let has_nack = !matches!(turn.nacked, Some([]));
            if client.is_new_process && uses_cluster && !has_nack {
                findings.longest_start = silence.max(findings.longest_start);
            }
            findings.last_answered = Some(record.generation);
        }
    }
}
