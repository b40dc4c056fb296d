//! Clients that connect and disconnect during publications, beside clients that stay.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use portolan::core::{StreamError, well_known::CLUSTER};
use portolan::server::{Admission, AdmissionRequest};
use portolan_tests::{Delta, Sotw, Stream};
use tokio::task::JoinSet;
use tonic::Code;

use crate::faults::plane::{Plane, follow_until, publish};

const CLIENTS: usize = 200;

/// Denies every other node, after it let other tasks run.
#[derive(Debug)]
struct EveryOther;

impl Admission for EveryOther {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        let number: usize = request.node().id().parse().unwrap_or_default();
        tokio::task::yield_now().await;
        match number.is_multiple_of(2) {
            true => Ok(()),
            false => Err(StreamError::denied("every other")),
        }
    }
}

/// The life of one client: it opens a stream, is denied or reads responses, and disconnects at some stage. A
/// publication for another node follows.
async fn connect_and_leave(plane: &Plane, number: usize, round: usize) {
    let node = number.to_string();
    let opened = Sotw::open(plane.transport(), &node, &[CLUSTER]).await;
    let mut stream = opened.expect("the server sends headers before it decides");
    match (round + number / 2) % 4 {
        // It does not wait for a response.
        0 => {}
        1 => {
            let Stream {
                requests,
                mut responses,
                ..
            } = stream;
            drop(requests);
            while let Ok(Some(_)) = responses.message().await {}
        }
        _ if number.is_multiple_of(2) => {
            let first = stream.next().await.expect("it is admitted");
            stream.ack(&first);
        }
        _ => {
            let refused = stream.next().await.expect_err("it is not admitted");
            assert_eq!(refused.code(), Code::PermissionDenied);
        }
    }
    let neighbour = (number + 1) % CLIENTS;
    plane.publish(&neighbour.to_string(), round);
}

/// Fault: a publication to a stream that was just closing crashed the control plane.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn b56_publishing_while_streams_close_does_not_affect_other_streams() {
    const ROUNDS: usize = 8;

    let plane = Arc::new(Plane::build(|xds| xds.with_admission(Arc::new(EveryOther))));
    for number in 0..CLIENTS {
        plane.publish(&number.to_string(), 0);
    }
    let done = Arc::new(AtomicBool::new(false));
    let publisher = tokio::task::spawn_blocking({
        let (plane, done) = (Arc::clone(&plane), Arc::clone(&done));
        move || {
            let mut revision = 0;
            while !done.load(Ordering::SeqCst) {
                revision += 1;
                plane.publish(&(revision % CLIENTS).to_string(), revision);
                std::thread::yield_now();
            }
        }
    });
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        let plane = Arc::clone(&plane);
        clients.spawn(async move {
            for round in 0..ROUNDS {
                connect_and_leave(&plane, number, round).await;
            }
        });
    }
    clients.join_all().await;
    done.store(true, Ordering::SeqCst);
    publisher.await.expect("the publisher did not panic");
    plane.drained().await;
    plane.ends.check(CLIENTS * ROUNDS);
}

/// Fault: the end of a delta stream cancelled the subscription of another stream with the same number, and a client
/// that disconnected in the middle of a response crashed the server.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn b94_a_cut_delta_stream_does_not_affect_the_other_streams_of_its_node() {
    const ROUNDS: usize = 20;
    const EACH: usize = 50;

    let plane = Plane::build(|xds| xds);
    let revisions = Arc::new(AtomicUsize::new(0));
    let next = |revisions: &AtomicUsize| 1 + revisions.fetch_add(1, Ordering::SeqCst);
    plane.publish("n", 0);
    let opened = Sotw::open(plane.transport(), "n", &[CLUSTER]).await;
    let mut steady = opened.expect("it is served");
    let reached = follow_until(&mut steady, 0).await;
    reached.expect("it is served");
    for _ in 0..ROUNDS {
        let mut leaving = JoinSet::new();
        for number in 0..EACH {
            let (transport, writer) = (plane.transport(), plane.writer.clone());
            let revisions = Arc::clone(&revisions);
            leaving.spawn(async move {
                let opened = Delta::open(transport, "n", &[CLUSTER]).await;
                let mut stream = opened.expect("it is served");
                for _ in 0..number % 3 {
                    stream.next().await.expect("it is served");
                    publish(&writer, "n", next(&revisions));
                }
            });
        }
        leaving.join_all().await;
        let last = next(&revisions);
        plane.publish("n", last);
        let reached = follow_until(&mut steady, last).await;
        reached.expect("it goes on");
        while plane.xds.streams() > 1 {
            tokio::task::yield_now().await;
        }
        assert_eq!(plane.writer.streams(&"n".to_owned()), 1);
    }
    drop(steady);
    plane.drained().await;
    plane.ends.check(ROUNDS * EACH + 1);
}
