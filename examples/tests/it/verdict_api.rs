//! Runs the HTTP handler of the guide on tracked translators.

use axum::Router;
use axum::routing::put;
use portolan::core::well_known::ROUTE;
use portolan::tracked::{Reader, Tracked};
use portolan_harness::Delta;
use tokio::task::JoinHandle;

include!("snippets/put_site.rs");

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

/// A proxy that NACKs routes with the prefix `/rejected`, and does not answer those with `/ignored`.
async fn proxy(plane: &ControlPlane<Tables, String>, id: &str) -> JoinHandle<()> {
    let client = Delta::open_as(plane.xds().ads(), build::node(id, "edge"), &[]).await;
    let mut client = client.unwrap().reading_ahead();
    client.subscribe(&ROUTE, &["routes"]);
    client.accept().await.unwrap();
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
    let _routable: Router<Api> = Router::new().route("/sites/{host}", put(put_site));
}

#[tokio::test(start_paused = true)]
async fn the_handler_answers_200_only_for_a_change_that_enough_proxies_have_acked() {
    let plane = ControlPlane::builder(NodeCluster::default(), Tracked::new(gateway)).start();
    let api = Api {
        publisher: plane.publisher().clone(),
        site: SITE,
    };
    let put = async |body: &str| {
        let answer = put_site(State(api.clone()), Path("shop".into()), body.into()).await;
        answer.unwrap().0.as_u16()
    };
    assert_eq!(put("/no-proxy").await, 504);
    let _first = proxy(&plane, "first").await;
    assert_eq!(put("/one-proxy").await, 504);
    let _second = proxy(&plane, "second").await;
    for (body, code) in [
        ("/valid", 200),
        ("invalid", 422),
        ("/rejected", 422),
        ("/corrected", 200),
        ("", 200),
        ("/ignored", 504),
    ] {
        assert_eq!(put(body).await, code, "{body:?}");
    }
}
