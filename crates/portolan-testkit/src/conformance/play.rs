use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_core::{Lookup, Resource, ResourceBuilder, Snapshot, TypeUrl};
use portolan_engine::internal::DeltaRequest;
use portolan_engine::{Event, Variant};

use super::case::{Script, ScriptLine};
use super::memory::{StreamMemory, Versions};
use super::server::{
    ReceivedError, ReceivedHeartbeat, ReceivedResource, ReceivedResponse, ServerUnderTest,
};
use super::step::{CODES, Edit, Expected, ExpectedEvent, Step};
use crate::fixture::Body;

/// Runs a script against a server.
///
/// Consecutive edits are one publication, and consecutive requests are in flight together. The server handles them at
/// the next step that expects something or lets time pass.
pub(super) struct Player<'a> {
    server: &'a mut dyn ServerUnderTest,
    file: &'static str,
    script: &'a Script,
    /// The lines that ran, and the responses that were received.
    transcript: Vec<String>,
    published: Option<Snapshot>,
    edits: Vec<Edit>,
    versions: Versions,
    streams: BTreeMap<usize, StreamMemory>,
    stream: usize,
    /// Responses that the script has not expected yet, by stream.
    waiting: BTreeMap<usize, Vec<ReceivedResponse>>,
    /// Whether the server has handled everything that was sent.
    settled: bool,
}

impl<'a> Player<'a> {
    pub(super) fn new(
        server: &'a mut dyn ServerUnderTest,
        file: &'static str,
        script: &'a Script,
    ) -> Self {
        Self {
            server,
            file,
            script,
            transcript: Vec::new(),
            published: None,
            edits: Vec::new(),
            versions: Versions::default(),
            streams: BTreeMap::new(),
            stream: 1,
            waiting: BTreeMap::new(),
            settled: true,
        }
    }

    /// Runs all steps. The error has the line that failed, the reason, and a transcript.
    pub(super) fn play(mut self) -> Result<(), String> {
        let lines = &self.script.lines;
        for ScriptLine { number, text, step } in lines {
            self.transcript.push(text.clone());
            self.step(step)
                .map_err(|reason| self.failure(*number, &format!("expected `{text}`"), &reason))?;
        }
        let last = lines.last().map_or(0, |line| line.number);
        self.quiet()
            .map_err(|reason| self.failure(last, "expected nothing after this line", &reason))
    }

    fn failure(&self, number: usize, expected: &str, reason: &str) -> String {
        let place = match self.file {
            "" => format!("line {number}"),
            file => format!("{file}:{number}"),
        };
        let transcript = self.transcript.join("\n    ");
        format!("{place}: {expected}: {reason}\n  transcript:\n    {transcript}")
    }

    fn step(&mut self, step: &Step) -> Result<(), String> {
        if let Step::Edit(edit) = step {
            self.edits.push(edit.clone());
            return Ok(());
        }
        if !self.edits.is_empty() || matches!(step, Step::Publish) {
            self.publish()?;
        }
        match step {
            Step::Edit(_) | Step::Publish => {}
            Step::Unpublish => {
                self.published = None;
                self.server.unpublish();
                self.settled = false;
            }
            Step::Send(spec) => {
                self.open();
                let memory = self.streams.entry(self.stream).or_default();
                let request = memory.request(self.script.variant, spec, &self.versions)?;
                self.server.send(self.stream, request);
                self.settled = false;
            }
            Step::Receive(expected) => self.receive(expected)?,
            Step::MaybeEmpty(type_url) => self.maybe_empty(type_url)?,
            Step::Quiet => self.quiet()?,
            Step::Wait(time) => {
                self.quiet()?;
                self.settle(*time);
            }
            Step::Read(on) => {
                self.open();
                if !self.server.set_reading(self.stream, *on) {
                    return Err("this client cannot stop reading".to_owned());
                }
                self.settled = false;
            }
            Step::Stream(stream) => {
                self.stream = *stream;
                self.open();
            }
            Step::Reconnect => {
                self.quiet()?;
                self.streams.remove(&self.stream);
                self.open();
            }
            Step::Restart => self.restart()?,
            Step::Ended(code) => self.ended(code)?,
            Step::Event(event) => self.events(|memory| memory.take_event(event))?,
            Step::NoEvent(kind) => self.events(|memory| memory.check_no_event(kind))?,
        }
        Ok(())
    }

    /// Opens the current stream, unless it is open.
    fn open(&mut self) {
        if !self.streams.contains_key(&self.stream) {
            self.streams.insert(self.stream, StreamMemory::default());
            self.server.open(self.stream);
            self.settled = false;
        }
    }

    fn publish(&mut self) -> Result<(), String> {
        let mut builder = match &self.published {
            Some(snapshot) => snapshot.edit(),
            None => Snapshot::builder(),
        };
        for edit in self.edits.drain(..) {
            match edit {
                Edit::Put(fixtures) => {
                    for fixture in fixtures {
                        let resource = fixture.build();
                        self.versions.record(&resource);
                        let put = builder.upsert(rebuilt(&resource));
                        put.map_err(|error| error.to_string())?;
                    }
                }
                Edit::Remove(type_url, names) => {
                    for name in names {
                        if matches!(builder.lookup(&type_url, &name), Lookup::Absent) {
                            return Err(format!("{name:?} does not exist and cannot be removed"));
                        }
                        builder.remove(&type_url, &name);
                    }
                }
                Edit::Pending(type_url, names) => {
                    for name in names {
                        let pending = builder.upsert_pending(type_url.clone(), name);
                        pending.map_err(|error| error.to_string())?;
                    }
                }
                Edit::Fail(type_url, failure, names) => {
                    for name in names {
                        let fail = builder.upsert_failure(type_url.clone(), name, failure.clone());
                        fail.map_err(|error| error.to_string())?;
                    }
                }
                Edit::Label(type_url, label) => {
                    builder.set_label(type_url, label);
                }
            }
        }
        let snapshot = builder.build();
        self.published = Some(snapshot.clone());
        self.server.publish(snapshot);
        self.settled = false;
        Ok(())
    }

    fn restart(&mut self) -> Result<(), String> {
        self.quiet()?;
        let snapshot = self.published.as_ref().map(|published| {
            let mut builder = Snapshot::builder();
            for entry in published.sets().flat_map(|(_, set)| set.entries()) {
                let (url, name) = (entry.type_url().clone(), entry.name().clone());
                let put = match entry.failure() {
                    Some(failure) => builder.upsert_failure(url, name, failure.clone()),
                    None => builder.insert(rebuilt(entry)),
                };
                put.expect("a copy of what was published can be published");
            }
            for (url, set) in published.sets() {
                for name in set.pending() {
                    let put = builder.upsert_pending(url.clone(), name.clone());
                    put.expect("a copy of what was published can be published");
                }
            }
            builder.build()
        });
        self.published.clone_from(&snapshot);
        self.server.restart(snapshot);
        for memory in self.streams.values_mut() {
            *memory = StreamMemory::default();
        }
        self.settled = false;
        Ok(())
    }

    fn settle(&mut self, time: Duration) {
        self.server.settle(time);
        for stream in self.streams.keys() {
            let received = self.server.received(*stream);
            let lines = received.iter().map(|response| {
                let (version, nonce) = (&response.version, &response.nonce);
                format!(
                    "  received on stream {stream}, version {version}, nonce {nonce}: {}",
                    line(response)
                )
            });
            self.transcript.extend(lines);
            self.waiting.entry(*stream).or_default().extend(received);
        }
        self.settled = true;
    }

    fn settle_if_due(&mut self) {
        if !self.settled {
            self.settle(Duration::ZERO);
        }
    }

    fn receive(&mut self, expected: &Expected) -> Result<(), String> {
        self.settle_if_due();
        let waiting = self.waiting.entry(self.stream).or_default();
        if waiting.is_empty() {
            return Err("no response was received".to_owned());
        }
        let response = waiting.remove(0);
        let memory = self.streams.entry(self.stream).or_default();
        self.versions.check(expected, &response)?;
        memory.received(self.script.variant, expected, &response)?;
        let found = [
            sorted(response.resources.iter().map(resource_text)),
            sorted(response.removed.iter().map(ToString::to_string)),
            sorted(response.missing.iter().map(ToString::to_string)),
            sorted(response.heartbeats.iter().map(heartbeat_text)),
            sorted(response.errors.iter().map(error_text)),
        ];
        let expected_names = [
            &expected.resources,
            &expected.removed,
            &expected.missing,
            &expected.heartbeats,
            &expected.errors,
        ];
        let expected_names = expected_names.map(|names| sorted(names.iter().cloned()));
        if response.type_url == expected.type_url && found == expected_names {
            return Ok(());
        }
        Err(format!("received {}", line(&response)))
    }

    /// ACKs the next response if it is an empty one of this type. Any other response is left for the next step.
    fn maybe_empty(&mut self, type_url: &TypeUrl) -> Result<(), String> {
        if self.script.variant != Variant::Delta {
            return Err("only a delta response can be empty without an effect".to_owned());
        }
        self.settle_if_due();
        let waiting = self.waiting.entry(self.stream).or_default();
        let is_expected =
            |response: &ReceivedResponse| response.type_url == *type_url && is_empty(response);
        if !waiting.first().is_some_and(is_expected) {
            return Ok(());
        }
        let mut ack = DeltaRequest::default();
        ack.type_url = type_url.to_string();
        ack.nonce = waiting.remove(0).nonce;
        self.server.send(self.stream, ack.into());
        self.settle(Duration::ZERO);
        Ok(())
    }

    /// Checks that no stream has an unexpected response.
    fn quiet(&mut self) -> Result<(), String> {
        if !self.edits.is_empty() {
            self.publish()?;
        }
        self.settle_if_due();
        for (stream, waiting) in &self.waiting {
            if !waiting.is_empty() {
                let received: Vec<_> = waiting.iter().map(line).collect();
                return Err(format!(
                    "received on stream {stream}: {}",
                    received.join("; ")
                ));
            }
        }
        Ok(())
    }

    fn ended(&mut self, code: &str) -> Result<(), String> {
        self.quiet()?;
        match self.server.ended(self.stream) {
            Some(ended) if ended == code => Ok(()),
            Some(ended) => Err(format!("the stream ended with {ended}")),
            None => Err("the stream is open".to_owned()),
        }
    }

    fn events(
        &mut self,
        check: impl FnOnce(&mut StreamMemory) -> Result<(), String>,
    ) -> Result<(), String> {
        self.settle_if_due();
        let memory = self.streams.entry(self.stream).or_default();
        if let Some(events) = self.server.events(self.stream) {
            let reported = events.iter().filter_map(reported_event);
            memory.events.extend(reported);
            return check(memory);
        }
        Ok(())
    }
}

fn is_empty(response: &ReceivedResponse) -> bool {
    response.resources.is_empty()
        && response.removed.is_empty()
        && response.missing.is_empty()
        && response.heartbeats.is_empty()
        && response.errors.is_empty()
}

/// A new resource with the same content.
fn rebuilt(resource: &Resource) -> ResourceBuilder {
    let builder = Resource::builder(
        resource.type_url().clone(),
        resource.name().clone(),
        resource.body(),
    );
    let builder = builder.on_demand(resource.on_demand());
    let aliases = resource.aliases().iter().cloned();
    let builder = aliases.fold(builder, ResourceBuilder::alias);
    match resource.ttl() {
        Some(ttl) => builder.ttl(ttl),
        None => builder,
    }
}

fn reported_event(event: &Event) -> Option<ExpectedEvent> {
    let (kind, type_url, nonce, error) = match event {
        Event::Acked {
            type_url, nonce, ..
        } => ("acked", type_url, nonce.to_string(), None),
        Event::Nacked {
            type_url,
            nonce,
            code,
            message,
            ..
        } => (
            "nacked",
            type_url,
            nonce.to_string(),
            Some((*code, message)),
        ),
        Event::StaleNonce { type_url, nonce } => ("stale", type_url, nonce.clone(), None),
        _ => return None,
    };
    Some(ExpectedEvent {
        kind: kind.to_owned(),
        type_url: type_url.clone(),
        nonce,
        code: error.map(|(code, _)| code),
        message: error.map(|(_, message)| message.clone()),
    })
}

/// A resource in the notation of scripts: its name, its revision and its TTL, if any.
fn resource_text(resource: &ReceivedResource) -> String {
    let body = bytes::Bytes::copy_from_slice(&resource.body);
    let name = match Body::parse(&body).value("rev") {
        Some(revision) => format!("{}@{revision}", resource.name),
        None => resource.name.to_string(),
    };
    match resource.ttl {
        Some(ttl) => format!("{name}~{ttl:?}"),
        None => name,
    }
}

fn heartbeat_text(heartbeat: &ReceivedHeartbeat) -> String {
    format!("{}~{:?}", heartbeat.name, heartbeat.ttl)
}

/// An error in the notation of scripts.
fn error_text(error: &ReceivedError) -> String {
    let known = CODES
        .iter()
        .find(|(_, code)| i32::from(code.number()) == error.code);
    let code = known.map_or_else(|| error.code.to_string(), |(word, _)| (*word).to_owned());
    match error.message.as_str() {
        "" => format!("{}:{code}", error.name),
        text => format!("{}:{code}:{text}", error.name),
    }
}

fn line(response: &ReceivedResponse) -> String {
    let resources: BTreeSet<_> = response.resources.iter().map(resource_text).collect();
    let mut line = format!("{} {resources:?}", short(&response.type_url));
    if !response.heartbeats.is_empty() {
        let heartbeats: Vec<_> = response.heartbeats.iter().map(heartbeat_text).collect();
        line += &format!(" ~{heartbeats:?}");
    }
    if !response.errors.is_empty() {
        let errors: Vec<_> = response.errors.iter().map(error_text).collect();
        line += &format!(" !{errors:?}");
    }
    for (mark, names) in [('-', &response.removed), ('?', &response.missing)] {
        if !names.is_empty() {
            let names: Vec<_> = names.iter().map(ToString::to_string).collect();
            line += &format!(" {mark}{names:?}");
        }
    }
    line
}

fn short(type_url: &TypeUrl) -> String {
    let types = portolan_core::ResourceTypes::well_known();
    types.get(type_url).short_name().to_owned()
}

fn sorted(names: impl Iterator<Item = String>) -> Vec<String> {
    let mut names = Vec::from_iter(names);
    names.sort();
    names
}
