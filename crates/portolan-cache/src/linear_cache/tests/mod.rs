mod model;
mod publishing;
mod releasing;
mod stress;
mod waking;

use std::sync::Arc;
use std::task::Waker;

use portolan_core::well_known::ENDPOINT;
use portolan_core::{
    Announced, Name, Node, Peer, Publication, Resource, ResourceBuilder, Source,
    SubscriptionChange, View,
};

use super::{LinearCache, LinearCacheReader, LinearCacheWriter};
use crate::test_waker::Wakes;

fn cache() -> (LinearCacheWriter, LinearCacheReader) {
    LinearCache::new(ENDPOINT).split()
}

/// A cache with these resources, which are already announced.
fn cache_of(names: &[&str]) -> (LinearCacheWriter, LinearCacheReader) {
    let (writer, reader) = cache();
    let resources = names.iter().map(|name| resource(name, "1"));
    let _ = writer.replace_all(resources).unwrap();
    (writer, reader)
}

fn resource(name: &str, body: &str) -> ResourceBuilder {
    Resource::builder(ENDPOINT, name, body.as_bytes().to_vec())
}

fn names(names: &[&str]) -> Vec<Name> {
    names.iter().copied().map(Name::from).collect()
}

/// A stream that counts its wake-ups.
struct Stream {
    view: Box<dyn View>,
    wakes: Arc<Wakes>,
}

impl Stream {
    fn open(reader: &LinearCacheReader) -> Self {
        let wakes = Arc::new(Wakes::default());
        let waker = Waker::from(Arc::clone(&wakes));
        let node = Arc::new(Node::new("node"));
        let view = reader.open(&node, &Peer::unknown(), waker).unwrap();
        Self { view, wakes }
    }

    /// Opens a stream with a subscription to these names, or to a wildcard for `*`, and loads.
    fn of(reader: &LinearCacheReader, subscribed: &[&str]) -> Self {
        let mut stream = Self::open(reader);
        match subscribed {
            ["*"] => stream.change_subscription(&[], &[], true),
            subscribed => stream.change_subscription(subscribed, &[], false),
        }
        let _ = stream.view.load();
        stream
    }

    fn change_subscription(&mut self, added: &[&str], removed: &[&str], wildcard: bool) {
        let [added, removed] = [added, removed].map(names);
        let view = &mut self.view;
        view.subscription_changed(&SubscriptionChange::new(
            &ENDPOINT, &added, &removed, wildcard,
        ));
    }

    fn wakes(&self) -> usize {
        self.wakes.count()
    }

    /// Loads the newest resources.
    fn look(&self) -> Vec<(String, String)> {
        contents(&self.view.load().expect("something was published"))
    }
}

fn contents(publication: &Publication) -> Vec<(String, String)> {
    let set = publication.snapshot().set(&ENDPOINT).unwrap();
    let content = |r: &Resource| {
        let body = String::from_utf8(r.body().to_vec()).unwrap();
        (r.name().to_string(), body)
    };
    set.iter().map(content).collect()
}

fn drain(reader: &LinearCacheReader) {
    assert_eq!(reader.announce(usize::MAX), Announced::All);
}
