//! One publication for many streams: all converge, a client that never reads delays no other, and shared content is
//! encoded once.

use std::time::Duration;

use portolan::core::internal::encoded_chunks;
use portolan::core::{Resource, SnapshotBuilder, well_known::CLUSTER};
use portolan_tests::{Delta, Sotw, TestControlPlane, TestError, connect};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tonic::transport::Channel;

use crate::own_process;

const GROUP: &str = "fleet";

/// Many more resources than fit into one chunk.
const RESOURCES: usize = 1_000;

/// Only ends a test that hangs. One publication sends 500 MB to all clients, which can take a busy machine more than 30 s.
const HANG: Duration = Duration::from_mins(5);

/// A client with its own task that reads and ACKs, and reports its newest version.
struct Client {
    version: watch::Receiver<String>,
    task: JoinHandle<()>,
}

impl Client {
    async fn sotw(channel: Channel) -> Result<Self, TestError> {
        let mut stream = Sotw::open(channel, GROUP, &[CLUSTER]).await?;
        let (tell, version) = watch::channel(String::new());
        let task = tokio::spawn(async move {
            // Much time may pass between two publications.
            while let Ok(Some(response)) = stream.responses.message().await {
                stream.ack(&response);
                tell.send_replace(response.version_info);
            }
        });
        Ok(Self { version, task })
    }

    /// Waits for a complete response with this version.
    async fn reach(&mut self, version: &str) -> Result<(), TestError> {
        let marked = format!("{version}*");
        let reached = self.version.wait_for(|version| *version == marked);
        tokio::time::timeout(HANG, reached).await??;
        Ok(())
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Resources of 500 bytes each. All differ, and `revision` changes one of them.
fn fill(out: &mut SnapshotBuilder, revision: usize) -> Result<(), TestError> {
    for i in 0..RESOURCES {
        let mut body = vec![0; 500];
        body[..8].copy_from_slice(&i.to_be_bytes());
        if i == RESOURCES / 2 {
            body[8..16].copy_from_slice(&revision.to_be_bytes());
        }
        out.insert(Resource::builder(CLUSTER, format!("cluster-{i:05}"), body))?;
    }
    Ok(())
}

/// One test in a process of its own, because it counts what the whole process encodes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_streams_converge_and_share_one_encoding() -> Result<(), TestError> {
    if own_process::has_run("fan_out::all_streams_converge_and_share_one_encoding") {
        return Ok(());
    }
    let plane = TestControlPlane::start(GROUP).await?;
    plane.publish(|out| fill(out, 0))?;

    // This client has its own connection, sends a request, and never reads.
    let stalled = Sotw::open(connect(plane.address()).await?, GROUP, &[CLUSTER]).await?;

    let mut clients = open_clients(&plane, 10).await?;
    let few = count_encodings(&plane, &mut clients, 1).await?;
    let further = portolan_cases::count(990) as usize;
    clients.extend(open_clients(&plane, further).await?);
    let many = count_encodings(&plane, &mut clients, 2).await?;
    assert_eq!(few, 1, "one resource changed, so one chunk is encoded anew");
    assert_eq!(
        many, few,
        "encodings do not depend on the number of streams"
    );

    // A burst of publications. Clients may skip some, but must end with the last one.
    for revision in 3..50 {
        plane.publish(|out| fill(out, revision))?;
    }
    reach_newest(&plane, &mut clients).await?;
    drop(stalled);

    delta_streams_share_too(&plane).await
}

async fn open_clients(plane: &TestControlPlane, count: usize) -> Result<Vec<Client>, TestError> {
    let mut clients = Vec::new();
    let mut channel = connect(plane.address()).await?;
    for i in 1..=count {
        clients.push(Client::sotw(channel.clone()).await?);
        if i % 100 == 0 {
            channel = connect(plane.address()).await?;
        }
    }
    reach_newest(plane, &mut clients).await?;
    Ok(clients)
}

async fn reach_newest(plane: &TestControlPlane, clients: &mut [Client]) -> Result<(), TestError> {
    let newest = plane.version(&CLUSTER).ok_or("published")?;
    for client in clients {
        client.reach(&newest).await?;
    }
    Ok(())
}

/// Publishes a change, waits until every client has read it, and returns the number of chunks that were encoded for it.
async fn count_encodings(
    plane: &TestControlPlane,
    clients: &mut [Client],
    revision: usize,
) -> Result<u64, TestError> {
    let before = encoded_chunks();
    plane.publish(|out| fill(out, revision))?;
    reach_newest(plane, clients).await?;
    Ok(encoded_chunks() - before)
}

async fn delta_streams_share_too(plane: &TestControlPlane) -> Result<(), TestError> {
    let mut streams = Vec::new();
    for _ in 0..20 {
        streams.push(Delta::open(connect(plane.address()).await?, GROUP, &[CLUSTER]).await?);
    }
    let before = encoded_chunks();
    for stream in &mut streams {
        let response = stream.next().await?;
        assert_eq!(response.resources.len(), RESOURCES);
        stream.ack(&response);
    }
    let first = encoded_chunks() - before;
    assert!(
        first <= RESOURCES.div_ceil(64) as u64,
        "{first} chunks for {RESOURCES} resources"
    );

    plane.publish(|out| fill(out, 1_000))?;
    for stream in &mut streams {
        let response = stream.next().await?;
        let names: Vec<_> = response.resources.iter().map(|r| r.name.as_str()).collect();
        assert_eq!(names, ["cluster-00500"]);
    }
    Ok(())
}
