use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::Wake;

use portolan_core::well_known::{CLUSTER, ENDPOINT};
use portolan_engine::Variant;

use crate::{Client, Collection, Stream};

const RESOURCES: usize = 2_000;

/// The number of names of each stream, and of the streams that subscribe to the first name.
const NAMES: usize = 10;

/// A snapshot cache with streams that each subscribe to ten clusters and their endpoints, as gRPC clients do.
#[derive(Debug)]
pub struct Sparse {
    collection: Collection,
    streams: Vec<(Stream, Client)>,
    woken: Receiver<usize>,
}

/// Reports the number of its stream.
struct Report(usize, Sender<usize>);

impl Wake for Report {
    fn wake(self: Arc<Self>) {
        let _ = self.1.send(self.0);
    }
}

impl Sparse {
    /// Creates the cache. All streams have ACKed its first publication.
    #[must_use]
    pub fn new(streams: usize) -> Self {
        let (collection, (report, woken)) = (Collection::new(RESOURCES), channel());
        let open = |number| {
            let waker = Arc::new(Report(number, report.clone())).into();
            let mut stream = Stream::open_with(&collection, Variant::Delta, waker);
            let mut client = Client::new(Variant::Delta);
            let index = |at| match at == 0 && number < NAMES {
                true => 0,
                false => 1 + (number + 199 * at) % (RESOURCES - 1),
            };
            for url in [CLUSTER, ENDPOINT] {
                let names = (0..NAMES).map(|at| collection.name(&url, index(at)));
                client.subscribe(&mut stream, &url, names.collect());
            }
            (stream, client)
        };
        Self {
            streams: (0..streams).map(open).collect(),
            collection,
            woken,
        }
    }

    /// Changes the first endpoints, and runs each woken stream until its ACK. Returns the number of sent resources.
    pub fn change(&mut self) -> usize {
        self.collection.change(&ENDPOINT, [0]);
        let follow = |number: usize| {
            let (stream, client) = &mut self.streams[number];
            client.follow(stream)
        };
        self.woken.try_iter().map(follow).sum()
    }
}
