//! The model: ten services behind one gateway.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256};

/// The domain of the gateway.
pub const DOMAIN: &str = "shop.example";

/// The zones in which services run.
pub const ZONES: [&str; 2] = ["a", "b"];

#[derive(Clone, Debug)]
pub struct Gateway {
    /// The address on which each proxy accepts connections.
    pub address: SocketAddr,
    pub certificate: Certificate,
    /// The server that publishes the keys for verifying JWTs.
    pub issuer: SocketAddr,
    /// The services by name. The name is also the first segment of the path.
    pub services: BTreeMap<&'static str, Service>,
}

/// A certificate for the domain and its key, as PEM.
#[derive(Clone, Debug)]
pub struct Certificate {
    pub chain: String,
    pub key: String,
}

#[derive(Clone, Debug)]
pub struct Service {
    pub endpoints: Endpoints,
    /// A new version, which receives a percentage of the requests.
    pub canary: Option<(u32, Endpoints)>,
    /// Whether requests need no JWT.
    pub is_public: bool,
    /// The requests per second that each proxy forwards.
    pub limit: u32,
}

/// The endpoints of each zone.
pub type Endpoints = BTreeMap<&'static str, Vec<SocketAddr>>;

impl Gateway {
    pub fn new() -> Result<Self, rcgen::Error> {
        let names = [
            "account", "cart", "catalog", "checkout", "images", "login", "orders", "reviews",
            "search", "shipping",
        ];
        let service = |(number, name): (u8, &'static str)| {
            let service = Service {
                endpoints: endpoints(number),
                canary: None,
                is_public: ["catalog", "images", "login"].contains(&name),
                limit: 1000,
            };
            (name, service)
        };
        let mut services: BTreeMap<_, _> = (0..).zip(names).map(service).collect();
        if let Some(checkout) = services.get_mut("checkout") {
            checkout.canary = Some((5, endpoints(100)));
        }
        if let Some(search) = services.get_mut("search") {
            search.limit = 50;
        }
        Ok(Self {
            address: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 8443)),
            certificate: Certificate::new()?,
            issuer: SocketAddr::from((Ipv4Addr::LOCALHOST, 9100)),
            services,
        })
    }
}

impl Certificate {
    pub fn new() -> Result<Self, rcgen::Error> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let certificate = CertificateParams::new([DOMAIN.to_owned()])?.self_signed(&key)?;
        Ok(Self {
            chain: certificate.pem(),
            key: key.serialize_pem(),
        })
    }
}

fn endpoints(number: u8) -> Endpoints {
    let address = |zone| SocketAddr::from(([127, 0, zone, number], 8080));
    (0..)
        .zip(ZONES)
        .map(|(zone, name)| (name, vec![address(zone)]))
        .collect()
}
