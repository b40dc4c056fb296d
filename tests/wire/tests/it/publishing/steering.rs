use std::time::Duration;

use portolan::core::well_known::CLUSTER;
use portolan::prelude::*;
use portolan::steering::{Steering, Until};
use portolan::translator::WaitScope;
use portolan_tests::Delta;

fn translate(port: &u16, _: &String, out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
    out.add(&build::strict_dns_cluster("web", "example.org", *port))
        .map(drop)
}

#[tokio::test(start_paused = true)]
async fn a_wait_does_not_succeed_while_a_rollback_withholds_the_model() {
    let plane = ControlPlane::builder(NodeId::default(), translate)
        .with_steering(Steering::builder())
        .start();
    let steering = plane.steering().unwrap();
    let is_accepted = async || {
        let wait = plane
            .publisher()
            .wait(WaitScope::all(), Duration::from_secs(5));
        wait.await.unwrap().is_accepted()
    };
    plane.publish(1).await.unwrap();
    let mut client = Delta::open(plane.xds().routes(), "edge", &[CLUSTER])
        .await
        .unwrap();
    let first = client.next().await.unwrap();
    client.ack(&first);
    tokio::spawn(async move {
        while let Ok(response) = client.next().await {
            client.ack(&response);
        }
    });
    let good = steering.status("edge").unwrap().model;
    plane.publish(2).await.unwrap();
    assert!(is_accepted().await);

    steering
        .rollback("edge", good, Until::Released)
        .await
        .unwrap();
    for (port, is_served) in [(3, false), (1, true), (4, false)] {
        plane.publish(port).await.unwrap();
        assert_eq!(is_accepted().await, is_served, "port {port}");
    }
    steering.release("edge").await.unwrap();
    assert!(is_accepted().await);
}
