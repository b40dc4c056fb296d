//! All hosts share a route configuration. A host with a certificate also has a filter chain and routes of its own. Only the
//! hosts whose keys start with `tls-` are not in the shared one.

use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use portolan::consistency::Checks;
use portolan::consistency::schema::Validator;
use portolan::prelude::*;
use portolan::steering::Steering;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::translator::{DebounceConfig, MassDeletionGuard};
use portolan::types::envoy::config::listener::v3::{FilterChain, Listener};
use portolan::types::envoy::config::route::v3::{Route, RouteConfiguration, VirtualHost};
use portolan::types::prost::Message;
use portolan_harness::Identity;

use crate::rounds::Rounds;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Host {
    pub(super) domain: String,
    pub(super) cert: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Rule {
    pub(super) prefix: String,
    pub(super) backend: String,
    /// The checks deny 0.
    pub(super) weight: u32,
}

pub(super) const HOSTS: Table<Host> = Table::new("hosts");
/// By `host/rule`.
pub(super) const RULES: Table<Rule> = Table::new("rules");
/// The port of the only endpoint. The ports below are faults.
pub(super) const BACKENDS: Table<u16> = Table::new("backends");
pub(super) const FAILS: u16 = 1;
pub(super) const DENIED: u16 = 2;
/// The index of an identity.
pub(super) const CERTS: Table<usize> = Table::new("certs");
pub(super) const INVALID: usize = 9;
/// The part succeeds, and the loop denies its secret.
pub(super) const MALFORMED: usize = 8;

/// The name of a host that does not exist. A change of it makes the translator find all holds again, and has no other effect.
pub(super) const NOISE: Table<String> = Table::new("noise");

pub(super) const HOST: Part<Arc<VirtualHost>> = Part::new("host", host);
pub(super) const RULE: Part<Route> = Part::new("rule", rule);
pub(super) const CHAIN: Part<Option<FilterChain>> = Part::new("chain", chain);
pub(super) const BACKEND: Part = Part::new("backend", backend);
pub(super) const ENDPOINTS: Part = Part::new("endpoints", endpoints);
pub(super) const CERT: Part = Part::new("cert", cert);
const HTTP: Part = Part::new("http", http);
const HTTPS: Part = Part::new("https", https);
const NAMES_NOISE: Part = Part::new("noise", noise);

type Out<'a> = &'a mut SnapshotBuilder;

fn address(port: u16) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], port))
}

fn translator() -> Tracked<String> {
    Tracked::new(|_: &String, model: &Reader, out: Out<'_>| {
        out.add(&build::http_listener("http", address(8080), "http"))?;
        model.include(HTTP, "");
        model.include(HTTPS, "");
        model.include(NAMES_NOISE, "");
        Ok(())
    })
}

#[expect(clippy::unnecessary_wraps, reason = "the signature of a part")]
fn noise(_: &str, model: &Reader, _: Out<'_>) -> Result<(), BoxError> {
    if let Some(name) = model.get(NOISE, "") {
        model.name_virtual_host(name);
    }
    Ok(())
}

fn http(_: &str, model: &Reader, out: Out<'_>) -> Result<(), BoxError> {
    let hosts = model.keys(HOSTS, "").filter(|key| !key.starts_with("tls-"));
    let hosts = hosts.filter_map(|key| model.include_last_good(HOST, key).ok());
    out.add(&build::route_configuration(
        "http",
        hosts.map(Arc::unwrap_or_clone),
    ))?;
    Ok(())
}

fn https(_: &str, model: &Reader, out: Out<'_>) -> Result<(), BoxError> {
    let hosts = model.keys(HOSTS, "");
    let chains = Vec::from_iter(hosts.filter_map(|key| model.include_value(CHAIN, key).ok()?));
    if !chains.is_empty() {
        out.add(&build::listener("https", address(8443), chains))?;
    }
    Ok(())
}

fn chain(key: &str, model: &Reader, out: Out<'_>) -> Result<Option<FilterChain>, BoxError> {
    let spec = model.get(HOSTS, key).ok_or("there is no such host")?;
    let Some(cert) = &spec.cert else {
        return Ok(None);
    };
    model.name_filter_chain(key);
    model.include_last_good(CERT, cert)?;
    let host = Arc::unwrap_or_clone(model.include_last_good(HOST, key)?);
    out.add(&build::route_configuration(key, [host]))?;
    let chain = build::http_filter_chain(&build::http_connection_manager(key))
        .with_server_names([&spec.domain])
        .with_tls(&build::downstream_tls(cert));
    Ok(Some(FilterChain {
        name: key.to_owned(),
        ..chain
    }))
}

fn host(key: &str, model: &Reader, _: Out<'_>) -> Result<Arc<VirtualHost>, BoxError> {
    let spec = model.get(HOSTS, key).ok_or("there is no such host")?;
    model.name_virtual_host(key);
    let rules = model.keys(RULES, &format!("{key}/"));
    let routes: Result<Vec<_>, _> = rules.map(|key| model.include_value(RULE, key)).collect();
    Ok(Arc::new(build::virtual_host(key, [&spec.domain], routes?)))
}

fn rule(key: &str, model: &Reader, _: Out<'_>) -> Result<Route, BoxError> {
    let rule = model.get(RULES, key).ok_or("there is no such rule")?;
    if !rule.prefix.starts_with('/') {
        return Err("the prefix must start with /".into());
    }
    model.include(BACKEND, &rule.backend);
    Ok(build::weighted_route(
        &rule.prefix,
        [(&rule.backend, rule.weight)],
    ))
}

fn backend(key: &str, model: &Reader, out: Out<'_>) -> Result<(), BoxError> {
    let port = model.get(BACKENDS, key).filter(|port| **port != FAILS);
    port.ok_or_else(|| format!("the backend {key} is invalid"))?;
    model.include(ENDPOINTS, key);
    out.add(&build::eds_cluster(key))?;
    Ok(())
}

fn endpoints(key: &str, model: &Reader, out: Out<'_>) -> Result<(), BoxError> {
    let port = *model.get(BACKENDS, key).ok_or("there is no such backend")?;
    let mut assignment = build::assignment(key, [address(port)]);
    assignment.endpoints[0].priority = if port == DENIED { 200 } else { 0 };
    out.add(&assignment)?;
    Ok(())
}

fn cert(key: &str, model: &Reader, out: Out<'_>) -> Result<(), BoxError> {
    static IDENTITIES: LazyLock<[Identity; 2]> =
        LazyLock::new(|| ["x.test", "y.test"].map(Identity::self_signed));
    let index = model
        .get(CERTS, key)
        .ok_or("there is no such certificate")?;
    if *index == MALFORMED {
        out.insert(Resource::builder(well_known::SECRET, key, &b"\x0f"[..]))?;
        return Ok(());
    }
    let identity = IDENTITIES.get(*index).ok_or("the key does not fit")?;
    let [chain, secret] = [identity.chain(), identity.key()].map(str::to_owned);
    out.add(&build::tls_certificate(key, chain, secret))?;
    Ok(())
}

pub(super) fn set_host(model: &mut Tables, key: &str, domain: &str, cert: Option<&str>) {
    let (domain, cert) = (domain.to_owned(), cert.map(str::to_owned));
    model.insert(HOSTS, key, Host { domain, cert });
}

pub(super) fn set_rule(model: &mut Tables, key: &str, prefix: &str, backend: &str, weight: u32) {
    let (prefix, backend) = (prefix.to_owned(), backend.to_owned());
    model.insert(
        RULES,
        key,
        Rule {
            prefix,
            backend,
            weight,
        },
    );
}

/// The host, its rule `NAME/all` and its backend have the name of the tenant, and so does the certificate.
pub(super) fn add_tenant(model: &mut Tables, name: &str, cert: Option<usize>) {
    set_host(model, name, &format!("{name}.test"), cert.map(|_| name));
    set_rule(model, &format!("{name}/all"), "/", name, 1);
    model.insert(BACKENDS, name, 9000);
    if let Some(index) = cert {
        model.insert(CERTS, name, index);
    }
}

/// Serves the group `edge`.
pub(super) struct Gateway(pub(super) ControlPlane<Tables, String>, Rounds);

impl Gateway {
    pub(super) fn new(quarantines: bool) -> Self {
        Self::with_guard(quarantines, None)
    }

    pub(super) fn with_guard(quarantines: bool, guard: Option<MassDeletionGuard>) -> Self {
        let at_once = DebounceConfig::default()
            .with_max(Duration::ZERO)
            .with_endpoint_max(Duration::ZERO);
        let rounds = Rounds::default();
        let guard = rounds.counting(guard);
        let mut builder = ControlPlane::builder(NodeCluster::default(), translator())
            .with_checks(Checks::strict().with_schema(Validator::new()))
            .with_publish_loop(move |it| it.with_debounce(at_once).with_mass_deletion_guard(guard));
        if quarantines {
            builder = builder.with_steering(Steering::builder().with_quarantine().with_quorum(1));
        }
        let plane = builder.start();
        plane.publisher().serve_group(&"edge".to_owned());
        Self(plane, rounds)
    }

    /// With the tenants `a` and `b`.
    pub(super) async fn start(cert: Option<usize>) -> Self {
        let gateway = Self::new(false);
        let add = |model: &mut Tables| ["a", "b"].map(|name| add_tenant(model, name, cert));
        gateway.edit(|model| _ = add(model)).await;
        gateway
    }

    pub(super) async fn restarted(&self) -> Self {
        let gateway = Self::new(false);
        let model = self.0.publisher().tables().unwrap();
        gateway.edit(|empty| *empty = model).await;
        gateway
    }

    pub(super) async fn edit(&self, edit: impl FnOnce(&mut Tables)) {
        self.0.edit(edit).await.unwrap();
    }

    /// The number of snapshots that the edit passes to the checks.
    pub(super) async fn rounds(&self, edit: impl FnOnce(&mut Tables)) -> usize {
        self.1.take();
        self.edit(edit).await;
        self.1.take()
    }

    pub(super) async fn serve(&self, group: &str) {
        self.0.publisher().serve_group(&group.to_owned());
        self.0.publisher().flush().await.unwrap();
    }

    pub(super) fn snapshot(&self, group: &str) -> Snapshot {
        self.0.snapshots().get(&group.to_owned()).unwrap()
    }

    /// Each host of the shared route configuration, as its domains and prefixes.
    pub(super) fn hosts(&self, group: &str) -> Vec<String> {
        let snapshot = self.snapshot(group);
        let routes = snapshot
            .lookup(&well_known::ROUTE, "http")
            .present()
            .unwrap();
        let hosts = RouteConfiguration::decode(routes.body())
            .unwrap()
            .virtual_hosts;
        let describe = |host: VirtualHost| {
            use portolan::types::envoy::config::route::v3::route_match::PathSpecifier::Prefix;
            let prefixes =
                host.routes
                    .into_iter()
                    .map(|route| match route.r#match.unwrap().path_specifier {
                        Some(Prefix(prefix)) => prefix,
                        other => format!("{other:?}"),
                    });
            Vec::from_iter(host.domains.into_iter().chain(prefixes)).join(" ")
        };
        let mut hosts = Vec::from_iter(hosts.into_iter().map(describe));
        hosts.sort();
        hosts
    }

    /// Each filter chain of the TLS listener, as its server name and the name of its host or `closed`.
    pub(super) fn chains(&self) -> Vec<String> {
        let snapshot = self.snapshot("edge");
        let listener = snapshot.lookup(&well_known::LISTENER, "https").present();
        let chains = listener.map(|it| Listener::decode(it.body()).unwrap().filter_chains);
        let describe = |chain: FilterChain| {
            let owner = if chain.filters.is_empty() {
                "closed"
            } else {
                &chain.name
            };
            format!(
                "{} {owner}",
                chain.filter_chain_match.unwrap().server_names.join(",")
            )
        };
        let mut chains = Vec::from_iter(chains.into_iter().flatten().map(describe));
        chains.sort();
        chains
    }

    /// The parts in `failed_parts`, as `function key`.
    pub(super) fn failed(&self, group: &str) -> Vec<String> {
        let report = self.0.publisher().last_report(&group.to_owned()).unwrap();
        let failed = report.failed_parts.iter();
        failed
            .map(|it| format!("{} {}", it.part(), it.key()))
            .collect()
    }

    pub(super) fn status<T: PartialEq + Send + Sync + 'static>(
        &self,
        part: Part<T>,
        key: &str,
    ) -> String {
        self.0.part_status(part, key).to_string()
    }
}
