//! A client, two servers, and the published resources.

use std::sync::Arc;
use std::time::Duration;

use portolan_core::{ResourceTypes, SotwMode};
use portolan_engine::internal::Scope;
use portolan_engine::{Limits, SessionConfig, Transitions, Variant};
use portolan_testkit::Setup;

use crate::model::checker::{Rules, Versions};
use crate::model::client::Client;
use crate::model::content::{Content, Contents, KINDS, Quality, TYPES};
use crate::model::message::{ModelRequest, ModelResponse};
use crate::model::ops::{Acceptance, Edit, Forged, Op};
use crate::model::store::Store;
use crate::model::stream::Stream;

/// The parameters of a history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) variant: Variant,
    /// Number of names of each type.
    pub(crate) size: usize,
    /// All types on one stream, or each on its own.
    pub(crate) aggregated: bool,
    /// The source is a snapshot cache, not a `TestSource`.
    pub(crate) cached: bool,
    pub(crate) max_unacked: usize,
    /// Responses with several resources exceed the size limit and are split.
    pub(crate) split: bool,
}

impl Shape {
    /// A resource that was not found is reported in two ways, and a split response may separate them.
    fn possible(self, content: Content) -> Content {
        let quality = match content.quality {
            Quality::NotFound if self.split => Quality::Failed,
            quality => quality,
        };
        Content { quality, ..content }
    }
}

/// The well-known types. Secrets are an ordinary partial type here. Their responses with all secrets have a separate
/// model in `tests/secrets.rs`.
fn types() -> ResourceTypes {
    let types = ResourceTypes::well_known();
    let secrets = types.get(&KINDS[0].url).with_sotw_mode(SotwMode::Partial);
    types.with(secrets)
}

pub(crate) struct World {
    shape: Shape,
    config: Arc<SessionConfig>,
    stores: [Store; 2],
    streams: Vec<Stream>,
    client: Client,
    published: Contents,
    versions: Versions,
    now: Duration,
    log: Vec<Entry>,
}

#[derive(Debug)]
enum Entry {
    Op(Op),
    Request(ModelRequest),
    Response(ModelResponse),
}

type Outcome = Result<(), String>;

impl World {
    pub(crate) fn new(shape: Shape) -> Self {
        let limits = Limits::default().with_unacked(shape.max_unacked);
        // Safe transitions have a separate model in `tests/transitions`.
        let config = Setup::default_config()
            .with_limits(limits)
            .with_types(types())
            .with_transitions(Transitions::Ordered);
        let config = match shape.split {
            true => config.with_max_response(500),
            false => config,
        };
        let mut world = Self {
            shape,
            config: Arc::new(config),
            stores: [Store::new(shape.cached), Store::new(shape.cached)],
            streams: Vec::new(),
            client: Client::new(shape.variant),
            published: Contents::new(),
            versions: Versions::new(),
            now: Duration::ZERO,
            log: Vec::new(),
        };
        let streams = if shape.aggregated { 1 } else { TYPES };
        for stream in 0..streams {
            let opened = world.open(stream, 0, None);
            world.streams.push(opened);
        }
        world
    }

    /// All events of the history, to analyze a failure.
    pub(crate) fn transcript(&self) -> String {
        let lines = self.log.iter().map(|entry| match entry {
            Entry::Op(op) => format!("-- {op:?}\n"),
            Entry::Request(request) => format!(">  {request:?}\n"),
            Entry::Response(response) => format!("<  {response:?}\n"),
        });
        lines.collect()
    }

    pub(crate) fn apply(&mut self, op: &Op) -> Outcome {
        self.log.push(Entry::Op(op.clone()));
        match op {
            Op::Publish { edits, rebuild } => self.publish(edits, *rebuild),
            Op::Clear => self.stores.iter_mut().for_each(Store::clear),
            Op::Subscribe {
                at,
                names,
                unsub,
                flag,
            } if self.has(*at) => {
                let request = match self.shape.variant {
                    Variant::Sotw => self.client.subscribe(*at, names, *flag),
                    _ => self.client.change_subscription(*at, names, unsub, *flag),
                };
                self.send(request);
            }
            Op::Answer { at, which } => {
                let request = self.client.answer(*at, *which);
                request.into_iter().for_each(|request| self.send(request));
            }
            Op::Forge { at, nonce, rejects } => self.forge(*at, *nonce, *rejects),
            Op::Repeat(at) if self.client.has_requested(*at) => self.send(self.client.repeat(*at)),
            Op::Acceptance(acceptance) => self.client.acceptance = *acceptance,
            Op::Handle(count) => return self.handle(*count),
            Op::Serve(count) => return self.serve(*count),
            Op::Read(count) => drop(self.read(*count)),
            Op::Exchange { answers } => return self.exchange(*answers),
            Op::Advance(ms) => self.advance(Duration::from_millis(*ms)),
            Op::Reconnect {
                stream,
                replica,
                claims,
            } => self.reconnect(stream % self.streams.len(), *replica, *claims),
            Op::Settle { answers } => return self.settle(*answers),
            Op::Subscribe { .. } | Op::Repeat(_) => {}
        }
        Ok(())
    }

    /// Delivers and answers everything. After that, the server must not send anything.
    pub(crate) fn finish(&mut self) -> Outcome {
        self.client.acceptance = Acceptance::All;
        self.publish(&[], false);
        self.settle(false)?;
        self.settle(true)?;
        let before = self.log.len();
        self.publish(&[], false);
        for at in 0..TYPES {
            if self.client.has_requested(at) {
                let request = self.client.repeat(at);
                self.stream(at).up.push_back(request);
            }
        }
        self.settle(true)?;
        let responses = self.log[before..].iter();
        match responses
            .filter(|entry| matches!(entry, Entry::Response(_)))
            .count()
        {
            0 => Ok(()),
            _ => Err("the server sends responses without a reason".to_owned()),
        }
    }

    /// Whether the protocol variant supports the type.
    fn has(&self, at: usize) -> bool {
        let virtual_hosts = at == TYPES - 1;
        self.shape.variant == Variant::Delta || !virtual_hosts
    }

    fn stream(&mut self, at: usize) -> &mut Stream {
        let stream = if self.shape.aggregated { 0 } else { at };
        &mut self.streams[stream]
    }

    fn send(&mut self, request: ModelRequest) {
        self.stream(request.at).up.push_back(request);
    }

    fn open(&self, stream: usize, store: usize, before: Option<Stream>) -> Stream {
        let rules = Rules {
            variant: self.shape.variant,
            aggregated: self.shape.aggregated,
            max_unacked: self.shape.max_unacked,
            unsplit: !self.shape.split,
        };
        let scope = match self.shape.aggregated {
            true => Scope::Aggregated,
            false => Scope::Single(types().get(&KINDS[stream].url)),
        };
        let store = (store, &self.stores[store]);
        Stream::open(scope, &self.config, store, rules, before)
    }

    fn publish(&mut self, edits: &[Edit], rebuild: bool) {
        let before = self.published.clone();
        for edit in edits {
            for number in edit.from..edit.from + edit.count {
                match edit.content.map(|content| self.shape.possible(content)) {
                    Some(content) => drop(self.published.insert((edit.at, number), content)),
                    None => drop(self.published.remove(&(edit.at, number))),
                }
            }
        }
        for store in &mut self.stores {
            store.publish(&before, &self.published, rebuild);
        }
        for stream in &mut self.streams {
            if let Some((generation, contents)) = self.stores[stream.store].newest() {
                stream
                    .checker()
                    .published(Some(&before), generation, &contents);
            }
        }
    }

    fn forge(&mut self, at: usize, nonce: Forged, rejects: bool) {
        if !self.client.has_requested(at) {
            return;
        }
        let mut request = self.client.repeat(at);
        request.rejects = rejects;
        request.nonce = match nonce {
            Forged::Foreign => "x17".to_owned(),
            Forged::Future => "1000000".to_owned(),
            Forged::Old(nonce) if !self.client.awaits(nonce) => nonce.to_string(),
            Forged::Old(_) => return,
        };
        self.send(request);
    }

    fn handle(&mut self, count: usize) -> Outcome {
        for stream in &mut self.streams {
            for _ in 0..count {
                let Some(request) = stream.handle(&self.versions)? else {
                    break;
                };
                self.log.push(Entry::Request(request));
            }
        }
        Ok(())
    }

    fn serve(&mut self, count: usize) -> Outcome {
        for stream in &mut self.streams {
            let store = &self.stores[stream.store];
            for _ in 0..count {
                let Some(response) = stream.serve(self.now, store)? else {
                    break;
                };
                let key = (response.at, response.version.clone());
                let all = stream.checker().everything(response.at, store);
                self.versions.extend(all.map(|all| (key, all)));
                self.log.push(Entry::Response(response));
            }
        }
        Ok(())
    }

    fn read(&mut self, count: usize) -> usize {
        let mut read = 0;
        for stream in &mut self.streams {
            let arrived = count.min(stream.down.len());
            read += arrived;
            stream
                .down
                .drain(..arrived)
                .for_each(|response| self.client.read(&response));
        }
        read
    }

    /// Delivers all messages until neither side sends any.
    fn exchange(&mut self, answers: bool) -> Outcome {
        for _ in 0..1000 {
            self.handle(usize::MAX)?;
            self.serve(usize::MAX)?;
            let mut moved = self.read(usize::MAX);
            for at in (0..TYPES).filter(|_| answers) {
                while let Some(request) = self.client.answer(at, 0) {
                    self.send(request);
                    moved += 1;
                }
            }
            if moved == 0 && self.streams.iter().all(|stream| stream.up.is_empty()) {
                return Ok(());
            }
        }
        Err("a livelock".to_owned())
    }

    fn advance(&mut self, time: Duration) {
        let until = self.now + time;
        let due = |world: &Self| {
            let timeouts = world.streams.iter().filter_map(Stream::timeout);
            timeouts.min().filter(|at| *at <= until)
        };
        while let Some(at) = due(self) {
            self.now = self.now.max(at);
            for stream in &mut self.streams {
                stream.expire(self.now);
            }
        }
        self.now = until;
    }

    fn reconnect(&mut self, stream: usize, replica: bool, claims: bool) {
        let before = self.streams.remove(stream);
        let same = !replica;
        let store = if same { before.store } else { 1 - before.store };
        let opened = self.open(stream, store, Some(before));
        self.streams.insert(stream, opened);
        for at in 0..TYPES {
            let here = self.shape.aggregated || at == stream;
            if here && self.client.has_requested(at) {
                let request = self.client.resume(at, claims, same);
                request.into_iter().for_each(|request| self.send(request));
            }
        }
    }

    fn settle(&mut self, answers: bool) -> Outcome {
        // A silent SotW client receives one group of suspects per round.
        for round in 0..4 + self.shape.size {
            self.exchange(answers)?;
            if round >= 4 && self.streams.iter().all(Stream::is_idle) {
                break;
            }
            self.advance(Duration::from_secs(6));
        }
        self.exchange(answers)?;
        if !self.streams.iter().all(Stream::is_idle) {
            return Err("a message or a timer is left".to_owned());
        }
        if self.stores[0].newest().is_none() {
            return Ok(());
        }
        self.client.check(&self.published, self.shape.size)
    }
}
