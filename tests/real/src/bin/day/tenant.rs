//! All versions of a tenant's objects, and the document for the newest ones.

use std::net::SocketAddr;
use std::time::Instant;

use serde_json::{Value, json};

/// The path that a tenant blocks and opens.
pub(crate) const GUARDED: &str = "/admin";
/// The header in which the route gives its version to the pod, which returns it.
pub(crate) const VERSION: &str = "x-version";
/// The time that a slow cluster needs for its first health check.
const WARMING_MS: u32 = 800;
/// The timeout of that check. While another cluster hangs, Envoy ACKs no cluster, so a move waits for this timeout and a second.
const CHECK_TIMEOUT_SECONDS: u8 = 2;

/// The objects of a tenant that change independently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Facet {
    Routes,
    Pod,
    Certificate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    InvalidRegex,
    DuplicateDomain,
    WrongKey,
    /// A regex whose program is too large for these Envoys. The control plane does not know their limit.
    LargeRegex,
    HangingHealthCheck,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Routes {
    /// Each backend but the first has a slow health check.
    pub(crate) backend: usize,
    pub(crate) blocked: bool,
}

pub(crate) struct Pod {
    pub(crate) backend: usize,
    pub(crate) address: SocketAddr,
}

pub(crate) struct Certificate {
    pub(crate) chain: String,
    pub(crate) key: String,
    pub(crate) der: Vec<u8>,
}

/// The versions of an object with their times. The number of a version is its index.
pub(crate) type Versions<T> = Vec<(Instant, T)>;

#[derive(Default)]
pub(crate) struct Tenant {
    pub(crate) name: String,
    pub(crate) tls: bool,
    /// `None` before the tenant came, and after it left.
    pub(crate) routes: Versions<Option<Routes>>,
    pub(crate) pods: Versions<Pod>,
    pub(crate) certificates: Versions<Certificate>,
    pub(crate) mistake: Option<Mistake>,
    /// The time and the version of the routes that ended its last mistake.
    pub(crate) repair: Option<(Instant, usize)>,
    /// The time at which its routes last changed to another backend, also by a command. `None` after the incident.
    pub(crate) moved: Option<Instant>,
    /// Only the script changes this tenant.
    pub(crate) reserved: bool,
}

impl Tenant {
    pub(crate) fn domain(&self) -> String {
        format!("{}.example", self.name)
    }

    pub(crate) fn current(&self) -> Option<Routes> {
        self.routes.last()?.1
    }

    /// The time at which the tenant replaced this version. A move does not replace the pod of the old backend.
    pub(crate) fn replaced(&self, facet: Facet, version: usize) -> Option<Instant> {
        match facet {
            Facet::Routes => self.routes.get(version + 1).map(|next| next.0),
            Facet::Certificate => self.certificates.get(version + 1).map(|next| next.0),
            Facet::Pod => {
                let (at, next) = self.pods.get(version + 1)?;
                (next.backend == self.pods[version].1.backend).then_some(*at)
            }
        }
    }

    /// `None` if the tenant has left.
    pub(crate) fn document(&self) -> Option<Value> {
        let (routes, (_, pod)) = (self.current()?, self.pods.last()?);
        let backend = format!("web{}", routes.backend);
        let deny = |path: Value| json!({"path": path, "action": "deny"});
        let mut rules = Vec::from_iter(match self.mistake {
            Some(Mistake::InvalidRegex) => Some(deny(json!({"regex": "/("}))),
            Some(Mistake::LargeRegex) => Some(deny(json!({"regex": "/u/[a-zA-Z0-9_-]{1,32}"}))),
            _ => None,
        });
        rules.extend(routes.blocked.then(|| deny(json!({"prefix": GUARDED}))));
        let headers = json!({VERSION: (self.routes.len() - 1).to_string()});
        rules.push(
            json!({"path": {"prefix": "/"}, "action": {"forward": backend}, "headers": headers}),
        );

        let hangs = self.mistake == Some(Mistake::HangingHealthCheck);
        let (response_ms, timeout_seconds) = if hangs {
            (3_600_000, 250)
        } else {
            (WARMING_MS, CHECK_TIMEOUT_SECONDS)
        };
        let path = format!("/health?late_head={response_ms}");
        let check =
            (routes.backend > 0).then(|| json!({"path": path, "timeout_seconds": timeout_seconds}));
        let mut document = json!({
            "hosts": {"www": {"domain": self.domain(), "rules": rules}},
            "backends": {backend: {"endpoints": [pod.address], "health_check": check}},
        });
        if let Some((_, Certificate { chain, key, .. })) = self.certificates.last() {
            document["certificates"] = json!({"www": {"chain": chain, "key": key}});
            document["hosts"]["www"]["certificate"] = json!("www");
        }
        if self.mistake == Some(Mistake::DuplicateDomain) {
            // The name sorts first, so the order of the hosts does not protect the older one.
            document["hosts"]["copy"] = document["hosts"]["www"].clone();
            document["hosts"]["copy"]["rules"] = json!([deny(json!({"prefix": "/"}))]);
        }
        Some(document)
    }
}
