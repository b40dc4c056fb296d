//! Runs the HTTP handler of the guide on tracked translators.

use std::collections::BTreeMap;
use std::convert::Infallible;

use axum::Router;
use axum::routing::put;
use portolan::build::SharedVirtualHost;
use portolan::core::well_known::ROUTE;
use portolan::prelude::*;
use portolan::tracked::{Answer, Part, Question, Reader, Table, Tables, Tracked};
use portolan::translator::{Follower, Polled};
use portolan_harness::Delta;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::JoinHandle;

include!("snippets/put_site.rs");

const SITES: Table<String> = Table::new("sites");

/// The row of a site is its path prefix.
const SITE: Part<SharedVirtualHost> = Part::new("site", |host, model, _| {
    model.name_virtual_host(host);
    let prefix = model.get(SITES, host).ok_or("there is no such site")?;
    if !prefix.starts_with('/') {
        return Err("the prefix must start with /".into());
    }
    let route = build::prefix_route(prefix, "web");
    let host = build::virtual_host(host, [host], [route]);
    Ok(SharedVirtualHost::new(&host))
});

fn gateway(_: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let hosts = model.keys(SITES, "");
    let hosts = hosts.filter_map(|host| model.include_last_good(SITE, host).ok());
    let hosts: Vec<_> = hosts.collect();
    let routes = build::route_configuration("routes", []);
    out.insert(build::route_configuration_from(&routes, &hosts))?;
    Ok(())
}

#[derive(Clone, Default)]
struct Database {
    rows: Arc<Mutex<BTreeMap<String, String>>>,
    fallbacks: Arc<Mutex<BTreeMap<String, Option<String>>>>,
    locks: Arc<Mutex<BTreeMap<String, Arc<Mutex<()>>>>>,
}

impl Database {
    async fn lock(&self, host: &str) -> Result<OwnedMutexGuard<()>, StatusCode> {
        let lock = Arc::clone(self.locks.lock().await.entry(host.to_owned()).or_default());
        lock.try_lock_owned().or(Err(StatusCode::CONFLICT))
    }

    async fn replace(&self, host: &str, row: Option<&str>) -> Option<String> {
        let mut rows = self.rows.lock().await;
        match row {
            Some(row) => rows.insert(host.to_owned(), row.to_owned()),
            None => rows.remove(host),
        }
    }

    async fn write(&self, host: &str, row: Option<&str>) -> Result<(), StatusCode> {
        let former = self.replace(host, row).await;
        if former.as_deref() != row {
            self.fallbacks.lock().await.insert(host.to_owned(), former);
        }
        Ok(())
    }

    async fn forget_fallback(&self, host: &str) -> Result<(), StatusCode> {
        self.fallbacks.lock().await.remove(host);
        Ok(())
    }

    async fn restore_fallback(&self, host: &str) -> Result<(), StatusCode> {
        let fallback = self.fallbacks.lock().await.remove(host);
        if let Some(row) = fallback {
            self.replace(host, row.as_deref()).await;
        }
        Ok(())
    }

    async fn read(self) -> Result<Tables, Infallible> {
        let mut model = Tables::new();
        for (host, row) in self.rows.lock().await.iter() {
            model.insert(SITES, host, row.clone());
        }
        Ok(model)
    }
}

struct Replica {
    plane: ControlPlane<Tables, String>,
    _follower: Follower,
}

impl Replica {
    async fn ask(&self, question: Question) -> Option<Answer> {
        Some(self.plane.publisher().answer(SITE, &question).await)
    }
}

/// An API that needs two proxies.
async fn start(replicas: usize) -> Arc<Api> {
    let mut api = Api {
        database: Database::default(),
        replicas: Vec::new(),
        fleet: Fleet::at_least(2),
    };
    for _ in 0..replicas {
        let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(gateway)).start();
        let database = api.database.clone();
        let source = Polled::every(Duration::from_mins(10), move || database.clone().read());
        let follower = plane.publisher().follow("database", source);
        follower.loaded().await;
        api.replicas.push(Replica {
            plane,
            _follower: follower,
        });
    }
    Arc::new(api)
}

/// The status code, and the row after the request.
async fn call(api: &Arc<Api>, host: &str, body: &str) -> (u16, String) {
    let reply = put_site(State(Arc::clone(api)), Path(host.into()), body.into()).await;
    let row = api.database.rows.lock().await.get(host).cloned();
    (reply.unwrap().0.as_u16(), row.unwrap_or_default())
}

/// A proxy that NACKs routes with the prefix `/rejected`, and does not answer those with `/ignored`.
async fn proxy(replica: &Replica, id: &str) -> JoinHandle<()> {
    let plane = &replica.plane;
    let client = Delta::open_as(plane.xds().ads(), build::node(id, "edge"), &[]).await;
    let mut client = client.unwrap().reading_ahead();
    client.subscribe(&ROUTE, &["routes"]);
    client.accept().await.unwrap();
    answer_routes(client)
}

fn answer_routes(mut client: Delta) -> JoinHandle<()> {
    tokio::spawn(async move {
        while let Ok(Some(response)) = client.responses.message().await {
            let routes = &response.resources[0].resource.as_ref().unwrap().value;
            let has = |prefix| String::from_utf8_lossy(routes).contains(prefix);
            if has("/rejected") {
                client.nack(&response, "invalid");
            } else if !has("/ignored") {
                client.ack(&response);
            }
        }
    })
}

#[test]
fn the_handler_matches_the_guide() {
    let page = include_str!("../../../docs/guide/tracked-translator.md");
    assert!(page.contains(include_str!("snippets/put_site.rs")));
    let _routable: Router<Arc<Api>> = Router::new().route("/sites/{host}", put(put_site));
}

#[tokio::test(start_paused = true)]
async fn the_handler_answers_200_only_with_enough_acks_and_undoes_a_rejected_edit() {
    for replicas in [1, 2] {
        let api = start(replicas).await;
        assert_eq!(call(&api, "shop", "/no-proxy").await.0, 504);
        let _first = proxy(&api.replicas[0], "first").await;
        assert_eq!(call(&api, "shop", "/one-proxy").await.0, 504);
        let _second = proxy(&api.replicas[replicas - 1], "second").await;
        for (body, code, row) in [
            ("/valid", 200, "/valid"),
            ("invalid", 422, "/valid"),
            ("/rejected", 422, "/valid"),
            ("/corrected", 200, "/corrected"),
            ("", 200, ""),
            ("/ignored", 504, "/ignored"),
        ] {
            assert_eq!(
                call(&api, "shop", body).await,
                (code, row.to_owned()),
                "{body:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_edit_that_is_sent_again_after_a_504_can_still_be_undone() {
    let api = start(1).await;
    assert_eq!(call(&api, "shop", "/valid").await.0, 504);
    assert_eq!(call(&api, "shop", "/rejected").await.0, 504);
    let replica = &api.replicas[0].plane;
    let client = Delta::open_as(replica.xds().ads(), build::node("first", "edge"), &[]).await;
    let mut client = client.unwrap().reading_ahead();
    client.subscribe(&ROUTE, &["routes"]);
    let _first = answer_routes(client);
    let (code, row) = call(&api, "shop", "/rejected").await;
    assert_ne!(code, 200);
    assert_eq!(row, "/valid");
}

#[tokio::test(start_paused = true)]
async fn two_edits_that_share_a_nack_get_409_and_block_no_later_one() {
    let api = start(2).await;
    assert_eq!(call(&api, "stays", "/stays").await.0, 504);
    let _first = proxy(&api.replicas[0], "first").await;
    let _second = proxy(&api.replicas[1], "second").await;
    let both = tokio::join!(
        call(&api, "shop", "/valid"),
        call(&api, "blog", "/rejected")
    );
    assert_eq!(both, ((409, String::new()), (409, String::new())));
    assert_eq!(call(&api, "shop", "/valid").await.0, 200);
    assert_eq!(call(&api, "blog", "/rejected").await.0, 422);
}
