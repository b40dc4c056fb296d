use std::time::{Duration, SystemTime};

use rcgen::{BasicConstraints, CertificateParams, DnType, Error, IsCa, Issuer, KeyPair, SanType};
use tonic::transport::{Certificate, Identity};

/// A temporary certificate authority that the server and the clients trust. In production, use your own.
#[derive(Debug)]
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: Certificate,
}

/// A certificate and its private key, in PEM format.
#[derive(Debug)]
#[non_exhaustive]
pub struct Issued {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub private_key: String,
}

impl Authority {
    /// Creates the authority with its root certificate.
    ///
    /// # Errors
    /// Returns the error of the cryptographic library.
    pub fn new() -> Result<Self, Error> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        // gRPC's TLS library takes a certificate for self-signed if it has the same subject as its issuer.
        let subject = &mut params.distinguished_name;
        subject.push(DnType::CommonName, "Example authority");
        let key = new_key()?;
        let certificate = Certificate::from_pem(params.self_signed(&key)?.pem());
        let issuer = Issuer::new(params, key);
        Ok(Self {
            issuer,
            certificate,
        })
    }

    /// The root certificate, to verify the certificates of peers.
    #[must_use]
    pub fn certificate(&self) -> Certificate {
        self.certificate.clone()
    }

    /// Issues a certificate for a name.
    ///
    /// # Errors
    /// Returns the error of the cryptographic library.
    pub fn issue(&self, name: SanType, lifetime: Duration) -> Result<Issued, Error> {
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![name];
        params.not_after = (SystemTime::now() + lifetime).into();
        let key = new_key()?;
        Ok(Issued {
            certificate: params.signed_by(&key, &self.issuer)?.pem(),
            private_key: key.serialize_pem(),
        })
    }
}

/// rcgen defaults to P-384, which Envoy's default TLS settings reject in a server's certificate.
fn new_key() -> Result<KeyPair, Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
}

impl Issued {
    /// The certificate and private key for a TLS configuration of tonic.
    #[must_use]
    pub fn identity(&self) -> Identity {
        Identity::from_pem(&self.certificate, &self.private_key)
    }
}
