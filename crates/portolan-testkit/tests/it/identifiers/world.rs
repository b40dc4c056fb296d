//! A client, a server, and the published resources.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use portolan_cache::{LinearCache, LinearCacheWriter};
use portolan_core::well_known::VIRTUAL_HOST;
use portolan_core::{ResourceError, TypeUrl};
use portolan_engine::internal::Response;
use portolan_testkit::{Pair, PlainClient, Setup, TestSource};

use crate::identifiers::Op;
use crate::identifiers::universe::{
    COUNT, Content, Identifier, canonical, identifiers, name, resource,
};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Source {
    TestSource,
    Linear,
}

enum Store {
    TestSource(TestSource),
    Linear(LinearCacheWriter),
}

pub(crate) struct World {
    type_url: TypeUrl,
    store: Store,
    pair: Pair<PlainClient>,
    published: BTreeMap<usize, Content>,
    /// The subscribed identifiers, in canonical form.
    subscribed: BTreeSet<String>,
    wildcard: bool,
    resources: BTreeMap<usize, Content>,
    /// Resources that the client has from an earlier stream. The server does not report their removal if the client had
    /// them only by an alias that no longer exists, because it does not know which alias that was.
    may_be_outdated: BTreeSet<usize>,
    /// Whether no resource had an alias at some time since the last rest.
    was_without_aliases: bool,
    /// The resources that were published at some time since then.
    was_published: BTreeSet<usize>,
    /// Identifiers that the client unsubscribed from on this stream. Their resources may still arrive after another
    /// identifier covers them, and the server does not report the removal of such a resource.
    unsubscribed: BTreeSet<String>,
    read: usize,
    /// The operation since the last rest, if there was only one.
    since: Since,
}

enum Since {
    Nothing,
    One(Op),
    More,
}

type Outcome = Result<(), String>;

impl World {
    pub(crate) fn new(type_url: TypeUrl, source: Source, cut: bool) -> Self {
        let config = match cut {
            true => Setup::default_config().with_max_response(400),
            false => Setup::default_config(),
        };
        let setup = Setup::default().with_config(config.with_legacy_wildcard(false));
        let client = PlainClient::delta();
        let (store, pair) = match source {
            Source::TestSource => {
                let source = TestSource::new();
                let pair = Pair::open(client, &source, setup);
                (Store::TestSource(source), pair)
            }
            Source::Linear => {
                let (writer, reader) = LinearCache::new(type_url.clone()).split();
                let published = writer.replace_all([]);
                let _ = published.expect("an empty set is valid");
                let pair = Pair::open(client, &reader, setup);
                (Store::Linear(writer), pair)
            }
        };
        Self {
            type_url,
            store,
            pair,
            published: BTreeMap::new(),
            subscribed: BTreeSet::new(),
            wildcard: false,
            resources: BTreeMap::new(),
            may_be_outdated: BTreeSet::new(),
            was_without_aliases: true,
            was_published: BTreeSet::new(),
            unsubscribed: BTreeSet::new(),
            read: 0,
            since: Since::Nothing,
        }
    }

    pub(crate) fn transcript(&self) -> String {
        self.pair.transcript().lines().join("\n")
    }

    pub(crate) fn apply(&mut self, op: &Op) -> Outcome {
        self.pair.note(format!("{op:?}"));
        self.since = match (&self.since, op) {
            (_, Op::Rest) => return self.rest(),
            (Since::Nothing, op) => Since::One(op.clone()),
            _ => Since::More,
        };
        match op {
            Op::Publish(edits) => self.publish(edits),
            Op::Ask {
                subscribe,
                unsubscribe,
            } => self.request(subscribe, unsubscribe),
            Op::Drive => self.pair.drive(),
            Op::Advance(ms) => self.pair.advance(Duration::from_millis(*ms)),
            Op::Reading(on) => self.pair.set_reading(*on),
            Op::Room(is_some) => self.pair.set_window(if *is_some { usize::MAX } else { 0 }),
            Op::Acks(on) => self.pair.client.set_acks(*on),
            Op::Reconnect { with_versions } => self.reconnect(*with_versions),
            Op::Rest => {}
        }
        let before = self.resources.clone();
        self.apply_responses(&before)
    }

    fn publish(&mut self, edits: &[(usize, Option<Content>)]) {
        for (number, content) in edits {
            match content {
                Some(content) => drop(self.published.insert(*number, *content)),
                None => drop(self.published.remove(number)),
            }
        }
        self.was_without_aliases |= self.is_without_aliases();
        self.was_published.extend(self.published.keys());
        let url = &self.type_url;
        let put = |(number, content): &(usize, Option<Content>)| {
            let put = content.map(|content| resource(url, *number, content));
            (name(url, *number), put)
        };
        let edits = edits.iter().map(put);
        match &self.store {
            Store::TestSource(source) => drop(source.edit(|snapshot| {
                for (name, put) in edits {
                    match put {
                        Some(put) => drop(snapshot.upsert(put).expect("it has a name")),
                        None => drop(snapshot.remove(url, &name)),
                    }
                }
            })),
            Store::Linear(writer) => {
                let published = writer.batch(|batch| {
                    for (name, put) in edits {
                        match put {
                            Some(put) => drop(batch.upsert(put)?),
                            None => drop(batch.remove(name)),
                        }
                    }
                    Ok::<_, ResourceError>(())
                });
                let _ = published.expect("it has a name");
            }
        }
    }

    fn request(&mut self, subscribe: &[Identifier], unsubscribe: &[Identifier]) {
        let texts = |identifier: &[Identifier]| -> Vec<_> {
            identifier.iter().map(|a| a.text(&self.type_url)).collect()
        };
        let (sub, unsub) = (texts(subscribe), texts(unsubscribe));
        let request = PlainClient::delta_request(
            &self.type_url,
            sub.iter().map(String::as_str),
            unsub.iter().map(String::as_str),
        );
        self.pair.client.send(request);
        let before = self.subscribed.clone();
        for identifier in subscribe {
            self.wildcard |= *identifier == Identifier::Star;
            if *identifier != Identifier::Star {
                self.subscribed
                    .insert(canonical(&self.type_url, *identifier));
            }
        }
        for identifier in unsubscribe {
            self.wildcard &= *identifier != Identifier::Star;
            let unsubscribed = canonical(&self.type_url, *identifier);
            // A client that unsubscribes may drop the resource, even if another identifier matches it.
            self.unsubscribed.insert(unsubscribed.clone());
            if self.subscribed.remove(&unsubscribed) && before.contains(&unsubscribed) {
                let url = &self.type_url;
                self.resources.retain(|number, content| {
                    !identifiers(url, *number, *content).contains(&unsubscribed)
                });
            }
        }
        self.drop_unsubscribed();
    }

    fn drop_unsubscribed(&mut self) {
        let mut resources = std::mem::take(&mut self.resources);
        resources.retain(|number, content| self.covers(*number, *content));
        self.resources = resources;
        let resources = &self.resources;
        self.may_be_outdated
            .retain(|number| resources.contains_key(number));
    }

    /// Reconnects with the subscribed identifiers, if there are any.
    fn reconnect(&mut self, with_versions: bool) {
        self.pair.connect();
        self.unsubscribed.clear();
        if !with_versions {
            self.resources.clear();
        }
        self.may_be_outdated = self.resources.keys().copied().collect();
        if self.subscribed.is_empty() && !self.wildcard {
            self.resources.clear();
            return;
        }
        let names = self.subscribed.iter().map(String::as_str);
        let names = names.chain(self.wildcard.then_some("*"));
        let versions: Vec<_> = self
            .resources
            .iter()
            .map(|(number, content)| {
                let resources = resource(&self.type_url, *number, *content).build();
                let resources = resources.expect("it was published");
                (
                    resources.name().to_string(),
                    resources.version().to_string(),
                )
            })
            .collect();
        let versions = versions.iter().map(|(n, v)| (n.as_str(), v.as_str()));
        self.pair.client.resume(&self.type_url, names, versions);
    }

    /// Applies the new responses.
    fn apply_responses(&mut self, before: &BTreeMap<usize, Content>) -> Outcome {
        let received = self.pair.client.received();
        let responses: Vec<Response> = received[self.read..].to_vec();
        self.read = received.len();
        for response in responses {
            for sent in response.resources.iter() {
                let number = self.number(sent.name())?;
                let content = (0..3).flat_map(all).find(|content| {
                    let candidate = resource(&self.type_url, number, *content).build();
                    candidate.is_ok_and(|candidate| candidate.same_content(sent))
                });
                let content = content.ok_or("it was never published")?;
                self.check_reason(number, content, before)?;
                match self.covers(number, content) {
                    true => self.resources.insert(number, content),
                    false => self.resources.remove(&number),
                };
                self.may_be_outdated.remove(&number);
            }
            for removed in response.removed.iter().chain(&response.missing) {
                if let Ok(number) = self.number(removed) {
                    self.resources.remove(&number);
                    self.may_be_outdated.remove(&number);
                }
            }
        }
        Ok(())
    }

    /// If there was only one operation since the last rest, all resources that are sent must be related to it.
    fn check_reason(
        &self,
        number: usize,
        content: Content,
        before: &BTreeMap<usize, Content>,
    ) -> Outcome {
        let is_right = match &self.since {
            Since::One(Op::Publish(_)) => before.get(&number) != Some(&content),
            Since::One(Op::Ask {
                subscribe,
                unsubscribe,
            }) => {
                let mut identifier = subscribe.iter().chain(unsubscribe);
                let identifiers = identifiers(&self.type_url, number, content);
                identifier.any(|a| {
                    *a == Identifier::Star || identifiers.contains(&canonical(&self.type_url, *a))
                })
            }
            Since::One(Op::Reconnect { .. }) | Since::More | Since::Nothing => true,
            Since::One(_) => false,
        };
        match is_right {
            true => Ok(()),
            false => Err(format!("{number} is sent without a reason")),
        }
    }

    fn rest(&mut self) -> Outcome {
        let before = self.resources.clone();
        self.pair.set_reading(true);
        self.pair.set_window(usize::MAX);
        self.pair.client.set_acks(true);
        for _ in 0..4 {
            self.pair.advance(Duration::from_secs(6));
        }
        self.apply_responses(&before)?;
        self.since = Since::Nothing;
        let silent = self.was_without_aliases && self.type_url != VIRTUAL_HOST;
        for number in 0..COUNT {
            let published = self.published.get(&number).copied();
            let expected = published.filter(|content| self.covers(number, *content));
            let resources = self.resources.get(&number).copied();
            let was_unsubscribed = resources.is_some_and(|content| {
                let identifiers = identifiers(&self.type_url, number, content);
                !identifiers.is_disjoint(&self.unsubscribed)
            });
            let is_excused = expected.is_none() && was_unsubscribed
                || expected.is_none()
                    && self.may_be_outdated.contains(&number)
                    && (silent || self.was_published.contains(&number));
            // A client cannot see whether a resource is on demand.
            let seen = |c: Option<Content>| c.map(|c| (c.revision, c.aliases));
            if seen(resources) != seen(expected) && !is_excused {
                return Err(format!("{number}: has {resources:?}, not {expected:?}"));
            }
            if expected.is_none() {
                self.resources.remove(&number);
            }
        }
        self.unsubscribed.clear();
        self.may_be_outdated.clear();
        self.was_without_aliases = self.is_without_aliases();
        self.was_published = self.published.keys().copied().collect();
        Ok(())
    }

    fn is_without_aliases(&self) -> bool {
        !self.published.values().any(|c| c.aliases.contains(&true))
    }

    fn covers(&self, number: usize, content: Content) -> bool {
        let identifiers = identifiers(&self.type_url, number, content);
        (self.wildcard && !content.on_demand)
            || identifiers
                .iter()
                .any(|identifier| self.subscribed.contains(identifier))
    }

    /// The number of a name in any spelling.
    fn number(&self, written: &str) -> Result<usize, String> {
        let is_it = |number: &usize| {
            *name(&self.type_url, *number) == *portolan_core::Name::canonical(written)
        };
        (0..COUNT)
            .find(is_it)
            .ok_or_else(|| format!("{written} is not a name"))
    }
}

/// All contents of a revision.
fn all(revision: u8) -> impl Iterator<Item = Content> {
    (0..16_u8).map(move |bits| Content {
        revision,
        aliases: std::array::from_fn(|at| bits >> at & 1 == 1),
        on_demand: bits >> 3 == 1,
    })
}
