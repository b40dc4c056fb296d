//! The verdict on one part across replicas.
//!
//! The caller asks all replicas in rounds, until the answers of one round are final together. If each replica waited for its own nodes
//! instead, one dead stream would cost each edit the whole deadline.
//!
//! A replica that hangs would make one round last until the deadline. The caller therefore keeps asking the others during a round. Their
//! answers alone cannot make an edit live, but they can show a failure, a NACK or a conflict.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, sleep, timeout_at};

use super::answer::{Answer, Question};
use crate::delivery_tracker::stream_acks::{
    AwaitedClients, Client, StreamAnswer, StreamReply, by_node,
};
use crate::tracked::PartState;

/// The pause between two rounds starts with this time, and doubles. The documentation of `Fleet::verdict` states these four times.
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(200);

/// After this time in one round, the answers so far count without the missing ones.
const SLOW_ROUND: Duration = Duration::from_secs(1);

/// A conflict is final after this time. It is enough for the handler of a known culprit to undo its edit.
const CONFLICT_TIME: Duration = Duration::from_secs(2);

const NOT_CURRENT: &str = "a replica has not confirmed that it has read the edit";

/// The nodes that must have an edit, besides each connected one. Use it for a [verdict](Self::verdict) across replicas.
///
/// Node IDs must be unique, because a node counts once, on however many replicas it has a stream.
#[derive(Clone, Debug)]
pub struct Fleet {
    min_nodes: usize,
    names: BTreeSet<String>,
}

/// The result of [`Fleet::verdict`]. Its `Display` output names no node, such as `nacked; ACKed by 0 of 3 nodes: …`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Verdict {
    /// `Live` and `Unused` need the same proof: each replica has published the edit, the fleet is complete, and each node has ACKed
    /// it. The first error or NACK makes it `Failed` or `Nacked`.
    pub state: PartState,
    /// Whether a node may serve a piece of an edit that is `Failed` or `Nacked`. It does so until it has ACKed a revert.
    pub is_partly_applied: bool,
    /// Whether the edit is `Withheld` because a node NACKs a resource that it shares with other edits, so that any of them can be the
    /// cause. Undo such an edit, because it may block all later ones. The hold of a gate, rollout or rollback is no conflict, and
    /// a deletion never has one.
    pub is_conflict: bool,
    /// The IDs of the nodes that have ACKed the edit.
    pub acked: Vec<String>,
    /// Those that have NACKed it.
    pub nacked: Vec<String>,
    /// The other connected or named nodes.
    pub pending: Vec<String>,
    /// The error, the NACK, or the reason why the edit is withheld.
    pub reason: Option<String>,
}

impl Fleet {
    /// At least this many different nodes, and at least one. For a deletion, the nodes of all groups count.
    #[must_use]
    pub fn at_least(nodes: usize) -> Self {
        Self {
            min_nodes: nodes.max(1),
            names: BTreeSet::new(),
        }
    }

    /// The nodes with these IDs. Name only nodes whose groups have the part, because no others ever ACK it.
    #[must_use]
    pub fn named(ids: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            min_nodes: 1,
            names: ids.into_iter().map(Into::into).collect(),
        }
    }

    /// Waits for the verdict on the writes to the sources from before this call, for the part with this key.
    ///
    /// `ask` takes a question to one of the `replicas`, which include this one. It returns the result of
    /// [`Publisher::answer`](crate::Publisher::answer) there, or `None` if that fails. The call asks all replicas concurrently, and
    /// repeats that every 10 to 200 ms. A replica has one open question at a time. If it takes more than a second, the answers of the
    /// others can decide that the edit has failed.
    ///
    /// It returns when the part is `Live`, `Unused`, `Failed` or `Nacked`, or after 2 s of a [conflict](Verdict::is_conflict). At the
    /// deadline, it drops the running questions, and the verdict is `Pending` or `Withheld`.
    ///
    /// - No edit is `Live` or `Unused` while a replica does not answer, because a proxy could move there.
    /// - An Envoy's newest stream for listeners replaces its older ones, so a stream that it has left open delays nothing.
    /// - A mistyped key is `Unused` too, and a later edit of the same part replaces yours in the verdict.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use portolan_translator::tracked::{Answer, Fleet, PartState, Question};
    /// # async fn post(url: &str, question: Question) -> Option<Answer> { None }
    /// # async fn check(urls: &[String]) {
    /// let ask = |url, question| post(String::as_str(url), question);
    /// let verdict = Fleet::at_least(3).verdict("shop", urls, Duration::from_secs(10), ask).await;
    /// if verdict.state != PartState::Live {
    ///     eprintln!("the site is not live: {verdict}");
    /// }
    /// # }
    /// ```
    pub async fn verdict<'a, R, F>(
        &self,
        key: &str,
        replicas: &'a [R],
        deadline: Duration,
        ask: impl Fn(&'a R, Question) -> F,
    ) -> Verdict
    where
        F: Future<Output = Option<Answer>>,
    {
        let started = Instant::now();
        let remaining = || deadline.saturating_sub(started.elapsed());
        let mut round = Round::new(replicas.len());
        let mut open = FuturesUnordered::new();
        let mut awaited = AwaitedClients::default();
        let mut verdict = self.merge(&round.answers, Duration::ZERO, &mut awaited);
        let mut conflict: Option<Conflict> = None;
        let mut pause = FIRST_PAUSE;
        while !remaining().is_zero() {
            for (at, replica) in replicas.iter().enumerate() {
                if let Some(question) = round.next_question(at, key) {
                    open.push(numbered(at, ask(replica, question)));
                }
            }
            let until = Instant::now() + MAX_PAUSE.min(remaining());
            while let Ok(Some((at, answer))) = timeout_at(until, open.next()).await {
                round.set_answer(at, answer);
            }
            let is_complete = round.is_complete();
            // A round that the deadline has ended after a moment says nothing about the replicas.
            let patience = if remaining().is_zero() {
                MAX_PAUSE
            } else {
                SLOW_ROUND
            };
            if !is_complete && round.began.elapsed() < patience {
                continue;
            }

            verdict = self.merge(&round.answers, round.spread(), &mut awaited);
            // A conflict counts from its first merge. A replica that is only late with its answer must not restart that time.
            if verdict.is_conflict {
                let since = conflict.map_or_else(Instant::now, |conflict| conflict.since);
                conflict = Some(Conflict {
                    since,
                    needs_all_answers: is_complete,
                });
            } else {
                conflict = conflict.filter(|conflict| conflict.needs_all_answers && !is_complete);
            }
            let is_conflict_final = verdict.is_conflict
                && conflict.is_some_and(|conflict| conflict.since.elapsed() >= CONFLICT_TIME);
            if is_conflict_final
                || !matches!(verdict.state, PartState::Pending | PartState::Withheld)
            {
                break;
            }
            if is_complete {
                sleep(pause.min(remaining())).await;
                pause = MAX_PAUSE.min(pause * 2);
                round.start_next();
            }
        }
        verdict
    }

    /// Merges the answers of one round, which has taken the time `spread`.
    ///
    /// In doubt, an edit is not `Live`, and a rejected one is partly applied. A missing answer is the default, which is not current.
    fn merge(&self, answers: &[Answer], spread: Duration, awaited: &mut AwaitedClients) -> Verdict {
        let is_used = answers.iter().any(|answer| answer.is_used);
        let is_current = answers.iter().all(|answer| answer.is_current);
        // A replica without a group that has the part translates the edit when it gets one.
        let concerned = Vec::from_iter(answers.iter().filter(|answer| answer.is_used == is_used));
        let is_published = is_current && concerned.iter().all(|answer| answer.is_published);

        let newest = NewestStreams::of(answers, spread);
        let streams = concerned.iter().flat_map(|answer| &answer.streams);
        let mut streams =
            Vec::from_iter(streams.filter(|stream| !newest.replaces(stream)).cloned());
        if is_published {
            awaited.excuse(&mut streams);
        }
        let mut verdict = self.tally(&streams, is_used);
        let has_enough_nodes = verdict.acked.len() + verdict.nacked.len() >= self.min_nodes;
        let is_complete = is_published && verdict.pending.is_empty() && has_enough_nodes;

        // An upper limit of the pieces that the edit has changed in a snapshot, see `edit_size`.
        let pieces = concerned.iter().map(|answer| answer.published_pieces).max();
        if let Some(error) = concerned.iter().find_map(|answer| answer.error.clone()) {
            verdict.state = PartState::Failed;
            // The failed part is held, but other parts of the edit can be published, also by a replica without an answer.
            verdict.is_partly_applied = pieces > Some(0) || !is_current;
            verdict.is_conflict = false;
            verdict.reason = Some(error);
        } else if verdict.state == PartState::Nacked {
            // A node that NACKs one piece can have accepted the others.
            let is_refused_by_all = is_complete && verdict.acked.is_empty();
            verdict.is_partly_applied = pieces > Some(1) || !is_refused_by_all;
        } else if is_complete {
            verdict.state = if is_used {
                PartState::Live
            } else {
                PartState::Unused
            };
        } else if !verdict.is_conflict {
            // Nothing is decided. A conflict keeps its NACK as the reason; any other reason turns `Pending` into `Withheld`.
            verdict.reason = if is_current {
                concerned.iter().find_map(|answer| answer.withheld.clone())
            } else {
                Some(NOT_CURRENT.to_owned())
            };
            if verdict.reason.is_some() {
                verdict.state = PartState::Withheld;
            }
        }
        verdict
    }

    /// The verdict of the nodes alone: `Nacked`, `Withheld` for a conflict, or `Pending`.
    fn tally(&self, streams: &[StreamAnswer], is_used: bool) -> Verdict {
        let (mut acked, mut nacked, mut pending) = (Vec::new(), Vec::new(), Vec::new());
        let (mut nack, mut block) = (None, None);
        let nodes = by_node(streams);
        for stream in nodes.values() {
            // Nobody can NACK a removal, so without the part, each message belongs to another one.
            let list = match stream.reply {
                StreamReply::Acked => &mut acked,
                StreamReply::Nacked if is_used => {
                    nack.get_or_insert(&stream.message);
                    &mut nacked
                }
                StreamReply::Blocked if is_used => {
                    block.get_or_insert(&stream.message);
                    &mut pending
                }
                _ => &mut pending,
            };
            list.push(stream.node.clone());
        }
        let absent = self
            .names
            .iter()
            .filter(|id| !nodes.contains_key(id.as_str()));
        pending.extend(absent.cloned());

        let state = match (nack, block) {
            (Some(_), _) => PartState::Nacked,
            (None, Some(_)) => PartState::Withheld,
            (None, None) => PartState::Pending,
        };
        Verdict {
            state,
            is_partly_applied: false,
            is_conflict: state == PartState::Withheld,
            acked,
            nacked,
            pending,
            reason: nack.or(block).cloned().flatten(),
        }
    }
}

/// A conflict that has lasted through each merge since its start.
#[derive(Clone, Copy)]
struct Conflict {
    since: Instant,
    /// It was last seen with the answers of all replicas, so a merge without some of them does not show its end.
    needs_all_answers: bool,
}

/// The newest answer of each replica since the last complete round.
struct Round {
    began: Instant,
    /// The default for a replica that has not answered, or has failed.
    answers: Vec<Answer>,
    replicas: Vec<ReplicaState>,
}

#[derive(Clone, Default)]
struct ReplicaState {
    /// The time of the open question. It can be from an earlier round.
    open_since: Option<Instant>,
    /// The time of the question that the replica has answered in this round.
    answers_from: Option<Instant>,
    has_read_sources: bool,
}

impl Round {
    fn new(replicas: usize) -> Self {
        Self {
            began: Instant::now(),
            answers: vec![Answer::default(); replicas],
            replicas: vec![ReplicaState::default(); replicas],
        }
    }

    /// Returns `None` while the replica has an open question.
    fn next_question(&mut self, at: usize, key: &str) -> Option<Question> {
        let replica = &mut self.replicas[at];
        if replica.open_since.is_some() {
            return None;
        }
        replica.open_since = Some(Instant::now());
        Some(Question {
            key: key.to_owned(),
            reads_sources: !replica.has_read_sources,
        })
    }

    fn set_answer(&mut self, at: usize, answer: Option<Answer>) {
        let replica = &mut self.replicas[at];
        self.answers[at] = answer.unwrap_or_default();
        replica.answers_from = replica.open_since.take();
        replica.has_read_sources = self.answers[at].is_current;
    }

    fn is_complete(&self) -> bool {
        let mut replicas = self.replicas.iter();
        replicas.all(|replica| replica.answers_from.is_some())
    }

    /// The time in which the replicas have read their answers.
    fn spread(&self) -> Duration {
        let asked = self
            .replicas
            .iter()
            .filter_map(|replica| replica.answers_from);
        asked.min().map_or(Duration::ZERO, |first| first.elapsed())
    }

    fn start_next(&mut self) {
        self.began = Instant::now();
        self.answers.fill(Answer::default());
        for replica in &mut self.replicas {
            replica.answers_from = None;
        }
    }
}

async fn numbered<F: Future>(number: usize, future: F) -> (usize, F::Output) {
    (number, future.await)
}

/// The age of each Envoy's newest stream for listeners. An Envoy has only one such stream at a time, so it has left the older ones.
///
/// "An ACK beats silence" would need no ages, but is wrong: a proxy can ACK on one replica, move to a lagging one, and get the old row back.
struct NewestStreams<'a> {
    ages_ms: BTreeMap<&'a str, u64>,
    /// Ages need no common clock, but the replicas have read them up to this time apart.
    spread_ms: u128,
}

impl<'a> NewestStreams<'a> {
    fn of(answers: &'a [Answer], spread: Duration) -> Self {
        let mut ages_ms = BTreeMap::new();
        for stream in answers.iter().flat_map(|answer| &answer.streams) {
            if Self::covers(stream) {
                let age = ages_ms.entry(stream.node.as_str()).or_insert(u64::MAX);
                *age = stream.age_ms.min(*age);
            }
        }
        Self {
            ages_ms,
            // Each of the three times is rounded down.
            spread_ms: spread.as_millis() + 1,
        }
    }

    fn covers(stream: &StreamAnswer) -> bool {
        stream.client == Client::Envoy && stream.has_listeners
    }

    fn replaces(&self, stream: &StreamAnswer) -> bool {
        let newest = self.ages_ms.get(stream.node.as_str());
        let is_older =
            |newest: &u64| u128::from(stream.age_ms) > u128::from(*newest) + self.spread_ms;
        Self::covers(stream) && newest.is_some_and(is_older)
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = self.acked.len() + self.nacked.len() + self.pending.len();
        write!(
            f,
            "{}; ACKed by {} of {nodes} nodes",
            self.state,
            self.acked.len()
        )?;
        match &self.reason {
            Some(reason) => write!(f, ": {reason}"),
            None => Ok(()),
        }
    }
}
