use std::collections::BTreeMap;
use std::time::Duration;

use portolan_core::Snapshot;
use portolan_engine::internal::{Request, Scope};
use portolan_engine::{Event, ProtocolError};

use super::SourceUnderTest;
use super::server::{ReceivedResponse, Requirements, ServerUnderTest};
use crate::{Pair, PlainClient, Setup};

/// Sessions that read from the source under test, in one thread.
pub(super) struct Simulation<'a, S: SourceUnderTest> {
    make: &'a dyn Fn() -> S,
    source: S,
    requirements: Requirements,
    streams: BTreeMap<usize, Pair<PlainClient>>,
    /// By stream, the number of responses that `received` has returned.
    taken: BTreeMap<usize, usize>,
}

impl<'a, S: SourceUnderTest> Simulation<'a, S> {
    pub(super) fn new(make: &'a dyn Fn() -> S, requirements: Requirements) -> Self {
        Self {
            make,
            source: make(),
            requirements,
            streams: BTreeMap::new(),
            taken: BTreeMap::new(),
        }
    }

    fn stream(&mut self, stream: usize) -> &mut Pair<PlainClient> {
        let stream = self.streams.get_mut(&stream);
        stream.expect("a case opens a stream before it uses it")
    }
}

impl<S: SourceUnderTest> ServerUnderTest for Simulation<'_, S> {
    fn publish(&mut self, snapshot: Snapshot) {
        self.source.publish(snapshot);
    }

    fn unpublish(&mut self) {
        self.source.unpublish();
    }

    fn open(&mut self, stream: usize) {
        let source = self.source.source();
        if let Some(pair) = self.streams.get_mut(&stream) {
            return pair.connect();
        }
        let scope = match &self.requirements.single {
            Some(url) => Scope::Single(self.requirements.config.types().get(url)),
            None => Scope::Aggregated,
        };
        let setup = Setup::default()
            .with_config(self.requirements.config.clone())
            .with_node(self.requirements.node.clone())
            .with_scope(scope);
        let client = PlainClient::new(self.requirements.variant).without_acks();
        self.streams
            .insert(stream, Pair::open(client, &source, setup));
    }

    fn restart(&mut self, snapshot: Option<Snapshot>) {
        self.source = (self.make)();
        if let Some(snapshot) = snapshot {
            self.source.publish(snapshot);
        }
        let source = self.source.source();
        for pair in self.streams.values_mut() {
            pair.connect_to(&source);
        }
    }

    fn send(&mut self, stream: usize, request: Request) {
        self.stream(stream).client.send(request);
    }

    fn set_reading(&mut self, stream: usize, on: bool) -> bool {
        let pair = self.stream(stream);
        pair.set_reading(on);
        pair.set_window(if on { usize::MAX } else { 1 });
        true
    }

    fn settle(&mut self, time: Duration) {
        // While one stream is driven, the source may wake another one that was driven before it.
        for _ in 0..2 {
            self.streams.values_mut().for_each(Pair::drive);
        }
        for pair in self.streams.values_mut() {
            pair.advance(time);
        }
    }

    fn received(&mut self, stream: usize) -> Vec<ReceivedResponse> {
        let Some(pair) = self.streams.get(&stream) else {
            return Vec::new();
        };
        let received = pair.client.received();
        let taken = self.taken.insert(stream, received.len()).unwrap_or(0);
        received[taken..]
            .iter()
            .map(ReceivedResponse::from)
            .collect()
    }

    fn ended(&mut self, stream: usize) -> Option<String> {
        self.stream(stream).error().map(|error| code(error).into())
    }

    fn events(&mut self, stream: usize) -> Option<Vec<Event>> {
        Some(self.stream(stream).take_events())
    }
}

fn code(error: &ProtocolError) -> &'static str {
    match error {
        ProtocolError::TooManyTypes { .. }
        | ProtocolError::TooManyNames { .. }
        | ProtocolError::NamesTooLong { .. } => "resource_exhausted",
        _ => "invalid_argument",
    }
}
