//! `docs/guide/bearer-tokens.md`. The tests read Envoy's configuration from the page.

use std::fs;
use std::future::pending;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use portolan::core::StreamError;
use portolan::envoy_gate::EnvoyGate;
use portolan::files::{FieldsExt, to_yaml};
use portolan::prelude::*;
use portolan::server::AdmissionRequest;
use portolan::server::transport::TlsFiles;
use portolan::testing::free_address;
use portolan::tonic::{Code, Request, Status};
use portolan::types::envoy::config::bootstrap::v3::Bootstrap;
use portolan::types::envoy::config::core::v3::ConfigSource;
use portolan::types::envoy::service::discovery::v3::DiscoveryRequest;
use portolan::types::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use portolan::types::envoy::service::secret::v3::secret_discovery_service_client::SecretDiscoveryServiceClient;
use portolan_harness::{Authority, Envoy, EnvoyVersion, Identity, ensure, eventually};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};
use tokio_stream::StreamExt;

use crate::blocks;

struct Claims {
    group: String,
    expires: SystemTime,
}

impl Admission for Tokens {
    async fn admit(&self, request: AdmissionRequest<'_>) -> Result<(), StreamError> {
        let header = request.headers().get("authorization");
        let header = header.and_then(|value| value.to_str().ok());
        let header = header.ok_or_else(|| StreamError::denied("no token"))?;
        let token = header.strip_prefix("Bearer ").unwrap_or(header);
        let claims = self.verify(token).await?;
        if claims.expires <= SystemTime::now() {
            return Err(StreamError::denied("expired token"));
        }
        if claims.group != request.node().cluster() {
            return Err(StreamError::denied("wrong group"));
        }
        request.attach(claims);
        Ok(())
    }
}

fn close_expired(xds: &XdsServer) {
    xds.close_streams(&StreamError::denied("expired token"), |stream| {
        let claims = stream.peer().extension::<Claims>();
        claims.is_some_and(|claims| claims.expires <= SystemTime::now())
    });
}

/// Only reached if a test fails.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Each token that must receive nothing, with the reason for its denial.
const BAD_TOKENS: [(&str, &str); 3] = [
    ("wrong", "unknown token"),
    ("expired", "expired token"),
    ("other-group", "wrong group"),
];

/// Stands for an identity provider.
#[derive(Debug, Default)]
struct Tokens {
    /// The token `short-lived` expires a few seconds after its first use.
    short_lived_until: OnceLock<SystemTime>,
}

impl Tokens {
    async fn verify(&self, token: &str) -> Result<Claims, StreamError> {
        let now = SystemTime::now();
        let hour = Duration::from_secs(3600);
        let soon = || now + Duration::from_secs(3);
        let (group, expires) = match token {
            "valid" => ("edge", now + hour),
            "short-lived" => ("edge", *self.short_lived_until.get_or_init(soon)),
            "expired" => ("edge", now - hour),
            "other-group" => ("internal", now + hour),
            _ => return Err(StreamError::denied("unknown token")),
        };
        let group = group.to_owned();
        Ok(Claims { group, expires })
    }
}

#[tokio::test]
async fn only_a_valid_token_receives_a_secret_on_any_service() -> Result<(), BoxError> {
    let server = Server::start(build::ads())?;
    server.publish_certificate().await?;
    for call in [Call::Ads, Call::PerType, Call::Fetch] {
        assert_eq!(server.count_secrets(call, Some("valid")).await?, 1);
        let bad = BAD_TOKENS.map(|(token, reason)| (Some(token), reason));
        for (token, reason) in bad.into_iter().chain([(None, "no token")]) {
            let status = server.count_secrets(call, token).await.unwrap_err();
            assert_eq!(status.code(), Code::PermissionDenied, "{call:?} {token:?}");
            assert!(status.message().contains(reason), "{call:?}: {status}");
        }
    }
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn envoy_receives_no_secret_over_ads_until_its_token_is_valid() -> Result<(), BoxError> {
    rotate_through_bad_tokens(build::ads(), |bootstrap| bootstrap).await
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn envoy_receives_no_secret_over_sds_until_its_token_is_valid() -> Result<(), BoxError> {
    let separate = |bootstrap: Bootstrap| bootstrap.with_sotw().with_separate_streams();
    rotate_through_bad_tokens(build::sotw_service("xds"), separate).await
}

async fn rotate_through_bad_tokens(
    source: ConfigSource,
    edit: fn(Bootstrap) -> Bootstrap,
) -> Result<(), BoxError> {
    let server = Server::start(source)?;
    let certificate = server.publish_certificate().await?;
    // With an empty file, Envoy does not even call the server.
    let proxy = Proxy::start(&server, "", edit).await?;
    proxy.logs("Failed to inject credential").await?;
    for (token, reason) in BAD_TOKENS {
        proxy.rotate(token)?;
        proxy.logs(reason).await?;
        let dump = proxy.envoy.json("/config_dump").await?.to_string();
        assert!(!dump.contains("site-certificate"), "{token}");
    }
    proxy.rotate("valid")?;
    server.is_served(&certificate).await?;
    let dump = proxy.envoy.json("/config_dump").await?.to_string();
    assert!(dump.contains("site-certificate"));
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_stream_outlives_its_token_until_the_server_closes_it() -> Result<(), BoxError> {
    let server = Server::start(build::ads())?;
    let first = server.publish_certificate().await?;
    let proxy = Proxy::start(&server, "short-lived", |bootstrap| bootstrap).await?;
    server.is_served(&first).await?;
    let expires = *server.tokens.short_lived_until.get().unwrap();
    while SystemTime::now() <= expires {
        sleep(Duration::from_millis(100)).await;
    }
    let second = server.publish_certificate().await?;
    server.is_served(&second).await?;

    close_expired(server.plane.xds());
    let third = server.publish_certificate().await?;
    proxy.is_denied_again().await?;
    second.is_presented_by(server.ingress).await?;

    proxy.rotate("valid")?;
    server.is_served(&third).await?;
    let opened = proxy.envoy.stat(OPENED_STREAMS).await?;
    close_expired(server.plane.xds());
    let fourth = server.publish_certificate().await?;
    server.is_served(&fourth).await?;
    assert_eq!(proxy.envoy.stat(OPENED_STREAMS).await?, opened);
    Ok(())
}

#[derive(Clone, Copy, Debug)]
enum Call {
    Ads,
    PerType,
    Fetch,
}

/// A control plane with TLS, whose model is the certificate of a listener.
struct Server {
    plane: ControlPlane<Identity, String>,
    tokens: Arc<Tokens>,
    authority: Authority,
    address: SocketAddr,
    ingress: SocketAddr,
}

impl Server {
    /// The listener requests its certificate from `source`.
    fn start(source: ConfigSource) -> Result<Self, BoxError> {
        let ingress = free_address()?;
        let translate = move |site: &Identity, _: &String, out: &mut SnapshotBuilder| {
            let tls = build::downstream_tls("site-certificate").with_secret_source(source.clone());
            let routes = build::route_configuration("routes", []);
            let manager = build::http_connection_manager("routes").with_inline_routes(routes);
            let chain = build::http_filter_chain(&manager).with_tls(&tls);
            out.add(&build::listener("ingress", ingress, [chain]))?;
            let (chain, key) = (site.chain().to_owned(), site.key().to_owned());
            out.add(&build::tls_certificate("site-certificate", chain, key))?;
            Ok::<_, BoxError>(())
        };
        let tokens = Arc::new(Tokens::default());
        let plane = ControlPlane::builder(NodeCluster::default(), translate)
            .with_admission(Arc::clone(&tokens))
            .start();
        let authority = Authority::default();
        let [certificate, key] = authority.issue_files("localhost");
        let tls = TlsFiles::new(certificate, key).load()?;
        let incoming = Incoming::bind("127.0.0.1:0")?;
        let address = incoming.local_addr()?;
        tokio::spawn(plane.serve(incoming).with_tls(tls).until(pending::<()>()));
        Ok(Self {
            plane,
            tokens,
            authority,
            address,
            ingress,
        })
    }

    async fn publish_certificate(&self) -> Result<Arc<Identity>, BoxError> {
        let certificate = Arc::new(Identity::localhost());
        self.plane.publish(Arc::clone(&certificate)).await?;
        Ok(certificate)
    }

    /// Waits until Envoy's listener presents `certificate`.
    async fn is_served(&self, certificate: &Identity) -> Result<(), BoxError> {
        let handshake = || certificate.is_presented_by(self.ingress);
        Ok(eventually("the certificate", TIMEOUT, handshake).await?)
    }

    /// Requests the secret by name, which a denied Envoy never does, because it lacks the listener.
    async fn count_secrets(&self, call: Call, token: Option<&str>) -> Result<usize, Status> {
        let endpoint = self.authority.endpoint(self.address, None);
        let channel = endpoint.connect().await.unwrap();
        let message = DiscoveryRequest {
            node: Some(build::node("client", "edge")),
            type_url: well_known::SECRET.to_string(),
            resource_names: vec!["site-certificate".to_owned()],
            ..DiscoveryRequest::default()
        };
        let stream = tokio_stream::once(message.clone()).chain(tokio_stream::pending());
        let mut ads = AggregatedDiscoveryServiceClient::new(channel.clone());
        let mut sds = SecretDiscoveryServiceClient::new(channel);
        let responses = match call {
            Call::Ads => {
                let request = with_token(stream, token);
                ads.stream_aggregated_resources(request).await?
            }
            Call::PerType => sds.stream_secrets(with_token(stream, token)).await?,
            Call::Fetch => {
                let response = sds.fetch_secrets(with_token(message, token)).await?;
                return Ok(response.into_inner().resources.len());
            }
        };
        let response = timeout(TIMEOUT, responses.into_inner().message()).await;
        Ok(response.unwrap()?.unwrap().resources.len())
    }
}

fn with_token<T>(message: T, token: Option<&str>) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        let value = format!("Bearer {token}").parse().unwrap();
        request.metadata_mut().insert("authorization", value);
    }
    request
}

/// Envoy opens a stream only after the previous one has ended.
const OPENED_STREAMS: &str = "cluster.xds.upstream_rq_total";

/// An Envoy with the page's bootstrap, and the directory that stands for `/etc/envoy`.
struct Proxy {
    envoy: Envoy,
    directory: TempDir,
}

impl Proxy {
    async fn start(
        server: &Server,
        token: &str,
        edit: fn(Bootstrap) -> Bootstrap,
    ) -> Result<Self, BoxError> {
        let gate = EnvoyGate::find()?;
        let directory = TempDir::new()?;
        let [secret, mut patch] = blocks("bearer-tokens.md", "yaml")
            .iter()
            .map(|block| block.replace("/etc/envoy", &directory.path().to_string_lossy()))
            .collect::<Vec<_>>()
            .try_into()
            .unwrap();
        if EnvoyVersion::of(gate.binary())? <= EnvoyVersion(36) {
            patch = patch.replace(r#"header_value_prefix: "Bearer ""#, "");
        }
        fs::create_dir(directory.path().join("token"))?;
        fs::write(directory.path().join("token/token"), token)?;
        fs::write(directory.path().join("token.yaml"), secret)?;

        let tls = build::upstream_tls_from_file("localhost", server.authority.file());
        let cluster = build::static_cluster("xds", [server.address]).with_tls(&tls);
        let mut bootstrap = edit(build::bootstrap(build::node("proxy", "edge"), cluster))
            .with_back_off(Duration::from_millis(100), Duration::from_millis(200))
            .with_admin("127.0.0.1:0".parse()?);
        let clusters = &mut bootstrap.static_resources.get_or_insert_default().clusters;
        clusters[0] = clusters[0].clone().with_yaml(&patch)?;
        let envoy = Envoy::start_yaml(gate.binary(), &to_yaml(&bootstrap)?).await?;
        Ok(Self { envoy, directory })
    }

    fn rotate(&self, token: &str) -> Result<(), BoxError> {
        let next = self.directory.path().join("next");
        fs::write(&next, token)?;
        Ok(fs::rename(next, self.directory.path().join("token/token"))?)
    }

    async fn logs(&self, text: &str) -> Result<(), BoxError> {
        let has_text = || async {
            // Envoy logs the reason of a denial percent-encoded.
            let log = self.envoy.log().replace("%20", " ");
            ensure(log.contains(text), log)
        };
        Ok(eventually(text, TIMEOUT, has_text).await?)
    }

    /// Waits until a stream has both opened and ended.
    async fn is_denied_again(&self) -> Result<(), BoxError> {
        let before = self.envoy.stat(OPENED_STREAMS).await?;
        let has_retried = || async {
            let opened = self.envoy.stat(OPENED_STREAMS).await?;
            ensure(opened >= before + 2, "Envoy has not retried")
        };
        Ok(eventually("a denied reconnect", TIMEOUT, has_retried).await?)
    }
}
