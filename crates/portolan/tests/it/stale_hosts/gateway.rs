//! A gateway whose chains and hosts refuse clients by name, and a client that tries a request against its snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use portolan::prelude::*;
use portolan::tracked::{Part, Reader, Table, Tables, Tracked};
use portolan::translator::{DebounceConfig, PublishError};
use portolan::types::envoy::config::listener::v3::{FilterChain, Listener, filter};
use portolan::types::envoy::config::route::v3::{
    Route, RouteConfiguration, VirtualHost, route::Action, route_match::PathSpecifier,
};
use portolan::types::envoy::extensions::filters::http::rbac::v3::Rbac;
use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::{
    HttpConnectionManager, http_filter,
};
use portolan::types::prost::Message;

pub(super) type Clients = BTreeSet<&'static str>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Mistake {
    /// The part of the host fails.
    Fails,
    /// The checks deny the host.
    Denied,
    /// The part below the host fails, and the host takes its last good result.
    RuleFails,
}

pub(super) const MISTAKES: [Mistake; 3] = [Mistake::Fails, Mistake::Denied, Mistake::RuleFails];

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Site {
    pub(super) blocked: Clients,
    pub(super) mistake: Option<Mistake>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Shared {
    /// The clients that each chain refuses, by its server name. The chain `*` has no match.
    pub(super) chains: BTreeMap<&'static str, Clients>,
    /// The clients that each host refuses.
    pub(super) in_hosts: Clients,
    pub(super) stat_prefix: u8,
    pub(super) has_unnamed_hosts: bool,
}

/// By domain.
pub(super) const SITES: Table<Site> = Table::new("sites");
pub(super) const SHARED: Table<Shared> = Table::new("shared");
pub(super) const SITE: Part<VirtualHost> = Part::new("site", site);
const BLOCKS: Part<Vec<Route>> = Part::new("blocks", blocks);

fn blocks(domain: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<Vec<Route>, BoxError> {
    let site = model.get(SITES, domain).ok_or("there is no such site")?;
    let shared = model.get(SHARED, "").ok_or("there are no settings")?;
    if site.mistake == Some(Mistake::RuleFails) {
        return Err("the rule is invalid".into());
    }
    let clients = site.blocked.union(&shared.in_hosts);
    Ok(clients
        .map(|client| build::direct_response(format!("/{client}"), 403, ""))
        .collect())
}

fn site(domain: &str, model: &Reader, _: &mut SnapshotBuilder) -> Result<VirtualHost, BoxError> {
    if !model.get(SHARED, "").unwrap().has_unnamed_hosts {
        model.name_virtual_host(domain);
    }
    let site = model.get(SITES, domain).ok_or("there is no such site")?;
    if site.mistake == Some(Mistake::Fails) {
        return Err("the site is invalid".into());
    }
    let mut routes = model.include_last_good(BLOCKS, domain)?;
    routes.push(build::direct_response("/", 200, ""));
    if site.mistake == Some(Mistake::Denied) {
        routes.push(build::direct_response("/", 200, "").with_path_regex("/("));
    }
    Ok(build::virtual_host(domain, [domain], routes))
}

/// The number at the start of a group's name is the most hosts that it gets.
pub(super) fn domains_of<'a>(group: &str, all: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let allowed = &["a.test", "b.test", "c.test", "*"][..group[..1].parse().unwrap()];
    all.filter(|domain| allowed.contains(domain)).collect()
}

/// The RBAC filter has a policy for each refused client. Only [`status`] evaluates it.
pub(super) fn chain(server_name: &str, routes: &str, blocked: &Clients, stats: u8) -> FilterChain {
    let policy = |client: &&str| {
        (
            (*client).to_owned(),
            build::rbac_policy([build::authenticated(*client)]),
        )
    };
    let rbac = build::rbac(blocked.iter().map(policy));
    let mut manager = build::http_connection_manager(routes).with_filter("rbac", &rbac);
    manager.stat_prefix = format!("http{stats}");
    let chain = build::http_filter_chain(&manager);
    if server_name == "*" {
        return chain;
    }
    chain.with_server_names([server_name])
}

pub(super) fn address() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 8080))
}

#[expect(clippy::ptr_arg, reason = "the signature of a group's function")]
fn translate(group: &String, model: &Reader, out: &mut SnapshotBuilder) -> Result<(), BoxError> {
    let shared = model.get(SHARED, "").ok_or("there are no settings")?;
    let failing =
        |domain| build::virtual_host(domain, [domain], [build::direct_response("/", 500, "")]);
    let include = |domain| {
        model
            .include_last_good(SITE, domain)
            .unwrap_or_else(|_| failing(domain))
    };
    let hosts = domains_of(group, model.keys(SITES, ""))
        .into_iter()
        .map(include);
    let chains = shared.chains.iter();
    let chains = chains.map(|(name, blocked)| chain(name, "routes", blocked, shared.stat_prefix));
    out.add(&build::route_configuration("routes", hosts))?
        .add(&build::listener("ingress", address(), chains))?;
    Ok(())
}

pub(super) struct Gateway(pub(super) ControlPlane<Tables, String>);

impl Gateway {
    /// Without a model.
    pub(super) fn of(translator: Tracked<String>, groups: &[&str]) -> Self {
        let immediately = DebounceConfig::default().with_max(Duration::ZERO);
        let plane = ControlPlane::builder(NodeCluster::default(), translator)
            .with_publish_loop(|stages| stages.with_debounce(immediately))
            .start();
        for group in groups {
            plane.publisher().serve_group(&(*group).to_owned());
        }
        Self(plane)
    }

    /// With four valid sites behind one chain that refuses `eve`.
    pub(super) async fn start(groups: &[&str]) -> Self {
        let gateway = Self::of(Tracked::new(translate), groups);
        let first = |model: &mut Tables| {
            for domain in ["a.test", "b.test", "c.test", "*"] {
                model.insert(SITES, domain, Site::default());
            }
            let chains = [("*", Clients::from(["eve"]))].into();
            model.insert(
                SHARED,
                "",
                Shared {
                    chains,
                    ..Shared::default()
                },
            );
        };
        gateway.edit(first).await.unwrap();
        gateway
    }

    /// With the stored snapshot of one group, and without a model.
    pub(super) fn restarted(&self, group: &str) -> Self {
        let gateway = Self::of(Tracked::new(translate), &[]);
        let _ = gateway
            .0
            .snapshots()
            .set(&group.to_owned(), self.snapshot(group));
        gateway.0.publisher().serve_group(&group.to_owned());
        gateway
    }

    pub(super) async fn edit(
        &self,
        edit: impl FnOnce(&mut Tables),
    ) -> Result<(), PublishError<String>> {
        self.0.edit(edit).await.map(drop)
    }

    pub(super) async fn serve(&self, group: &str) {
        self.0.publisher().serve_group(&group.to_owned());
        self.0.publisher().flush().await.unwrap();
    }

    pub(super) fn model(&self) -> Tables {
        self.0.publisher().tables().unwrap()
    }

    pub(super) fn snapshot(&self, group: &str) -> Snapshot {
        self.0.snapshots().get(&group.to_owned()).unwrap()
    }

    /// The status of a request whose server name is its domain, or 0 if the connection is closed.
    pub(super) fn get(&self, group: &str, domain: &str, client: &str) -> u32 {
        status(&self.snapshot(group), domain, domain, client).unwrap_or(0)
    }
}

pub(super) fn edit_site(model: &mut Tables, domain: &str, edit: impl FnOnce(&mut Site)) {
    let mut site = model.get(SITES, domain).cloned().unwrap_or_default();
    edit(&mut site);
    model.insert(SITES, domain, site);
}

pub(super) fn set_mistake(model: &mut Tables, domain: &str, mistake: Option<Mistake>) {
    edit_site(model, domain, |site| site.mistake = mistake);
}

pub(super) fn edit_shared(model: &mut Tables, edit: impl FnOnce(&mut Shared)) {
    let mut shared = model.get(SHARED, "").cloned().unwrap_or_default();
    edit(&mut shared);
    model.insert(SHARED, "", shared);
}

/// The status that Envoy would return. `None` if it closes the connection.
pub(super) fn status(
    snapshot: &Snapshot,
    server_name: &str,
    domain: &str,
    client: &str,
) -> Option<u32> {
    use portolan::types::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::RouteSpecifier;

    let listener = snapshot
        .lookup(&well_known::LISTENER, "ingress")
        .present()?;
    let chains = Listener::decode(listener.body()).unwrap().filter_chains;
    let names = |chain: &FilterChain| {
        chain
            .filter_chain_match
            .clone()
            .unwrap_or_default()
            .server_names
    };
    let exact = chains.iter().find(|chain| names(chain) == [server_name]);
    let chain = exact.or_else(|| chains.iter().find(|chain| names(chain).is_empty()))?;
    let Some(filter::ConfigType::TypedConfig(manager)) = &chain.filters.first()?.config_type else {
        panic!("the filter has no configuration");
    };
    let manager = HttpConnectionManager::decode(&manager.value[..]).unwrap();
    let Some(http_filter::ConfigType::TypedConfig(rbac)) = &manager.http_filters[0].config_type
    else {
        panic!("the RBAC filter has no configuration");
    };
    let rules = Rbac::decode(&rbac.value[..])
        .unwrap()
        .rules
        .unwrap_or_default();
    if rules.policies.contains_key(client) {
        return Some(403);
    }

    let Some(RouteSpecifier::Rds(rds)) = manager.route_specifier else {
        panic!("the routes are inline");
    };
    let routes = snapshot
        .lookup(&well_known::ROUTE, &rds.route_config_name)
        .present()?;
    let hosts = RouteConfiguration::decode(routes.body())
        .unwrap()
        .virtual_hosts;
    let with_domain = |domain: &str| {
        hosts
            .iter()
            .find(|host| host.domains.iter().any(|own| own == domain))
    };
    let host = with_domain(domain).or_else(|| with_domain("*"));
    for route in host.into_iter().flat_map(|host| &host.routes) {
        if let Some(PathSpecifier::Prefix(prefix)) = &route.r#match.as_ref()?.path_specifier
            && format!("/{client}").starts_with(prefix)
            && let Some(Action::DirectResponse(response)) = &route.action
        {
            return Some(response.status);
        }
    }
    Some(404)
}
