//! One version of a host, with its backend and its certificate.

use std::net::SocketAddr;
use std::sync::Arc;

use fastrand::Rng;
use portolan_tests::{Authority, Identity, TestError};
use serde_json::{Value, json};

use crate::churn::host::{Mistake, issue};
use crate::tenant::VERSION;

#[derive(Clone)]
pub(super) struct Site {
    pub(super) tenant: String,
    pub(super) name: String,
    pub(super) mistake: Option<Mistake>,
    version: usize,
    /// The version that introduced the backend.
    backend: usize,
    /// With the version that introduced it.
    certificate: Option<(usize, Arc<Identity>)>,
}

impl Site {
    pub(super) fn new(
        tenant: &str,
        name: &str,
        has_tls: bool,
        authority: &Authority,
    ) -> Result<Self, TestError> {
        let mut site = Self {
            tenant: tenant.to_owned(),
            name: name.to_owned(),
            mistake: None,
            version: 0,
            backend: 0,
            certificate: None,
        };
        if has_tls {
            site.certificate = Some((0, issue(&site.domain(), None, authority)?));
        }
        Ok(site)
    }

    /// A version with other routes. It can also have a new backend and a new certificate, so that a node can apply only a part of it.
    pub(super) fn edited(
        &self,
        version: usize,
        mistake: Option<Mistake>,
        random: &mut Rng,
        authority: &Authority,
    ) -> Result<Self, TestError> {
        let mut next = Self {
            version,
            mistake,
            ..self.clone()
        };
        if random.bool() {
            next.backend = version;
        }
        let renews = mistake == Some(Mistake::MustStaple) || random.bool();
        if renews && self.certificate.is_some() {
            next.certificate = Some((version, issue(&self.domain(), mistake, authority)?));
        }
        Ok(next)
    }

    pub(super) fn domain(&self) -> String {
        format!("{}.{}.example", self.name, self.tenant)
    }

    /// The body of its responses.
    pub(super) fn body(&self) -> String {
        format!("{} {}", self.domain(), self.version)
    }

    /// As DER.
    pub(super) fn certificate(&self) -> Option<Vec<u8>> {
        let (_, identity) = self.certificate.as_ref()?;
        Some(identity.der().0.to_vec())
    }

    pub(super) fn row(&self) -> Value {
        let regex = match self.mistake {
            Some(Mistake::InvalidRegex) => "/(",
            Some(Mistake::LargeRegex) => "/u/[a-zA-Z0-9_-]{1,32}",
            _ => "/u/[0-9]",
        };
        let action = json!({"forward": self.object_name(self.backend)});
        let certificate = self.certificate.as_ref();
        json!({
            "domain": self.domain(),
            "certificate": certificate.map(|(version, _)| self.object_name(*version)),
            "rules": [
                {"path": {"regex": regex}, "action": "deny"},
                {"path": {"prefix": "/"}, "action": action, "headers": {VERSION: self.body()}},
            ],
        })
    }

    /// Adds its backend and its certificate to the document of its tenant. They are not published until a host uses them.
    pub(super) fn write_objects(&self, pod: SocketAddr, document: &mut Value) {
        document["backends"][self.object_name(self.backend)] = json!({"endpoints": [pod]});
        if let Some((version, identity)) = &self.certificate {
            document["certificates"][self.object_name(*version)] =
                json!({"chain": identity.chain(), "key": identity.key()});
        }
    }

    pub(super) fn write(&self, pod: SocketAddr, document: &mut Value) {
        self.write_objects(pod, document);
        document["hosts"][&self.name] = self.row();
    }

    fn object_name(&self, version: usize) -> String {
        format!("{}-{version}", self.name)
    }
}
