//! The former names compile, and mean the same as the present ones.

#![expect(deprecated, reason = "the subject of these tests")]

use portolan::cache::{RequestedName, Wanted};
use portolan::core::well_known::{CLUSTER, LISTENER};
use portolan::core::{RefusalKind, StreamErrorKind};
use portolan::prelude::*;
use portolan::server::BoxFuture;

fn translate(name: &&str, _: &String, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    out.only([CLUSTER]).add(&build::eds_cluster(*name))?;
    Ok(())
}

#[test]
fn the_former_types_are_the_present_ones() {
    let kind: RefusalKind = Refusal::denied("no").kind();
    assert_eq!(kind, StreamErrorKind::Denied);
    let _: fn(Wanted<u8>) -> RequestedName<u8> = |name| name;
    let _future: BoxFuture<'_, ()> = Box::pin(async {});
}

#[tokio::test(start_paused = true)]
async fn the_former_constructors_start_a_control_plane_with_the_given_changes()
-> Result<(), BoxError> {
    let (mut has_loop, mut has_server) = (false, false);
    let with_changes = ControlPlane::start_with(
        SnapshotCache::new(NodeCluster::default()),
        translate,
        |publish_loop| {
            has_loop = true;
            publish_loop
        },
        |server| {
            has_server = true;
            server
        },
    );
    assert!(has_loop && has_server);
    for plane in [
        with_changes,
        ControlPlane::start(NodeId::default(), translate),
    ] {
        let group = "edge".to_owned();
        plane.publisher().serve_group(&group);
        plane.publish("web").await?;
        let snapshot =
            portolan::core::SnapshotWriter::get(plane.snapshots(), &group).ok_or("no snapshot")?;
        assert_eq!(snapshot.set(&CLUSTER).map(|set| set.len()), Some(1));
        assert!(snapshot.set(&LISTENER).is_none());
    }
    Ok(())
}
