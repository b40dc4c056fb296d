//! One version of a host with its own filter chain, routes, certificate and backend.

use std::net::SocketAddr;
use std::sync::Arc;

use portolan_tests::{Authority, Identity, TestError};
use rcgen::{CertificateParams, CustomExtension};
use serde_json::{Value, json};

use crate::tenant::VERSION;

/// The host that each tenant keeps all day.
pub(super) const OWNER: &str = "owner";
/// The clients of that host. The probes come from the first network.
const OWNED_NETWORKS: &[&str] = &["127.0.0.0/8", "2001:db8::/32"];

/// The TLS feature extension of RFC 7633, and its value for `status_request`.
const TLS_FEATURE: &[u64] = &[1, 3, 6, 1, 5, 5, 7, 1, 24];
const STATUS_REQUEST: &[u8] = &[0x30, 0x03, 0x02, 0x01, 0x05];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    InvalidRegex,
    WrongKey,
    /// The domain of the tenant's [`OWNER`], for these networks.
    Collision(&'static [&'static str]),
    /// A regex whose program is too large for these Envoys. The control plane does not know their limit.
    LargeRegex,
    /// A certificate that requires an OCSP response. The checks do not read this extension.
    MustStaple,
}

impl Mistake {
    /// The mistakes of one pass, besides [`MustStaple`](Self::MustStaple).
    pub(super) const PASS: [Self; 8] = [
        Self::InvalidRegex,
        Self::WrongKey,
        Self::Collision(OWNED_NETWORKS),
        Self::Collision(&["127.1.2.3/8"]),
        Self::Collision(&["10.0.0.0/8", "127.0.0.0/8"]),
        Self::Collision(&["2001:DB8:0::1/32"]),
        Self::LargeRegex,
        Self::LargeRegex,
    ];

    pub(super) fn reaches_envoy(self) -> bool {
        matches!(self, Self::LargeRegex | Self::MustStaple)
    }

    /// The edit that makes this mistake, or corrects it.
    pub(super) fn edit(self) -> Edit {
        match self {
            Self::WrongKey | Self::MustStaple => Edit::Renew,
            Self::InvalidRegex | Self::LargeRegex | Self::Collision(_) => Edit::Reroute,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Edit {
    Reroute,
    Renew,
    /// To a new cluster.
    Move,
}

#[derive(Clone)]
pub(super) struct Host {
    pub(super) tenant: String,
    pub(super) name: String,
    pub(super) mistake: Option<Mistake>,
    routes: usize,
    backend: usize,
    identity: Arc<Identity>,
}

impl Host {
    pub(super) fn new(
        tenant: &str,
        name: &str,
        mistake: Option<Mistake>,
        authority: &Authority,
    ) -> Result<Self, TestError> {
        Ok(Self {
            tenant: tenant.to_owned(),
            name: name.to_owned(),
            mistake,
            routes: 0,
            backend: 0,
            identity: issue(&domain(tenant, name), mistake, authority)?,
        })
    }

    /// The next version. A response or a handshake distinguishes it from all earlier ones.
    pub(super) fn edited(
        &self,
        edit: Edit,
        mistake: Option<Mistake>,
        authority: &Authority,
    ) -> Result<Self, TestError> {
        let mut next = self.clone();
        next.mistake = mistake;
        match edit {
            Edit::Reroute => next.routes += 1,
            Edit::Renew => next.identity = issue(&self.domain(), mistake, authority)?,
            Edit::Move => {
                next.routes += 1;
                next.backend += 1;
            }
        }
        Ok(next)
    }

    pub(super) fn domain(&self) -> String {
        domain(&self.tenant, &self.name)
    }

    /// The body of its responses.
    pub(super) fn body(&self) -> String {
        format!("{} {}", self.domain(), self.routes)
    }

    /// As DER.
    pub(super) fn certificate(&self) -> Vec<u8> {
        self.identity.der().0.to_vec()
    }

    /// Adds its objects to the document of its tenant.
    pub(super) fn write(&self, pod: SocketAddr, document: &mut Value) {
        let backend = format!("{}-{}", self.name, self.backend);
        let deny = |regex: &str| json!({"path": {"regex": regex}, "action": "deny"});
        let mut rules = Vec::new();
        let mut host = json!({"domain": self.domain(), "certificate": self.name});
        let mut key = self.identity.key().to_owned();
        if self.name == OWNER {
            host["clients"] = json!(OWNED_NETWORKS);
        }
        match self.mistake {
            Some(Mistake::InvalidRegex) => rules.push(deny("/(")),
            Some(Mistake::LargeRegex) => rules.push(deny("/u/[a-zA-Z0-9_-]{1,32}")),
            Some(Mistake::WrongKey) => key = Identity::localhost().key().to_owned(),
            Some(Mistake::Collision(networks)) => {
                host["domain"] = json!(domain(&self.tenant, OWNER));
                host["clients"] = json!(networks);
            }
            Some(Mistake::MustStaple) | None => {}
        }
        let headers = json!({VERSION: self.body()});
        rules.push(
            json!({"path": {"prefix": "/"}, "action": {"forward": backend}, "headers": headers}),
        );
        host["rules"] = json!(rules);
        document["hosts"][&self.name] = host;
        document["backends"][&backend] = json!({"endpoints": [pod]});
        document["certificates"][&self.name] = json!({"chain": self.identity.chain(), "key": key});
    }
}

fn domain(tenant: &str, host: &str) -> String {
    format!("{host}.{tenant}.example")
}

pub(crate) fn issue(
    domain: &str,
    mistake: Option<Mistake>,
    authority: &Authority,
) -> Result<Arc<Identity>, TestError> {
    let mut params = CertificateParams::new([domain.to_owned()])?;
    if mistake == Some(Mistake::MustStaple) {
        let extension = CustomExtension::from_oid_content(TLS_FEATURE, STATUS_REQUEST.to_vec());
        params.custom_extensions.push(extension);
    }
    Ok(Arc::new(authority.issue_with(&params)))
}
