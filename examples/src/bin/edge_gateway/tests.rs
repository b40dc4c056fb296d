//! Tests the gateway's behaviour with requests through a real Envoy.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use portolan::core::Locality;
use portolan::core::node_hash::NodeLocality;
use portolan::prelude::*;
use portolan::testing::{self, TestEnvoy};
use portolan_examples::edge_gateway::services::{Certificate, DOMAIN, Endpoints, Gateway, Service};
use portolan_examples::edge_gateway::translate::translate;
use reqwest::{Client, RequestBuilder};
use ring::hmac;
use serde_json::json;
use wiremock::matchers::{any, path};
use wiremock::{Mock, MockServer, Request, ResponseTemplate};

const KEY: &[u8] = b"the issuer's key, only for tests";

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_public_service_receives_the_whole_path_without_a_jwt() -> Result<(), BoxError> {
    let shop = Shop::start().await?;
    assert_eq!(shop.text("/catalog/7").await?, "catalog-a /catalog/7");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_client_cannot_forge_its_address_or_protocol() -> Result<(), BoxError> {
    let shop = Shop::start().await?;
    let request = shop.get("/catalog")?.header("x-forwarded-for", "192.0.2.1");
    request.header("x-forwarded-proto", "http").send().await?;

    let received = shop.backends["catalog-a"]
        .received_requests()
        .await
        .unwrap();
    let request = received
        .iter()
        .find(|request| request.url.path() == "/catalog")
        .unwrap();
    assert_eq!(request.headers["x-envoy-external-address"], "127.0.0.1");
    assert_eq!(request.headers["x-forwarded-proto"], "https");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_private_service_needs_a_jwt_from_the_issuer() -> Result<(), BoxError> {
    let shop = Shop::start().await?;
    assert_eq!(shop.status("/orders").await?, 401);
    // Envoy redirects to the normalized path, and reqwest follows.
    assert_eq!(shop.status("/catalog/..%2Forders").await?, 401);
    for forged in [jwt(DOMAIN, b"another key"), jwt("other.example", KEY)] {
        assert_eq!(
            shop.get("/orders")?
                .bearer_auth(forged)
                .send()
                .await?
                .status(),
            401
        );
    }
    let response = shop
        .get("/orders")?
        .bearer_auth(jwt(DOMAIN, KEY))
        .send()
        .await?;
    assert_eq!(response.text().await?, "orders /orders");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_public_service_does_not_capture_a_longer_name() -> Result<(), BoxError> {
    let mut shop = Shop::start().await?;
    let private = shop.service("orders").clone();
    shop.model.services.insert("catalog-admin", private);
    shop.apply().await?;
    assert_eq!(shop.status("/catalog-admin").await?, 401);
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn requests_leave_the_zone_only_when_it_has_no_endpoints() -> Result<(), BoxError> {
    let mut shop = Shop::start().await?;
    for _ in 0..4 {
        assert_eq!(shop.text("/catalog").await?, "catalog-a /catalog");
    }
    shop.service("catalog").endpoints.insert("a", Vec::new());
    shop.apply().await?;
    assert_eq!(shop.text("/catalog").await?, "catalog-b /catalog");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_canary_receives_its_share() -> Result<(), BoxError> {
    let mut shop = Shop::start().await?;
    let canary = Endpoints::from([("a", vec![*shop.backends["canary"].address()])]);
    for (percent, expected) in [(100, "canary /catalog"), (0, "catalog-a /catalog")] {
        shop.service("catalog").canary = Some((percent, canary.clone()));
        shop.apply().await?;
        assert_eq!(shop.text("/catalog").await?, expected);
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_renewed_certificate_replaces_the_old_one() -> Result<(), BoxError> {
    let mut shop = Shop::start().await?;
    let trusting_old = shop.get("/catalog")?;
    shop.model.certificate = Certificate::new()?;
    shop.apply().await?;
    assert_eq!(shop.status("/catalog").await?, 200);
    assert!(trusting_old.send().await.unwrap_err().is_connect());
    Ok(())
}

/// An Envoy in zone `a`, with the public service `catalog` and the private service `orders`.
struct Shop {
    envoy: TestEnvoy<Gateway, Locality>,
    model: Gateway,
    backends: BTreeMap<&'static str, MockServer>,
    _issuer: MockServer,
}

impl Shop {
    async fn start() -> Result<Self, BoxError> {
        // This fails if another test was first.
        let _ = portolan_harness::ring_provider().install_default();
        let mut backends = BTreeMap::new();
        for name in ["catalog-a", "catalog-b", "canary", "orders"] {
            backends.insert(name, backend(name).await);
        }
        let pod = |name: &str| vec![*backends[name].address()];
        let catalog = Service {
            endpoints: [("a", pod("catalog-a")), ("b", pod("catalog-b"))].into(),
            canary: None,
            is_public: true,
            limit: 1000,
        };
        let orders = Service {
            endpoints: [("a", pod("orders"))].into(),
            canary: None,
            is_public: false,
            limit: 1000,
        };
        let issuer = issuer().await;
        let model = Gateway {
            address: testing::free_address()?,
            certificate: Certificate::new()?,
            issuer: *issuer.address(),
            services: [("catalog", catalog), ("orders", orders)].into(),
        };

        let plane = ControlPlane::builder(NodeLocality::zone(), translate).start();
        let mut node = build::node("test", "edge");
        node.locality.get_or_insert_default().zone = "a".to_owned();
        let mut envoy = TestEnvoy::start(&plane, node).await?;
        envoy.apply(model.clone()).await?;
        Ok(Self {
            envoy,
            model,
            backends,
            _issuer: issuer,
        })
    }

    fn service(&mut self, name: &str) -> &mut Service {
        self.model.services.get_mut(name).unwrap()
    }

    async fn apply(&mut self) -> Result<(), BoxError> {
        Ok(self.envoy.apply(self.model.clone()).await?)
    }

    /// A request on a new connection, which trusts only the model's certificate.
    fn get(&self, path: &str) -> Result<RequestBuilder, BoxError> {
        let certificate = reqwest::Certificate::from_pem(self.model.certificate.chain.as_bytes())?;
        let client = Client::builder()
            .no_proxy()
            .resolve(DOMAIN, self.model.address)
            .tls_certs_only([certificate])
            .build()?;
        Ok(client.get(format!("https://{DOMAIN}{path}")))
    }

    async fn status(&self, path: &str) -> Result<u16, BoxError> {
        Ok(self.get(path)?.send().await?.status().as_u16())
    }

    async fn text(&self, path: &str) -> Result<String, BoxError> {
        Ok(self.get(path)?.send().await?.text().await?)
    }
}

/// Responds with its name and the path that it received.
async fn backend(name: &'static str) -> MockServer {
    let server = MockServer::start().await;
    let echo = move |request: &Request| {
        ResponseTemplate::new(200).set_body_string(format!("{name} {}", request.url.path()))
    };
    Mock::given(any()).respond_with(echo).mount(&server).await;
    server
}

async fn issuer() -> MockServer {
    let server = MockServer::start().await;
    let keys = json!({ "keys": [{ "kty": "oct", "alg": "HS256", "k": BASE64.encode(KEY) }] });
    let response = ResponseTemplate::new(200).set_body_json(keys);
    Mock::given(path("/keys"))
        .respond_with(response)
        .mount(&server)
        .await;
    server
}

fn jwt(issuer: &str, key: &[u8]) -> String {
    let parts = [json!({ "alg": "HS256" }), json!({ "iss": issuer })];
    let message = parts.map(|part| BASE64.encode(part.to_string())).join(".");
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message.as_bytes());
    format!("{message}.{}", BASE64.encode(signature))
}
