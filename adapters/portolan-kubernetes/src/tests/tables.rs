use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Api;
use kube::runtime::watcher::Config;
use portolan_translator::Follower;
use portolan_translator::tracked::{Table, Tables};
use serde_json::json;
use tokio::time::sleep;

use super::api::{Fault, Server};
use crate::endpoints::SERVICE_LABEL;
use crate::{EndpointTable, KubernetesTables};

/// The function returns the last model.
fn follow(source: KubernetesTables) -> (Follower, impl Fn() -> Tables) {
    let last = Arc::<Mutex<Tables>>::default();
    let shared = Arc::clone(&last);
    let follower = Follower::spawn("tables", source, move |new| *shared.lock().unwrap() = new);
    (follower, move || last.lock().unwrap().clone())
}

#[tokio::test(start_paused = true)]
async fn an_object_is_stored_by_its_namespace_and_name() {
    const SIZES: Table<usize> = Table::new("sizes");
    let server = Server::default();
    let object = json!({"metadata": {"namespace": "0"}, "data": {"a": "", "b": ""}});
    server.collection(0).put("two", object);
    server.collection(0).put("global", json!({}));
    let api = Api::<ConfigMap>::namespaced(server.client(), "0");
    let size = |object: ConfigMap| object.data.unwrap_or_default().len();
    let (follower, model) =
        follow(KubernetesTables::new().with_objects(SIZES, api, Config::default(), size));
    follower.loaded().await;
    assert_eq!(
        Vec::from_iter(model().entries(SIZES, "")),
        [("0/two", &2), ("global", &0)]
    );
}

/// Two watches share the table. Slices change their service, lose their label, and are deleted during faults.
#[tokio::test(start_paused = true)]
async fn after_random_changes_and_faults_the_table_has_the_slices_of_the_server() {
    const SLICES: EndpointTable = EndpointTable::new("slices");
    for seed in 0..20 {
        let (server, mut random) = (Server::default(), fastrand::Rng::with_seed(seed));
        let source = ["0", "1"]
            .into_iter()
            .fold(KubernetesTables::new(), |source, namespace| {
                let api = Api::namespaced(server.client(), namespace);
                source.with_endpoints(SLICES, api, Config::default())
            });
        let (_follower, model) = follow(source);
        let mut expected = BTreeMap::new();
        for port in 0..100 {
            let (namespace, name) = (random.usize(..2), random.u8(..5).to_string());
            let service = random.choice([Some("web"), Some("web2"), None]).flatten();
            expected.remove(&(namespace, name.clone()));
            if random.u8(..4) == 0 {
                server.collection(namespace).delete(&name);
            } else {
                let labels = BTreeMap::from_iter(service.map(|service| (SERVICE_LABEL, service)));
                let slice = json!({
                    "metadata": {"namespace": namespace.to_string(), "labels": labels},
                    "addressType": "IPv4", "endpoints": [], "ports": [{"port": port}],
                });
                server.collection(namespace).put(&name, slice);
                let entry = service.map(|service| (format!("{namespace}/{service}/{name}"), port));
                expected.extend(entry.map(|entry| ((namespace, name), entry)));
            }
            let faults = [Fault::None, Fault::None, Fault::Down, Fault::Expired];
            server.collection(namespace).fault = faults[random.usize(..faults.len())];
            sleep(Duration::from_millis(random.u64(..1000))).await;
        }
        (0..2).for_each(|namespace| server.collection(namespace).fault = Fault::None);
        sleep(Duration::from_secs(40)).await;
        let port = |slice: &EndpointSlice| slice.ports.as_ref().unwrap()[0].port.unwrap();
        let model = model();
        let found = model
            .entries(SLICES.table(), "")
            .map(|(key, slice)| (key.to_owned(), port(slice)));
        assert_eq!(
            BTreeMap::from_iter(found),
            BTreeMap::from_iter(expected.into_values()),
            "seed {seed}"
        );
    }
}
