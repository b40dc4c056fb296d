//! Plays a history against a snapshot cache, which keeps no earlier secrets or layers and wakes streams selectively.

use std::collections::BTreeMap;
use std::time::Duration;

use portolan_cache::{SnapshotCache, SnapshotCacheWriter};
use portolan_core::well_known::{RUNTIME, SECRET};
use portolan_core::{Node, NodeId, Resource, Selection, Snapshot};
use portolan_engine::internal::{Request, Response};
use portolan_engine::{Event, SessionConfig, Transitions, Variant};
use portolan_testkit::{Client, EnvoyClient, EnvoyMux, Pair, PlainClient, Setup};

use super::encoding::messages;
use super::site::{Applied, Edit, Outcomes, Routes, Secrets, Site, Topic};
use crate::transitions::harness::{DRAIN, secs, values};

/// The time between two rounds of probes. It is longer than the round trips of one publication.
pub(super) const TICK: Duration = Duration::from_millis(250);

/// The ticks after the last step, which outlast the slow cluster.
const LAST_TICKS: u32 = 48;

const NODE: &str = "edge";

#[derive(Clone, Debug)]
pub(super) struct History {
    pub(super) mux: EnvoyMux,
    pub(super) routes: Routes,
    pub(super) secrets: Secrets,
    pub(super) topic: Topic,
    pub(super) steps: Vec<Step>,
}

/// One publication, and the ticks until the next one.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) link: Link,
    pub(super) edits: Vec<Edit>,
    pub(super) ticks: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Link {
    Connected,
    /// The stream ends before the publication, and Envoy reconnects after it.
    Reconnect,
    /// The same with a new process of the server.
    Restart,
}

pub(super) struct Run {
    pub(super) pair: Pair<Proxy>,
    /// The outcomes that each publication gives when Envoy has applied all of it.
    pub(super) published: Vec<Outcomes>,
    /// The outcomes after each tick, with the number of publications until then.
    pub(super) samples: Vec<(Outcomes, usize)>,
    /// The reason and the cause of each wait that ended early.
    pub(super) steps_aside: Vec<(&'static str, String)>,
    writer: SnapshotCacheWriter<String>,
    snapshot: Snapshot,
}

impl Run {
    pub(super) fn play(history: &History, transitions: Transitions) -> Self {
        let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
        let setup = Setup::default()
            .with_config(SessionConfig::default().with_transitions(transitions))
            .with_node(Node::new(NODE).with_user_agent("envoy", "1.40.0"))
            .with_latency(Duration::from_millis(5));
        let mut run = Self {
            pair: Pair::open(Proxy::new(history.mux), &reader, setup),
            published: Vec::new(),
            samples: Vec::new(),
            steps_aside: Vec::new(),
            writer,
            snapshot: Snapshot::empty(),
        };
        let mut site = Site::new(history.topic, history.routes, history.secrets);
        run.publish(&site);
        run.pair.advance(secs(2));

        for step in &history.steps {
            for edit in &step.edits {
                site.apply(*edit);
            }
            run.pair.note(format_args!("{step:?}"));
            match step.link {
                Link::Connected => run.publish(&site),
                Link::Reconnect => {
                    run.pair.disconnect();
                    run.publish(&site);
                    run.pair.connect();
                }
                Link::Restart => {
                    let (writer, reader) = SnapshotCache::new(NodeId::default()).split();
                    run.writer = writer;
                    run.snapshot = Snapshot::empty();
                    run.publish(&site);
                    run.pair.connect_to(&reader);
                }
            }
            run.probe(step.ticks);
        }
        run.probe(LAST_TICKS);
        run
    }

    fn publish(&mut self, site: &Site) {
        let proxy = &mut self.pair.client;
        let position = proxy.sites.len();
        proxy.sites.push(site.clone());
        let mut builder = Snapshot::builder_from(&self.snapshot);
        for message in messages(site) {
            let words = proxy
                .words
                .entry((message.url.to_string(), message.bytes.clone()));
            words.or_insert_with(|| format!("site={position}{}", message.words));
            let resource = Resource::builder(message.url, message.name, message.bytes);
            builder.insert(resource).expect("names differ");
        }
        self.snapshot = builder.build();
        let _ = self.writer.set(&NODE.to_owned(), self.snapshot.clone());
        self.published.push(Applied::all_of(site).outcomes());
    }

    fn probe(&mut self, ticks: u32) {
        for _ in 0..ticks {
            self.pair.advance(TICK);
            let outcomes = self.pair.client.outcomes();
            self.samples.push((outcomes, self.published.len()));
        }
        for event in self.pair.take_events() {
            if let Event::SteppedAside { reason, cause, .. } = event {
                let cause = cause.as_deref().unwrap_or_default().to_owned();
                self.steps_aside.push((reason.as_str(), cause));
            }
        }
    }
}

/// An Envoy that takes encoded messages, and also subscribes to the runtime layer `flags`.
#[derive(Debug)]
pub(super) struct Proxy {
    envoy: EnvoyClient,
    runtime: PlainClient,
    sites: Vec<Site>,
    /// The words of each published type and body. The word `site` is the first publication with that body.
    words: BTreeMap<(String, Vec<u8>), String>,
}

impl Proxy {
    fn new(mux: EnvoyMux) -> Self {
        Self {
            envoy: EnvoyClient::new(mux).with_drain_time(DRAIN),
            runtime: PlainClient::new(mux.variant()),
            sites: Vec::new(),
            words: BTreeMap::new(),
        }
    }

    fn outcomes(&self) -> Outcomes {
        let listener = self.site(&self.envoy.listeners()["edge"]);
        let routes = match listener.routes {
            Routes::Rds => self.site(&self.envoy.routes()["routes"]),
            Routes::Inline => listener,
        };
        let secrets = BTreeMap::from_iter(self.envoy.discovered(&SECRET));
        let secret = |name: &str| match listener.secrets {
            Secrets::OnAds => self.site(&secrets[name]),
            // The other stream delivers each publication immediately.
            Secrets::OnOwnStream => self.sites.last().expect("a publication"),
        };
        let layer = self.runtime.resources(&RUNTIME)["flags"].body();
        let endpoints = |name| self.site(self.envoy.endpoints(name).expect("an active cluster"));
        let applied = Applied {
            listener,
            routes,
            shared_certificate: secret("shared"),
            bundle: secret("clients"),
            layer: self.site(str::from_utf8(&layer).expect("words")),
            wiki_endpoints: endpoints("wiki"),
            api_endpoints: endpoints("api"),
            is_active: &|cluster| self.envoy.endpoints(cluster).is_some(),
        };
        applied.outcomes()
    }

    fn site(&self, words: &str) -> &Site {
        let position = values(words, "site").next().expect("each body has a site");
        &self.sites[position.parse::<usize>().expect("a position")]
    }
}

impl Client for Proxy {
    fn variant(&self) -> Variant {
        self.envoy.variant()
    }

    fn awaits_first_response(&self) -> bool {
        self.envoy.awaits_first_response()
    }

    fn handle_connected(&mut self, now: Duration) {
        self.runtime.handle_connected(now);
        if self.variant() == Variant::Sotw {
            self.runtime.subscribe(&RUNTIME, ["flags"]);
        } else {
            let layers = self.runtime.resources(&RUNTIME);
            let versions = layers
                .values()
                .map(|layer| ("flags", layer.version().as_str()));
            self.runtime.resume(&RUNTIME, ["flags"], versions);
        }
        self.envoy.handle_connected(now);
    }

    fn handle_response(&mut self, now: Duration, response: &Response) {
        let in_words = |resource: &Resource| {
            let url = resource.type_url();
            let words = self.words[&(url.to_string(), resource.body().to_vec())].clone();
            let builder = Resource::builder(url, resource.name().clone(), words);
            let built = builder.version(resource.version().clone()).build();
            built.expect("a name")
        };
        let mut response = response.clone();
        response.resources = Selection::of(response.resources.iter().map(in_words));
        if response.type_url == RUNTIME {
            self.runtime.handle_response(now, &response);
        } else {
            self.envoy.handle_response(now, &response);
        }
    }

    fn handle_timeout(&mut self, now: Duration) {
        self.envoy.handle_timeout(now);
    }

    /// Envoy subscribes to its layers before it requests clusters.
    fn poll_request(&mut self) -> Option<Request> {
        let request = self.runtime.poll_request();
        request.or_else(|| self.envoy.poll_request())
    }

    fn poll_timeout(&self) -> Option<Duration> {
        self.envoy.poll_timeout()
    }
}
