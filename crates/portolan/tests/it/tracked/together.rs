//! The tracked translator with gates, sources and steering.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use portolan::prelude::*;
use portolan::tracked::Tables;
use portolan::translator::{Feed, Gate, GateError, ModelSource, Proposal};
use tokio::sync::{mpsc, oneshot};

use super::bed::{Bed, LISTENER, SERVICE, SITES, SLICES, model};

#[derive(Debug)]
struct KeepListeners;

impl Gate<String> for KeepListeners {
    fn check(&self, proposal: &Proposal<'_, String>) -> Result<(), GateError> {
        let mut changed = proposal.upserts().map(Resource::type_url);
        match proposal.previous().is_some() && changed.any(|url| *url == well_known::LISTENER) {
            true => Err(GateError::new("listeners are frozen")),
            false => Ok(()),
        }
    }
}

#[tokio::test]
async fn a_gate_denies_the_whole_snapshot_and_the_changed_parts_show_it() {
    let bed = Bed::start(|builder| builder.with_gate(KeepListeners)).await;
    let denied = bed.plane.edit(|model| {
        model.insert(SITES, "mail", 8005);
        model.insert(SLICES, "inbox/0", 9001);
    });
    assert!(denied.await.is_err());
    let withheld = |part, key| bed.plane.part_status(part, key).withheld;
    let reason = Some("denied by a gate: listeners are frozen".into());
    assert_eq!(withheld(LISTENER, "mail"), reason);
    assert_eq!(withheld(SERVICE, "inbox"), reason);
    assert_eq!(withheld(SERVICE, "cart"), None);

    let changes = bed.changes(|model| model.insert(SITES, "mail", 8001));
    assert_eq!(changes.await, ["endpoints inbox"]);
    assert_eq!(withheld(SERVICE, "inbox"), None);
}

/// Blames each changed listener until a file exists.
#[derive(Debug)]
struct NeedsFile(Arc<AtomicBool>);

impl Gate<String> for NeedsFile {
    fn check(&self, proposal: &Proposal<'_, String>) -> Result<(), GateError> {
        if proposal.previous().is_none() || self.0.load(Ordering::Relaxed) {
            return Ok(());
        }
        let mut changed = proposal.upserts();
        match changed.find(|resource| *resource.type_url() == well_known::LISTENER) {
            Some(listener) => {
                let culprit = (well_known::LISTENER, listener.name().clone());
                Err(GateError::new("no such file").with_culprit(culprit, None))
            }
            None => Ok(()),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_unrelated_edit_checks_the_culprit_of_a_gate_again_after_a_minute() {
    let has_file = Arc::new(AtomicBool::new(false));
    let gate = NeedsFile(Arc::clone(&has_file));
    let bed = Bed::start(|builder| builder.with_gate(gate)).await;
    bed.changes(|model| model.insert(SITES, "mail", 8005)).await;
    has_file.store(true, Ordering::Relaxed);

    let changes = bed.changes(|model| model.insert(SLICES, "inbox/0", 9001));
    assert_eq!(changes.await, ["endpoints inbox"]);
    tokio::time::sleep(Duration::from_secs(61)).await;
    let changes = bed.changes(|model| model.insert(SLICES, "inbox/0", 9002));
    assert_eq!(changes.await, ["endpoints inbox", "listener mail"]);
}

/// Applies each port to its own tables, and answers when it has passed them on.
struct Ports(mpsc::Receiver<(u16, oneshot::Sender<()>)>);

impl ModelSource for Ports {
    type Model = Tables;

    async fn watch(&mut self, feed: &mut Feed<Tables>) -> Result<Infallible, BoxError> {
        let mut tables = model();
        loop {
            let (port, done) = self.0.recv().await.ok_or("closed")?;
            tables.insert(SLICES, "inbox/0", port);
            let copy = tables.clone();
            feed.update(|| Ok::<_, BoxError>(copy)).await;
            done.send(()).unwrap();
        }
    }
}

#[tokio::test]
async fn a_changed_key_of_a_source_runs_one_part() {
    let bed = Bed::start(|builder| builder).await;
    let (ports, receiver) = mpsc::channel(1);
    let _follower = bed.plane.publisher().follow("ports", Ports(receiver));
    bed.calls();
    for port in [9001, 9002] {
        let (done, is_done) = oneshot::channel();
        ports.send((port, done)).await.unwrap();
        is_done.await.unwrap();
        bed.plane.publisher().flush().await.unwrap();
        assert_eq!(bed.calls(), ["service inbox"]);
    }
}

#[cfg(feature = "steering")]
#[tokio::test]
async fn endpoints_of_a_part_follow_the_model_during_a_rollback() {
    use portolan::steering::{Steering, Until};
    use portolan::tracked::Tracked;

    use super::bed::{differences, group};

    let plane = ControlPlane::builder(NodeId::default(), Tracked::new(group))
        .with_steering(Steering::builder())
        .start();
    let (steering, b) = (plane.steering().unwrap(), "b".to_owned());
    plane.publisher().serve_group(&b);
    plane.publish(model()).await.unwrap();
    let first = plane.snapshots().get(&b).unwrap();
    plane
        .edit(|model| model.insert(SITES, "mail", 8005))
        .await
        .unwrap();
    let previous = steering.status("b").unwrap().history[1].id;
    steering
        .rollback("b", previous, Until::ModelChanges)
        .await
        .unwrap();
    plane
        .edit(|model| model.insert(SLICES, "inbox/0", 9001))
        .await
        .unwrap();
    assert_eq!(
        differences(&first, &plane.snapshots().get(&b).unwrap()),
        ["endpoints inbox"]
    );
}
