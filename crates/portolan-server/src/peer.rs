//! Reads the address and the TLS identity of a client from the extensions of its call.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use http::Extensions;
use portolan_core::Peer;
use tonic::transport::server::TcpConnectInfo;

use crate::panics::Panics;

/// The function that creates a [`Peer`] from the extensions of a call.
#[derive(Clone)]
pub(crate) struct PeerExtractor(Arc<dyn Fn(&Extensions) -> Peer + Send + Sync>, Panics);

impl PeerExtractor {
    pub(crate) fn new(extract: impl Fn(&Extensions) -> Peer + Send + Sync + 'static) -> Self {
        Self(Arc::new(extract), Panics::default())
    }

    /// Returns `None` if the function panics.
    pub(crate) fn extract(&self, extensions: &Extensions) -> Option<Peer> {
        self.1
            .contain("the peer extractor", || (self.0)(extensions))
    }
}

impl Default for PeerExtractor {
    fn default() -> Self {
        Self::new(from_tonic)
    }
}

impl fmt::Debug for PeerExtractor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PeerExtractor")
    }
}

/// The remote address of the call's TCP connection. A [`PeerExtractor`] can return another one.
pub(crate) fn connection_of(extensions: &Extensions) -> Option<SocketAddr> {
    #[cfg(any(feature = "tls-aws-lc", feature = "tls-ring"))]
    if let Some(info) = extensions.get::<tonic::transport::server::TlsConnectInfo<TcpConnectInfo>>()
    {
        return info.get_ref().remote_addr();
    }
    extensions.get::<TcpConnectInfo>()?.remote_addr()
}

/// Reads the extensions that tonic's transport sets.
fn from_tonic(extensions: &Extensions) -> Peer {
    #[cfg(any(feature = "tls-aws-lc", feature = "tls-ring"))]
    if let Some(peer) = tls::peer(extensions) {
        return peer;
    }
    with_address(Peer::unknown(), extensions.get::<TcpConnectInfo>())
}

fn with_address(peer: Peer, info: Option<&TcpConnectInfo>) -> Peer {
    match info.and_then(TcpConnectInfo::remote_addr) {
        Some(address) => peer.with_address(address),
        None => peer,
    }
}

#[cfg(any(feature = "tls-aws-lc", feature = "tls-ring"))]
mod tls {
    use bytes::Bytes;
    use http::Extensions;
    use portolan_core::Peer;
    use tonic::transport::CertificateDer;
    use tonic::transport::server::{TcpConnectInfo, TlsConnectInfo};
    use webpki::EndEntityCert;

    use super::with_address;

    pub(super) fn peer(extensions: &Extensions) -> Option<Peer> {
        let info = extensions.get::<TlsConnectInfo<TcpConnectInfo>>()?;
        let peer = with_address(Peer::unknown(), Some(info.get_ref()));
        let Some(chain) = info.peer_certs() else {
            return Some(peer);
        };
        let peer = match chain.first().and_then(identity) {
            Some(identity) => peer.with_identity(identity),
            None => peer,
        };
        let chain = chain.iter().map(|der| Bytes::copy_from_slice(der));
        Some(peer.with_certificates(chain))
    }

    /// The only URI of a certificate, such as a SPIFFE id; without a URI, its only DNS name.
    ///
    /// A certificate with several URIs is not a valid SPIFFE document, and the choice of one name among several would
    /// be arbitrary. Such a client has no identity.
    fn identity(certificate: &CertificateDer<'_>) -> Option<String> {
        let certificate = EndEntityCert::try_from(certificate).ok()?;
        let mut uris = certificate.valid_uri_names();
        let mut dns_names = certificate.valid_dns_names();
        let (name, another) = match uris.next() {
            Some(uri) => (uri, uris.next()),
            None => (dns_names.next()?, dns_names.next()),
        };
        another.is_none().then(|| name.to_owned())
    }

    #[cfg(test)]
    mod tests {
        use rcgen::{CertificateParams, KeyPair, SanType};

        use super::*;

        #[test]
        fn the_identity_is_the_only_uri_or_else_the_only_dns_name() {
            let uri = |name: &str| SanType::URI(name.try_into().unwrap());
            let dns = |name: &str| SanType::DnsName(name.try_into().unwrap());
            let (web, spiffe) = ("web.example.org", "spiffe://example.org/web");
            for (names, expected) in [
                (vec![uri(spiffe)], Some(spiffe)),
                (vec![dns(web)], Some(web)),
                (
                    vec![dns(web), uri(spiffe), dns("www.example.org")],
                    Some(spiffe),
                ),
                (vec![uri(spiffe), uri("spiffe://example.org/api")], None),
                (vec![dns(web), dns("www.example.org")], None),
                (vec![], None),
            ] {
                let mut params = CertificateParams::default();
                params.subject_alt_names = names.clone();
                let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
                let found = identity(certificate.der());
                assert_eq!(found.as_deref(), expected, "{names:?}");
            }
        }
    }
}
