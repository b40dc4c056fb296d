//! Plays a history of publications and reconnects.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use portolan_core::well_known::ROUTE;
use portolan_core::{Resource, Snapshot};
use portolan_engine::{Event, SessionConfig, StepAsideReason, Transitions, Variant};
use portolan_testkit::{Client, EnvoyClient, EnvoyMux, Pair, Setup, TestSource};

use super::config::{Config, Edit, OWN};
use super::encoding::{JudgeReferences, encode};
use super::probe::{Bodies, Key, ProbedEnvoy, is_bad};
use crate::transitions::harness::{DRAIN, secs};

/// Shorter than the time between any two events.
const MOMENT: Duration = Duration::from_micros(1);

/// When a restarted server re-sends the resources that Envoy resumed.
const RESEND: Duration = secs(3);

#[derive(Clone, Debug)]
pub(super) struct History {
    pub(super) kind: EnvoyMux,
    pub(super) latency: Duration,
    /// The edits before Envoy starts.
    pub(super) first: Vec<Edit>,
    pub(super) steps: Vec<Step>,
}

/// One publication, and the milliseconds that pass after it.
#[derive(Clone, Debug)]
pub(super) struct Step(pub(super) How, pub(super) Vec<Edit>, pub(super) u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum How {
    Connected,
    Urgent,
    /// An operator ends the delays right after the publication.
    Overridden,
    /// The stream ends before the publication, and Envoy reconnects after it.
    Reconnect,
    /// The same with a new process of the server.
    Restart,
}

/// A publication.
#[derive(Debug)]
pub(super) struct Published {
    pub(super) at: Duration,
    pub(super) how: How,
    pub(super) bodies: Bodies,
    /// Whether the events showed a delay just before the next publication.
    pub(super) shows_delay: bool,
    /// The same one round trip earlier. A delay that ended since has not reached Envoy yet.
    pub(super) showed_delay: bool,
    /// Whether it is the first that a new stream reads. For this stream, it includes the publications since the reconnect.
    pub(super) is_on_new_stream: bool,
}

/// A history that was played with one kind of transitions.
pub(super) struct Run {
    pub(super) pair: Pair<ProbedEnvoy>,
    pub(super) published: Vec<Published>,
    /// Whether the client has ACKed everything of the last publication.
    pub(super) is_settled: bool,
    pub(super) steps_aside: Vec<StepAsideReason>,
    source: TestSource,
    resend_at: Option<Duration>,
    delayed_updates: BTreeSet<Key>,
    delayed_removals: BTreeSet<Key>,
    latency: Duration,
    connected: Duration,
}

impl Run {
    /// Plays the history, repairs the configuration, and lets all time limits pass.
    pub(super) fn play(history: &History, transitions: Transitions) -> Self {
        let envoy = EnvoyClient::new(history.kind).with_drain_time(DRAIN);
        let (envoy, source) = (envoy.with_named_errors(true), TestSource::new());
        let config = SessionConfig::default().with_references(Arc::new(JudgeReferences::default()));
        let setup = Setup::default().with_config(config.with_transitions(transitions));
        let setup = setup.with_latency(history.latency);
        let mut run = Self {
            pair: Pair::open(ProbedEnvoy::new(envoy), &source, setup),
            published: Vec::new(),
            is_settled: false,
            steps_aside: Vec::new(),
            source,
            resend_at: None,
            delayed_updates: BTreeSet::new(),
            delayed_removals: BTreeSet::new(),
            latency: history.latency,
            connected: Duration::ZERO,
        };
        let mut config = Config::new();
        let first = history.first.iter().copied().chain([Edit::Repair]);
        let first = Step(How::Connected, first.collect(), 1_000);
        let settle = (DRAIN * 2 + secs(120)).as_secs() * 1_000;
        let last = Step(How::Connected, vec![Edit::Repair], settle);
        for Step(how, edits, millis) in [&first].into_iter().chain(&history.steps).chain([&last]) {
            edits.iter().for_each(|edit| config.apply(*edit));
            run.step(*how, config.bodies(), Duration::from_millis(*millis));
        }
        let end = run.pair.now() + secs(1);
        run.pair.client.record(end);
        run
    }

    fn step(&mut self, how: How, bodies: Bodies, time: Duration) {
        // A SotW client reports the version that it ACKed last, although it applied parts of a NACKed one. A new process that
        // publishes the ACKed version again cannot know that, with any kind of transitions.
        let has_invalid = |bodies: &Bodies| bodies.0.values().any(|body| is_bad(body));
        let is_repair = !has_invalid(&bodies)
            && self
                .published
                .last()
                .is_some_and(|last| has_invalid(&last.bodies));
        let how = match how {
            How::Restart if is_repair && self.pair.client.variant() == Variant::Sotw => {
                How::Reconnect
            }
            how => how,
        };
        if how == How::Restart {
            self.source = TestSource::new();
        }
        let before = self.source.snapshot().unwrap_or_else(Snapshot::empty);
        let mut builder = Snapshot::builder_from(&before);
        let now = self.pair.now();
        self.pair.client.record(now);
        for (key @ (url, name), words) in &bodies.0 {
            let body = encode(key, words);
            self.pair.client.words.insert(body.clone(), words.clone());
            if *url == ROUTE && name.as_str() == format!("r{OWN}") {
                self.pair.client.own_routes = Some((key.clone(), words.clone()));
            }
            let resource = Resource::builder(url, name.clone(), body);
            builder.insert(resource).expect("names differ");
        }
        self.pair
            .note(format_args!("publication {}", self.published.len()));
        let snapshot = builder.build();
        self.source.publish(if how == How::Urgent {
            snapshot.urgent()
        } else {
            snapshot
        });
        match how {
            How::Connected | How::Urgent => {}
            How::Overridden => self.pair.end_delays(),
            How::Reconnect => self.pair.connect(),
            How::Restart => self.pair.connect_to(&self.source),
        }
        let at = self.pair.now();
        if matches!(how, How::Reconnect | How::Restart) {
            (self.delayed_updates, self.delayed_removals) = Default::default();
            self.connected = at;
            let is_unknown = how == How::Restart || self.resend_at.is_some();
            self.resend_at = is_unknown.then_some(at + RESEND);
        }
        self.is_settled = false;
        let round_trip = (self.latency * 2).min(time - MOMENT);
        let showed_delay = self.advance(time - MOMENT - round_trip);
        let shows_delay = self.advance(round_trip);
        self.advance(MOMENT);
        self.published.push(Published {
            at,
            how,
            bodies,
            shows_delay,
            showed_delay,
            is_on_new_stream: !self.connected.is_zero() && at <= self.connected + self.latency,
        });
    }

    /// Returns whether the events then show a delay.
    fn advance(&mut self, time: Duration) -> bool {
        let end = self.pair.now() + time;
        while let Some(at) = self.resend_at.filter(|at| *at <= end) {
            self.pair.advance(at - self.pair.now());
            self.resend_at = self.pair.resend_resumed().then_some(at + RESEND);
        }
        self.pair.advance(end - self.pair.now());
        for event in self.pair.take_events() {
            self.note(event);
        }
        !self.delayed_updates.is_empty() || !self.delayed_removals.is_empty()
    }

    fn note(&mut self, event: Event) {
        match event {
            Event::UpdateDelayed { type_url, name, .. } => {
                self.delayed_updates.insert((type_url, name));
            }
            Event::UpdateDelayEnded { type_url, name, .. } => {
                self.delayed_updates.remove(&(type_url, name));
            }
            Event::RemovalDelayed {
                type_url, names, ..
            } => {
                self.delayed_removals
                    .extend(names.into_iter().map(|name| (type_url.clone(), name)));
            }
            Event::RemovalDelayEnded {
                type_url, names, ..
            } => {
                self.delayed_removals
                    .retain(|(url, name)| *url != type_url || !names.contains(name));
            }
            Event::SteppedAside { reason, .. } => self.steps_aside.push(reason),
            Event::Settled { rejecting, .. } => self.is_settled = !rejecting,
            _ => {}
        }
    }
}
