use portolan::prelude::*;
use portolan::steering::Until;
use portolan::tracked::PartState::{Live, Nacked, Pending, Unused, Withheld};
use tokio::time::sleep;

use super::bed::{DEADLINE, Database, Replica, SECOND, SITE};

#[tokio::test(start_paused = true)]
async fn a_site_that_a_rollback_took_is_live_only_after_another_ack() {
    let database = Database::new();
    let replica = Replica::start(&database).await;
    let _proxy = replica.envoy("proxy").await;
    let steering = replica.plane.steering().unwrap();
    let first = steering.status("edge").unwrap().history[0].id;
    let states = || ["stays", "shop"].map(|host| replica.status(host).state());
    database.put("shop", "/shop");
    replica.read().await;
    assert_eq!(states(), [Live, Live]);

    steering
        .rollback("edge", first, Until::Released)
        .await
        .unwrap();
    database.put("blog", "/invalid");
    replica.read().await;
    assert_eq!(states(), [Live, Withheld]);
    let status = replica.status("shop").to_string();
    assert!(
        status.ends_with("the status of the group has the details"),
        "{status}"
    );

    steering.release("edge").await.unwrap();
    sleep(SECOND).await;
    assert_eq!(states(), [Live, Pending]);
    database.put("blog", "/blog");
    replica.read().await;
    assert_eq!(states(), [Live, Live]);
}

#[tokio::test(start_paused = true)]
async fn a_correction_does_not_get_the_equal_nack_of_a_neighbour() {
    let database = Database::new();
    let replica = Replica::start(&database).await;
    let _proxy = replica.envoy("proxy").await;
    for (host, row, shop) in [
        ("shop", "/invalid", Nacked),
        ("blog", "/invalid", Nacked),
        ("shop", "/shop", Withheld),
        ("blog", "/blog", Live),
    ] {
        database.put(host, row);
        replica.read().await;
        assert_eq!(replica.status("shop").state(), shop, "{host} {row}");
        assert_eq!(replica.status("stays").state(), Live);
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_site_does_not_get_the_nack_of_a_deleted_neighbour() {
    let database = Database::new();
    let replica = Replica::start(&database).await;
    let proxy = replica.envoy("proxy").await;
    database.delete("stays");
    database.put("shop", "/shop");
    database.put("blog", "/invalid");
    replica.read().await;

    proxy.set_answering(false);
    database.delete("blog");
    replica.read().await;
    let status = replica.status("shop");
    assert_eq!(status.state(), Withheld, "{status}");
    assert!(status.rejection.is_none());
}

#[tokio::test(start_paused = true)]
async fn each_part_gets_only_its_own_entry_of_a_nack() {
    let database = Database::new();
    let replica = Replica::start(&database).await;
    let _proxy = replica.envoy("proxy").await;
    database.put("blog", "invalid-blog");
    database.put("shop", "invalid-shop");
    replica.read().await;
    for host in ["blog", "shop"] {
        assert_eq!(
            replica.status(host).rejection.unwrap().message(),
            format!("Error adding/updating cluster(s) invalid-{host}: no file invalid-{host}.pem")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_a_removal_is_not_accepted_after_a_revert() {
    let database = Database::new();
    database.put("shop", "old");
    let replica = Replica::start(&database).await;
    let proxy = replica.envoy("proxy").await;
    proxy.set_answering(false);
    database.put("shop", "new");
    replica.read().await;
    let scope = WaitScope::all().with_removal_of(["old"]);
    let revert = async {
        sleep(SECOND).await;
        database.put("shop", "old");
        replica.read().await;
        proxy.set_answering(true);
    };
    let (report, ()) = tokio::join!(replica.plane.publisher().wait(scope, DEADLINE), revert);
    let report = report.unwrap();
    assert!(!report.is_accepted());
    let group = report.get(&"edge".to_owned()).unwrap();
    assert_eq!(group.kept_clusters(), ["old".into()]);
}

#[tokio::test(start_paused = true)]
async fn a_deleted_site_is_not_unused_until_an_arriving_proxy_has_answered() {
    let database = Database::new();
    database.put("shop", "/shop");
    let replica = Replica::start(&database).await;
    let _proxy = replica.envoy("proxy").await;
    database.delete("shop");
    replica.read().await;
    assert_eq!(replica.status("shop").state(), Unused);

    let arriving = replica.connect("arriving", "envoy", false).await;
    assert_eq!(replica.status("shop").state(), Withheld);
    arriving.set_answering(true);
    sleep(SECOND).await;
    assert_eq!(replica.status("shop").state(), Unused);
}

#[tokio::test(start_paused = true)]
async fn a_verdict_waits_for_a_later_envoy_but_not_for_a_later_grpc_client() {
    for (user_agent, expected) in [("gRPC Go", Live), ("envoy", Pending)] {
        let database = Database::new();
        let replica = Replica::start(&database).await;
        let proxy = replica.envoy("proxy").await;
        proxy.set_answering(false);
        database.put("shop", "/shop");
        replica.read().await;
        let arrival = async {
            sleep(SECOND).await;
            let later = replica.connect("later", user_agent, false).await;
            proxy.set_answering(true);
            later
        };
        let verdict = replica
            .plane
            .publisher()
            .wait_for_part(SITE, "shop", DEADLINE);
        let (status, _later) = tokio::join!(verdict, arrival);
        assert_eq!(status.unwrap().state(), expected);
    }
}

/// A write to the disk holds a correction in the same way, for a moment.
#[tokio::test(start_paused = true)]
async fn a_late_nack_is_no_verdict_on_a_correction_that_steering_holds() {
    let database = Database::new();
    let replica = Replica::start(&database).await;
    let proxy = replica.envoy("proxy").await;
    proxy.set_answering(false);
    database.put("shop", "/invalid");
    replica.read().await;
    let steering = replica.plane.steering().unwrap();
    let invalid = steering.status("edge").unwrap().history[0].id;
    database.put("shop", "/shop");
    replica.read().await;
    let rollback = steering.rollback("edge", invalid, Until::Released);
    rollback.await.unwrap();
    proxy.set_answering(true);
    sleep(SECOND).await;

    database.put("shop", "/corrected");
    replica.read().await;
    let publisher = replica.plane.publisher();
    let status = publisher.wait_for_part(SITE, "shop", DEADLINE).await;
    assert_eq!(status.unwrap().state(), Withheld);
}
