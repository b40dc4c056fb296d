//! Groups that clients create.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use portolan::ControlPlane;
use portolan::core::well_known::CLUSTER;
use portolan::core::{NodeId, Peer, ResourceError, SnapshotBuilder, StreamError};
use portolan_tests::{Sotw, TestError};
use tokio::time::sleep;
use tonic::service::interceptor::InterceptedService;
use tonic::{Code, Request};

/// The translated groups, in order.
type Order = Mutex<Vec<String>>;

fn plane() -> ControlPlane<Order, String> {
    let translate = |order: &Order, group: &String, _: &mut SnapshotBuilder| {
        order.lock().expect("no panic").push(group.clone());
        Ok::<_, ResourceError>(())
    };
    ControlPlane::builder(NodeId::default(), translate)
        .with_publish_loop(|publish_loop| publish_loop.with_concurrency(1))
        .with_server(|server| server.with_peer(|call| call.get().cloned().unwrap_or_default()))
        .start()
}

async fn open(plane: &ControlPlane<Order, String>, port: u16, id: &str) -> Result<Sotw, TestError> {
    let peer = Peer::unknown().with_address(([10, 0, 0, 1], port).into());
    let service = InterceptedService::new(plane.xds().ads(), move |mut call: Request<()>| {
        call.extensions_mut().insert(peer.clone());
        Ok(call)
    });
    Ok(Sotw::open(service, id, &[CLUSTER]).await?)
}

#[tokio::test(start_paused = true)]
async fn b62_invented_nodes_of_a_connection_delay_another_node_by_one_translation()
-> Result<(), TestError> {
    let plane = plane();
    let order = Arc::new(Order::default());
    plane.publish(Arc::clone(&order)).await?;
    // The first translation waits for this lock until all groups are queued.
    let (release, released) = std::sync::mpsc::channel::<()>();
    let (locked, is_locked) = std::sync::mpsc::channel();
    let held = Arc::clone(&order);
    std::thread::spawn(move || drop((held.lock(), locked.send(()), released.recv())));
    is_locked.recv()?;
    let mut streams = Vec::new();
    for number in 0..40 {
        streams.push(open(&plane, 1, &format!("invented-{number}")).await?);
    }
    let mut real = open(&plane, 2, "real").await?;
    while plane.snapshots().total_streams() < 41 {
        tokio::task::yield_now().await;
    }
    // The publish loop queues the last group before its worker goes on.
    tokio::task::yield_now().await;
    drop(release);
    real.next().await?;
    let order = order.lock().expect("no panic");
    assert!(
        order.iter().take(3).any(|group| group == "real"),
        "{order:?}"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn the_streams_of_a_group_can_be_closed() -> Result<(), TestError> {
    let plane = plane();
    let (mut moved, _other) = (open(&plane, 1, "a").await?, open(&plane, 1, "b").await?);
    sleep(Duration::from_millis(1)).await;
    let error = StreamError::unavailable("moved");
    assert_eq!(
        plane
            .xds()
            .close_streams(&error, |stream| stream.group() == Some("a")),
        1
    );
    assert_eq!(
        moved.next().await.map_err(|status| status.code()),
        Err(Code::Unavailable)
    );
    Ok(())
}
