use std::fs;
use std::net::IpAddr;

use portolan_tests::TestError;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use tempfile::TempDir;

/// A certificate authority that writes its certificates into files.
pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    directory: TempDir,
}

/// The paths of a certificate and its key.
pub(crate) struct Issued {
    pub(crate) certificate: String,
    pub(crate) key: String,
}

impl Authority {
    pub(crate) fn new() -> Result<Self, TestError> {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .distinguished_name
            .push(DnType::CommonName, "authority");
        let authority = Self {
            issuer: CertifiedIssuer::self_signed(params, KeyPair::generate()?)?,
            directory: TempDir::new()?,
        };
        fs::write(authority.file(), authority.pem())?;
        Ok(authority)
    }

    pub(crate) fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// The path of its own certificate.
    pub(crate) fn file(&self) -> String {
        self.path("ca.crt")
    }

    /// A certificate with exactly one name: an IP address, a URI or a DNS name.
    pub(crate) fn issue(&self, name: &str) -> Result<Issued, TestError> {
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![match name.parse::<IpAddr>() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) if name.contains(':') => SanType::URI(name.try_into()?),
            Err(_) => SanType::DnsName(name.try_into()?),
        }];
        let key = KeyPair::generate()?;
        let number = fs::read_dir(self.directory.path())?.count();
        let issued = Issued {
            certificate: self.path(&format!("{number}.crt")),
            key: self.path(&format!("{number}.key")),
        };
        fs::write(
            &issued.certificate,
            params.signed_by(&key, &self.issuer)?.pem(),
        )?;
        fs::write(&issued.key, key.serialize_pem())?;
        Ok(issued)
    }

    fn path(&self, name: &str) -> String {
        self.directory.path().join(name).display().to_string()
    }
}
