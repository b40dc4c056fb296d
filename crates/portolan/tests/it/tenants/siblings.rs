//! The virtual hosts and the filter chain that one part names wait together.

use std::net::SocketAddr;
use std::sync::LazyLock;

use portolan::consistency::Checks;
use portolan::consistency::schema::Validator;
use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::types::envoy::config::listener::v3::{FilterChain, Listener};
use portolan::types::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use portolan::types::prost::Message;
use portolan_harness::Identity;

/// The domain, the regex of the only route, and whether the host has a certificate.
type Spec = (&'static str, &'static str, bool);

const HOSTS: Table<Spec> = Table::new("hosts");
const HOST: Part<(VirtualHost, Option<FilterChain>)> = Part::new("host", host);
const INVALID: &str = "/(";

fn host(
    key: &str,
    model: &Reader,
    out: &mut SnapshotBuilder,
) -> Result<(VirtualHost, Option<FilterChain>), BoxError> {
    static IDENTITY: LazyLock<Identity> = LazyLock::new(|| Identity::self_signed("x.test"));
    let (domain, regex, has_tls) = *model.get(HOSTS, key).ok_or("there is no such host")?;
    model.name_virtual_host(key);
    model.name_filter_chain(key);
    let route = build::direct_response("/", 200, "").with_path_regex(regex);
    let served = build::virtual_host(key, [domain], [route]);
    if !has_tls {
        return Ok((served, None));
    }
    let [certificate, secret] = [IDENTITY.chain(), IDENTITY.key()].map(str::to_owned);
    out.add(&build::route_configuration(key, [served]))?
        .add(&build::tls_certificate(key, certificate, secret))?;
    let chain = build::http_filter_chain(&build::http_connection_manager(key))
        .with_name(key)
        .with_server_names([domain])
        .with_tls(&build::downstream_tls(key));
    let redirect = build::virtual_host(key, [domain], [build::https_redirect("/")]);
    Ok((redirect, Some(chain)))
}

struct Plane(ControlPlane<Tables, String>);

impl Plane {
    fn new() -> Self {
        let translator = Tracked::new(|_: &String, model: &Reader, out: &mut SnapshotBuilder| {
            let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
            let sites = model.keys(HOSTS, "");
            let sites = sites.filter_map(|key| model.include_last_good(HOST, key).ok());
            let (hosts, chains): (Vec<_>, Vec<_>) = sites.unzip();
            out.add(&build::route_configuration("http", hosts))?
                .add(&build::http_listener("http", address(8080), "http"))?;
            let chains = Vec::from_iter(chains.into_iter().flatten());
            if !chains.is_empty() {
                out.add(&build::listener("https", address(8443), chains))?;
            }
            Ok(())
        });
        let plane = ControlPlane::builder(NodeCluster::default(), translator)
            .with_checks(Checks::strict().with_schema(Validator::new()))
            .with_publish_loop(|it| it.with_mass_deletion_guard(None))
            .start();
        plane.publisher().serve_group(&"edge".to_owned());
        Self(plane)
    }

    /// Returns the hosts of the HTTP listener, and then those that the HTTPS listener leads to.
    async fn set(&self, hosts: &[(&'static str, Spec)]) -> Vec<(&'static str, VirtualHost)> {
        let edit = |model: &mut Tables| model.replace(HOSTS, hosts.iter().copied());
        self.0.edit(edit).await.unwrap();
        let snapshot = self.snapshot();
        let hosts = |scheme, name: &str| {
            let routes = snapshot.lookup(&well_known::ROUTE, name).present().unwrap();
            let routes = RouteConfiguration::decode(routes.body()).unwrap();
            let mut hosts = routes.virtual_hosts;
            assert!(scheme == "http" || !hosts.is_empty(), "{name} answers 404");
            hosts.sort_by(|a, b| a.name.cmp(&b.name));
            hosts.into_iter().map(move |host| (scheme, host))
        };
        let listener = snapshot.lookup(&well_known::LISTENER, "https").present();
        let chains = listener.map(|it| Listener::decode(it.body()).unwrap().filter_chains);
        let mut chains = Vec::from_iter(chains.into_iter().flatten().map(|it| it.name));
        chains.sort();
        let https = chains.iter().flat_map(|name| hosts("https", name));
        hosts("http", "http").chain(https).collect()
    }

    fn snapshot(&self) -> Snapshot {
        self.0.snapshots().get(&"edge".to_owned()).unwrap()
    }

    /// With a stored snapshot without secrets.
    fn restarted(&self) -> Self {
        let (plane, stored) = (Self::new(), self.snapshot().rebuild([well_known::SECRET]));
        let _ = plane.0.snapshots().set(&"edge".to_owned(), stored.build());
        plane
    }
}

/// The denied edit changes nothing that a request can reach, also after a restart. The neighbour changes, and so does a correction.
async fn assert_waits(before: &[(&'static str, Spec)], denied: &[(&'static str, Spec)]) {
    for has_tls in [false, true] {
        let with = |hosts: &[_], regex| [hosts, &[("ok", ("ok.test", regex, has_tls))]].concat();
        let mut plane = Plane::new();
        plane.set(&with(before, "/")).await;
        for regex in ["/first", "/second", "/restarted"] {
            if regex == "/restarted" {
                plane = plane.restarted();
            }
            let expected = Plane::new().set(&with(before, regex)).await;
            let served = plane.set(&with(denied, regex)).await;
            assert_eq!(served, expected, "{denied:?} {regex}");
            let status = plane.0.part_status(HOST, "ok");
            assert_eq!(status.to_string(), "ACKed by 0 of 0 nodes");
        }
        let corrected = with(&[("a", ("new.test", "/", true))], "/");
        let expected = Plane::new().set(&corrected).await;
        assert_eq!(plane.set(&corrected).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_domain_that_is_denied_for_http_is_not_served_over_https() {
    let (owner, claimant) = (("a", ("a.test", "/", false)), ("b", ("a.test", "/b", true)));
    assert_waits(&[owner], &[owner, claimant]).await;
    for has_tls in [false, true] {
        let before = [owner, ("b", ("b.test", "/", has_tls))];
        assert_waits(&before, &[owner, claimant]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_denied_host_keeps_its_version_when_its_certificate_or_domain_changes_too() {
    for (had_tls, has_tls) in [(false, true), (true, false), (true, true)] {
        for domain in ["a.test", "moved.test"] {
            let denied = ("a", (domain, INVALID, has_tls));
            assert_waits(&[("a", ("a.test", "/", had_tls))], &[denied]).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_takes_the_domain_of_a_denied_one_waits_on_both_listeners() {
    for has_tls in [false, true] {
        let before = [
            ("a", ("a.test", "/", has_tls)),
            ("b", ("b.test", "/", false)),
        ];
        let moved = ("a", ("moved.test", INVALID, has_tls));
        assert_waits(&before, &[moved, ("b", ("a.test", "/", !has_tls))]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_denied_host_does_not_keep_the_chain_of_a_deleted_one() {
    let plane = Plane::new();
    let before = [("a", ("a.test", "/", true)), ("b", ("b.test", "/", true))];
    plane.set(&before).await;
    let served = plane.set(&[("a", ("a.test", INVALID, false))]).await;
    assert!(served.iter().all(|(_, host)| host.name == "a"));
}
