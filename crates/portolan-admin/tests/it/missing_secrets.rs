//! Secrets that a node requests and does not get, or NACKs.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use portolan_admin::Admin;
use portolan_cache::SnapshotCache;
use portolan_core::node_hash::NodeCluster;
use portolan_core::well_known::SECRET;
use portolan_core::{ResourceBuilder, ResourceError, SnapshotBuilder};
use portolan_harness::Sotw;
use portolan_resources::{TypedResource as _, build};
use portolan_server::{Callbacks, RejectedResource, StreamInfo, XdsServer};
use portolan_translator::internal::{GroupWatch, PublishLoop};
use serde_json::Value;
use tokio::time::sleep;

use crate::bed::Bed;
use crate::incidents::in_steps;
use crate::notes::{ack_all, notes, proxy};

/// A listener that uses one secret, and the published secrets.
fn resources(used: &str, published: &[&str]) -> Vec<ResourceBuilder> {
    let mut listener = build::tcp_listener("https", ([127, 0, 0, 1], 1).into(), "web");
    let tls = build::transport_socket("tls", &build::downstream_tls(used));
    listener.filter_chains[0].transport_socket = Some(tls);
    let mut all = vec![listener.to_resource()];
    for name in published {
        all.push(build::tls_certificate(*name, "chain", "private").to_resource());
    }
    all
}

async fn node(bed: &Bed) -> Value {
    bed.json("/api/v1/nodes/n").await
}

#[tokio::test(start_paused = true)]
async fn a_node_is_behind_while_it_lacks_the_secret_of_a_listener() {
    let bed = Bed::new();
    bed.publish("edge", resources("cert", &["cert"]));
    let mut client = proxy(&bed, "n").await;
    client.subscribe(&SECRET, &["cert", "on-demand.example"]);
    ack_all(&mut client).await;
    assert_eq!(node(&bed).await["state"], "latest");

    bed.publish("edge", resources("other", &["cert"]));
    client.subscribe(&SECRET, &["other"]);
    ack_all(&mut client).await;
    let reason = "waits for the source of SDS other, which is not published, but the listener https needs it";
    assert_eq!(node(&bed).await["state"], "behind");
    assert_eq!(node(&bed).await["reason"], reason);
    let progress = bed.json("/api/v1/progress").await;
    assert_eq!(progress["waiting"]["first"][0]["reason"], reason);
    assert_eq!(progress["waiting"]["first"][0]["code"], "waits_for_secrets");

    bed.publish("edge", resources("other", &["other"]));
    ack_all(&mut client).await;
    assert_eq!(node(&bed).await["state"], "latest");
}

#[tokio::test(start_paused = true)]
async fn the_nack_of_a_secret_fails_a_command_unless_only_a_draining_listener_uses_it() {
    let bed = Bed::new();
    bed.publish("edge", resources("bad", &["bad", "cert", "on-demand"]));
    let mut client = proxy(&bed, "n").await;
    let nacked = async || bed.json("/api/v1/progress").await["nacked"]["count"].clone();
    client.subscribe(&SECRET, &["bad"]);
    let response = client.next().await.unwrap();
    client.nack(&response, "invalid key");
    ack_all(&mut client).await;
    assert_eq!(nacked().await, 1);

    bed.publish("edge", resources("cert", &["bad", "cert", "on-demand"]));
    client.subscribe(&SECRET, &["cert"]);
    ack_all(&mut client).await;
    let progress = bed.json("/api/v1/progress").await;
    assert_eq!(progress["acked"], 1, "{progress}");
    assert!(notes(&progress).contains(&"nodes NACK a secret that only a draining listener uses"));
    assert_eq!(
        node(&bed).await["reason"],
        "SDS NACK: invalid key; only a draining listener uses this secret"
    );

    client.subscribe(&SECRET, &["on-demand"]);
    let response = client.next().await.unwrap();
    client.nack(&response, "invalid key");
    ack_all(&mut client).await;
    assert_eq!(nacked().await, 1);
}

#[tokio::test(start_paused = true)]
async fn the_nack_of_a_secret_points_to_the_certs_of_envoy_only_while_envoy_watches_its_files() {
    let bed = Bed::new();
    let mut client = proxy(&bed, "n").await;
    client.subscribe(&SECRET, &["cert"]);
    let no_directory = "unable to add filesystem watch for file /none/: No such file or directory";
    for (secret, error, has_hint) in [
        (
            build::watched_tls_certificate("cert", "/tls"),
            "invalid",
            true,
        ),
        (
            build::tls_certificate("cert", "chain", "private"),
            "invalid",
            false,
        ),
        (
            build::watched_tls_certificate("cert", "/none"),
            no_directory,
            false,
        ),
    ] {
        bed.publish("edge", [secret.to_resource()]);
        loop {
            let response = client.next().await.unwrap();
            if response.type_url == SECRET.as_str() {
                client.nack(&response, error);
                break;
            }
            client.ack(&response);
        }
        ack_all(&mut client).await;
        let node = node(&bed).await;
        assert_eq!(node["state"], "nacking");
        let reason = node["reason"].as_str().unwrap();
        assert_eq!(reason.ends_with("check its /certs"), has_hint, "{reason}");
    }
}

/// Whether a rollout fails that moves the listener from a secret to `other`, which is never published.
async fn fails_rollout_from(first: &'static str) -> bool {
    let (watch, watched) = GroupWatch::channel();
    let cache = SnapshotCache::new(NodeCluster::default()).with_publications(3, SystemTime::now);
    let (snapshots, reader) = cache.with_observer(Arc::new(watch)).split();
    let steered = Arc::new(in_steps().start(snapshots.clone(), reader));
    let xds = XdsServer::builder(Arc::<_>::clone(&steered) as _).build();
    let translate = |used: &&'static str, _: &String, out: &mut SnapshotBuilder| {
        for resource in resources(used, &["cert"]) {
            out.insert(resource)?;
        }
        Ok::<_, ResourceError>(())
    };
    let (publisher, publish_loop) =
        PublishLoop::builder(translate, Arc::clone(&steered) as _, watched).build();
    publish_loop.spawn();
    let bed = Bed {
        routes: Admin::new(&xds).routes(),
        snapshots,
        xds,
    };
    publisher.publish(first).await.unwrap();
    let mut canary = proxy(&bed, "canary").await;
    canary.subscribe(&SECRET, &[first]);
    ack_all(&mut canary).await;

    publisher.publish("other").await.unwrap();
    ack_all(&mut canary).await;
    canary.subscribe(&SECRET, &["other"]);
    for _ in 0..20 {
        ack_all(&mut canary).await;
    }
    let status = steered.steering().status("edge").unwrap();
    assert!(status.rollout.is_none(), "{status:?}");
    status.served != status.model
}

#[tokio::test(start_paused = true)]
async fn a_missing_secret_fails_only_a_rollout_that_leaves_a_served_one() {
    assert!(fails_rollout_from("cert").await);
    assert!(!fails_rollout_from("missing-too").await);
}

/// The names in each call.
#[derive(Debug, Default)]
struct Rejections(Mutex<Vec<Vec<String>>>);

impl Callbacks for Rejections {
    fn rejected(&self, _: &StreamInfo, resources: &[RejectedResource]) {
        let names = resources.iter().map(|resource| resource.name.to_string());
        self.0.lock().unwrap().push(names.collect());
    }
}

fn bed_with_callback() -> (Bed, Arc<Rejections>) {
    let (snapshots, reader) = SnapshotCache::new(NodeCluster::default()).split();
    let calls = Arc::new(Rejections::default());
    let builder = XdsServer::builder(Arc::new(reader));
    let xds = builder.with_callbacks(Arc::clone(&calls)).build();
    let bed = Bed {
        routes: Admin::new(&xds).routes(),
        snapshots,
        xds,
    };
    (bed, calls)
}

fn publish_key(bed: &Bed, key: &'static str) {
    let secret = build::tls_certificate("cert", "chain", key);
    bed.publish("edge", [secret.to_resource()]);
}

#[tokio::test(start_paused = true)]
async fn edits_of_a_rejected_sotw_secret_cause_no_further_callback() {
    let (bed, calls) = bed_with_callback();
    publish_key(&bed, "valid");
    let mut node = build::node("n", "edge");
    node.user_agent_name = "envoy".to_owned();
    let opened = Sotw::open_as(bed.xds.ads(), node, &[]).await;
    let mut client = opened.unwrap().reading_ahead();
    client.subscribe(&SECRET, &["cert"]);
    client.accept().await.unwrap();
    publish_key(&bed, "invalid");
    let response = client.next().await.unwrap();
    client.nack(&response, "invalid key");
    sleep(Duration::from_millis(1)).await;

    // The next edit arrives before each NACK.
    publish_key(&bed, "first edit");
    for key in ["second edit", "third edit"] {
        let response = client.next().await.unwrap();
        publish_key(&bed, key);
        sleep(Duration::from_millis(1)).await;
        client.nack(&response, "invalid key");
    }
    client.next().await.unwrap();
    assert_eq!(*calls.0.lock().unwrap(), [["cert"]]);
}

#[tokio::test(start_paused = true)]
async fn a_callback_gets_a_nacked_resource_only_while_it_is_published() {
    let (bed, calls) = bed_with_callback();
    let publish = |key| publish_key(&bed, key);
    publish("first");
    let mut client = proxy(&bed, "n").await;
    client.subscribe(&SECRET, &["cert"]);
    ack_all(&mut client).await;

    publish("replaced before the NACK");
    let response = client.next().await.unwrap();
    publish("second");
    sleep(Duration::from_millis(1)).await;
    client.nack(&response, "invalid key");
    ack_all(&mut client).await;
    assert!(calls.0.lock().unwrap().is_empty());

    publish("invalid");
    let response = client.next().await.unwrap();
    client.nack(&response, "invalid key");
    ack_all(&mut client).await;
    assert_eq!(*calls.0.lock().unwrap(), [["cert"]]);
    publish("third");
    ack_all(&mut client).await;
    assert_eq!(*calls.0.lock().unwrap(), [vec!["cert"], vec![]]);
}
