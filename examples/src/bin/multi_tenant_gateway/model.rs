//! The document that a tenant writes, and the tables that hold its objects.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use portolan::tracked::{Table, Tables};
use serde::{Deserialize, Serialize};

// Each key is `tenant/name`. The translator resolves names below the tenant, so a reference cannot reach another one.
pub(crate) const HOSTS: Table<Host> = Table::new("hosts");
pub(crate) const HEALTH_CHECKS: Table<Option<HealthCheck>> = Table::new("health checks");
pub(crate) const ADDRESSES: Table<Vec<SocketAddr>> = Table::new("addresses");
pub(crate) const CERTIFICATES: Table<Certificate> = Table::new("certificates");

/// The arguments of the program, under the empty key.
pub(crate) const SETTINGS: Table<Settings> = Table::new("settings");

#[derive(Clone, Debug, PartialEq, clap::Args)]
pub(crate) struct Settings {
    /// The address on which the proxies accept HTTP.
    #[arg(long, default_value = "127.0.0.1:10080")]
    pub(crate) http: SocketAddr,
    /// The address on which the proxies accept HTTPS.
    #[arg(long, default_value = "127.0.0.1:10443")]
    pub(crate) https: SocketAddr,
    /// The tenant `shop` owns the domain `shop.ZONE`, and all domains below it.
    #[arg(long, default_value = "example")]
    pub(crate) zone: String,
}

/// All objects of one tenant, by their names.
#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Tenant {
    hosts: BTreeMap<String, Host>,
    backends: BTreeMap<String, Backend>,
    certificates: BTreeMap<String, Certificate>,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Host {
    pub(crate) domain: String,
    /// With a certificate, HTTP only redirects to HTTPS.
    pub(crate) certificate: Option<String>,
    /// Networks such as `10.0.0.0/8`. If there are any, the host serves only their clients, and only over HTTPS. Hosts with
    /// different networks can share a domain.
    #[serde(default)]
    pub(crate) clients: Vec<String>,
    /// The first rule that matches applies.
    pub(crate) rules: Vec<Rule>,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Rule {
    pub(crate) path: PathMatch,
    pub(crate) action: Action,
    /// Headers that the backend receives.
    #[serde(default)]
    pub(crate) headers: BTreeMap<String, String>,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum PathMatch {
    /// Whole segments: `/api` matches `/api/users`, but not `/apis`.
    Prefix(String),
    Exact(String),
    Regex(String),
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
    /// To the backend with this name.
    Forward(String),
    Deny,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
struct Backend {
    endpoints: Vec<SocketAddr>,
    health_check: Option<HealthCheck>,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct HealthCheck {
    pub(crate) path: String,
    pub(crate) timeout_seconds: u8,
}

/// Both fields are PEM.
#[derive(Clone, Deserialize, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Certificate {
    pub(crate) chain: String,
    pub(crate) key: String,
}

impl Tenant {
    /// The addresses of all its backends, each in one spelling.
    pub(crate) fn endpoints(&self) -> BTreeSet<SocketAddr> {
        let all = self
            .backends
            .values()
            .flat_map(|backend| &backend.endpoints);
        all.map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()))
            .collect()
    }

    pub(crate) fn differs_in_one_host(&self, other: &Self) -> bool {
        let names = BTreeSet::from_iter(self.hosts.keys().chain(other.hosts.keys()));
        let differs = |name: &&String| self.hosts.get(*name) != other.hosts.get(*name);
        names.into_iter().filter(differs).count() == 1
    }

    /// Inserts a host, or removes it for `None`. Returns the former one.
    pub(crate) fn replace_host(&mut self, name: &str, host: Option<Host>) -> Option<Host> {
        match host {
            Some(host) => self.hosts.insert(name.to_owned(), host),
            None => self.hosts.remove(name),
        }
    }

    /// Replaces the objects of the tenant `name`. Only the parts that read a changed object run again.
    pub(crate) fn write(self, name: &str, model: &mut Tables) {
        // Endpoints have their own table, because they change most often.
        let (mut checks, mut addresses) = (BTreeMap::new(), BTreeMap::new());
        for (name, backend) in self.backends {
            checks.insert(name.clone(), backend.health_check);
            addresses.insert(name, backend.endpoints);
        }
        replace(model, HOSTS, name, self.hosts);
        replace(model, HEALTH_CHECKS, name, checks);
        replace(model, ADDRESSES, name, addresses);
        replace(model, CERTIFICATES, name, self.certificates);
    }
}

/// The names of a tenant's objects in one table.
pub(crate) fn names<V>(model: &Tables, table: Table<V>, tenant: &str) -> Vec<String>
where
    V: PartialEq + Send + Sync + 'static,
{
    let prefix = format!("{tenant}/");
    let entries = model.entries(table, &prefix);
    entries
        .map(|(key, _)| key[prefix.len()..].to_owned())
        .collect()
}

fn replace<V>(model: &mut Tables, table: Table<V>, tenant: &str, objects: BTreeMap<String, V>)
where
    V: PartialEq + Send + Sync + 'static,
{
    for name in names(model, table, tenant) {
        if !objects.contains_key(&name) {
            model.remove(table, format!("{tenant}/{name}"));
        }
    }
    for (name, object) in objects {
        model.insert(table, format!("{tenant}/{name}"), object);
    }
}
