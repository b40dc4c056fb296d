//! The kinds of streams, and the measured steps for each.
//!
//! One resource changes, and three streams with all resources receive it. A *push* is all the work of a stream's task after a
//! wake-up: the comparison, the response with its encoded parts, and the check for further changes. The first stream encodes the
//! changed resource and reads its references for the others. One stream then ACKs, and changes its subscription by one name.
//!
//! Streams "in order" have `Transitions::Ordered`, and are the reference for the cost of safe transitions. An "ACK with skipped
//! names" is what remains for the session if the gRPC server recognises the encoded names of the previous request.

use bytes::Bytes;
use portolan_benches::{Client, Collection, Linear, Mux, Sparse, Stream, Wants};
use portolan_core::TypeUrl;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LOCALITY_ENDPOINT};
use portolan_engine::Variant;
use portolan_engine::internal::Request;

use crate::{Growth, count, count_beside};

/// A kind of stream.
pub(crate) struct Shape {
    name: &'static str,
    variant: Variant,
    url: TypeUrl,
    wants: Wants,
    push: Growth,
    acknowledgement: Growth,
    request: Growth,
}

pub(crate) const SHAPES: &[Shape] = &[
    Shape {
        name: "delta, wildcard",
        variant: Variant::Delta,
        url: CLUSTER,
        wants: Wants::Wildcard,
        push: Growth::Flat,
        acknowledgement: Growth::Flat,
        request: Growth::Flat,
    },
    Shape {
        name: "delta, all named",
        variant: Variant::Delta,
        url: ENDPOINT,
        wants: Wants::Named,
        push: Growth::Flat,
        acknowledgement: Growth::Flat,
        request: Growth::Flat,
    },
    Shape {
        name: "delta, one glob",
        variant: Variant::Delta,
        url: LOCALITY_ENDPOINT,
        wants: Wants::Glob,
        push: Growth::Flat,
        acknowledgement: Growth::Flat,
        request: Growth::Flat,
    },
    Shape {
        name: "SotW partial, wildcard",
        variant: Variant::Sotw,
        url: ENDPOINT,
        wants: Wants::Wildcard,
        push: Growth::Flat,
        acknowledgement: Growth::Flat,
        request: Growth::Flat,
    },
    Shape {
        name: "SotW partial, all named",
        variant: Variant::Sotw,
        url: ENDPOINT,
        wants: Wants::Named,
        push: Growth::Flat,
        acknowledgement: Growth::Names,
        request: Growth::Names,
    },
    Shape {
        name: "SotW full state, wildcard",
        variant: Variant::Sotw,
        url: CLUSTER,
        wants: Wants::Wildcard,
        push: Growth::Chunks,
        acknowledgement: Growth::Flat,
        request: Growth::Chunks,
    },
    Shape {
        name: "SotW full state, all named",
        variant: Variant::Sotw,
        url: CLUSTER,
        wants: Wants::Named,
        push: Growth::Chunks,
        acknowledgement: Growth::Names,
        request: Growth::Names,
    },
];

/// Changes one resource and publishes the snapshot.
pub(crate) fn publication(collection: &mut Collection) {
    let middle = collection.size() / 2;
    collection.change(&CLUSTER, [middle]);
    count("publication of one change", Growth::Flat, || {
        collection.change(&CLUSTER, [middle]);
    });
}

/// Changes one resource and finds its referrers.
pub(crate) fn referrers(collection: &mut Collection) {
    let middle = collection.size() / 2;
    assert_eq!(collection.referrers(middle), 1, "a cluster refers to it");
    let what = "publication of one change, and who refers to it";
    let referrers = count(what, Growth::Flat, || {
        collection.change(&CLUSTER, [middle]);
        collection.referrers(middle)
    });
    assert_eq!(referrers, 1, "a cluster refers to it");
}

/// Changes one resource in a linear cache, which wakes ten of a thousand streams.
pub(crate) fn linear(linear: &mut Linear) {
    linear.change();
    let _ = linear.announce();
    linear.look();
    count("linear cache: upsert", Growth::Flat, || linear.change());
    let announce = || linear.announce();
    count(
        "linear cache: wake-up of ten streams",
        Growth::Flat,
        announce,
    );
    assert_eq!(linear.look(), 10, "streams were woken");
}

/// Changes the endpoints of ten streams. Here the number of the other streams grows, and not that of the resources.
pub(crate) fn sparse(sparse: &mut Sparse) {
    sparse.change();
    let what = "sparse: a change and its ACKs, for 10 of n/10 streams";
    assert_eq!(
        count(what, Growth::Flat, || sparse.change()),
        10,
        "resources were sent"
    );
}

/// Changes one resource in a part of a union with two streams.
pub(crate) fn union(mux: &mut Mux) {
    let set = |stream: usize, mux: &Mux| {
        let publication = mux.load(stream).expect("it is published");
        let set = publication.snapshot().set(&ENDPOINT);
        set.expect("the parts speak for it").id()
    };
    mux.change();
    (0..2).for_each(|stream| drop(mux.load(stream)));
    let before = set(0, mux);
    mux.change();
    // Publishing copies the array of chunks.
    let chunks = Growth::Chunks;
    count("mux cache: a change in a union, merged", chunks, || {
        drop(mux.load(0));
    });
    count(
        "mux cache: the same for a further stream",
        Growth::Flat,
        || {
            drop(mux.load(1));
        },
    );
    assert_ne!(set(0, mux), before, "it changed");
    assert_eq!(set(0, mux), set(1, mux), "both are shown one value");
}

/// The first request of each kind of stream with a wildcard or names.
pub(crate) fn connections(collection: &Collection) {
    let shapes = SHAPES.iter().filter(|shape| shape.wants != Wants::Glob);
    shapes.for_each(|shape| shape.connect(collection));
    for (name, variant) in [("delta", Variant::Delta), ("SotW", Variant::Sotw)] {
        // The first clients encode the resources for all others.
        for _ in 0..2 {
            envoy(collection, variant)();
        }
        let what = format!("{name}, like Envoy: connect");
        count(&what, Growth::Connection, envoy(collection, variant));
    }
}

/// The start of an Envoy. It requests the endpoints of all clusters before it ACKs the clusters.
fn envoy(collection: &Collection, variant: Variant) -> impl FnOnce() -> Stream {
    let mut client = Client::new(variant);
    let clusters = client.also(&CLUSTER, Wants::Wildcard.names(collection));
    let endpoints = client.also(&ENDPOINT, shuffled(collection.names()));
    move || {
        let mut stream = Stream::open(collection, variant);
        stream.ask(clusters);
        assert_eq!(stream.ask(endpoints).resources.len(), collection.size());
        stream
    }
}

fn shuffled(names: &[Bytes]) -> Vec<Bytes> {
    let name = |i: usize| names[i * 7919 % names.len()].clone();
    (0..names.len()).map(name).collect()
}

impl Shape {
    pub(crate) fn run(&self, collection: &mut Collection) {
        // With a subscription to all clusters, the stream has to check whether a publication needs a transition.
        let steps = self.url == CLUSTER && self.wants == Wants::Wildcard;
        if steps {
            let name = &format!("{}, in order", self.name);
            let open = Stream::open_ordered;
            self.run_as(&Row { name, beside: None }, open, collection);
        }
        let beside = steps.then_some("in order");
        let name = self.name;
        self.run_as(&Row { name, beside }, Stream::open, collection);
    }

    fn run_as(
        &self,
        row: &Row<'_>,
        open: fn(&Collection, Variant) -> Stream,
        collection: &mut Collection,
    ) {
        let mut streams = [0; 3].map(|_| self.open(collection, open));
        // The streams were just opened at the first change. From the second change on, the cost is constant.
        let middle = collection.size() / 2;
        collection.change(&self.url, [middle]);
        for (stream, client) in &mut streams {
            let response = stream.push();
            stream.tell(client.acknowledge(&response));
        }
        collection.change(&self.url, [middle]);
        let [(first, _), (further, client), (last, _)] = &mut streams;
        row.count("push to the first stream", self.push, || first.push());
        let response = row.count("push to a further stream", self.push, || further.push());
        // This drops the previous set.
        let growth = Growth::Chunks;
        row.count("push to the last stream", growth, || last.push());
        let request = client.acknowledge(&response);
        row.count("acknowledgement", self.acknowledgement, || {
            further.tell(request);
        });

        let name = collection.name(&self.url, middle);
        if self.wants == Wants::Named {
            let request = client.without(&self.url, &name);
            row.count("one name less", self.request, || further.tell(request));
        }
        let request = client.also(&self.url, vec![name]);
        row.count("one name more", self.request, || further.ask(request));
    }

    /// A further client connects, and receives all resources. Like Envoy, it does not sort its names.
    fn connect(&self, collection: &Collection) {
        let _others = [0; 2].map(|_| {
            let mut stream = Stream::open(collection, self.variant);
            stream.ask(self.first_request(collection))
        });
        let request = self.first_request(collection);
        let (response, mut stream) = count(
            &format!("{}: connect", self.name),
            Growth::Connection,
            || {
                let mut stream = Stream::open(collection, self.variant);
                (stream.ask(request), stream)
            },
        );
        if self.wants == Wants::Named
            && let Request::Sotw(mut ack) = Client::new(self.variant).acknowledge(&response)
        {
            ack.repeated_names = Some(collection.size());
            let what = format!("{}: ACK with skipped names", self.name);
            count(&what, Growth::Flat, || stream.tell(ack.into()));
        }
    }

    fn first_request(&self, collection: &Collection) -> Request {
        Client::new(self.variant).also(&self.url, shuffled(&self.wants.names(collection)))
    }

    fn open(
        &self,
        collection: &Collection,
        open: fn(&Collection, Variant) -> Stream,
    ) -> (Stream, Client) {
        let mut stream = open(collection, self.variant);
        let mut client = Client::new(self.variant);
        let names = self.wants.names(collection);
        let answered = client.subscribe(&mut stream, &self.url, names);
        assert_eq!(answered, collection.size(), "all of it is sent");
        (stream, client)
    }
}

/// The names of the steps, and the reference steps whose cost they must not exceed.
struct Row<'a> {
    name: &'a str,
    beside: Option<&'a str>,
}

impl Row<'_> {
    fn count<T>(&self, what: &str, growth: Growth, step: impl FnOnce() -> T) -> T {
        let Self { name, beside } = self;
        // The memory that the last stream frees is random.
        let beside = beside.filter(|_| !what.ends_with("last stream"));
        let beside = beside.map(|beside| format!("{name}, {beside}: {what}"));
        count_beside(&format!("{name}: {what}"), beside.as_deref(), growth, step)
    }
}
