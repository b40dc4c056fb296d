//! Tests the claims of `docs/guide/model-gateway.md` with requests through a real Envoy.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use portolan::envoy_gate::EnvoyGate;
use portolan::prelude::*;
use portolan::testing::{TestEnvoy, Translation, free_address};
use portolan_harness::{Authority, EnvoyVersion, Forwarder, ensure, eventually, get, send};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_stream::StreamExt;

use crate::{Gateway, Provider, read, translate};

/// Only reached if a test fails.
const TIMEOUT: Duration = Duration::from_mins(1);

const KEY: (&str, &str) = ("authorization", "Bearer team-key");
const JSON: (&str, &str) = ("content-type", "application/json");
const CHAT: &str = r#"{"model": "chat"}"#;
const FROM_POOL: &str = r#"pool: host ["gateway"] authorization [] x-api-key [] x-team ["search"]"#;
const FROM_PROVIDER: &str = r#"provider: host ["localhost"] authorization ["Bearer provider-key"] x-api-key [] x-team ["search"]"#;

#[test]
fn a_golden_file_shows_no_key() -> Result<(), BoxError> {
    let result = Translation::new(&translate, &read("models.json")?, &"edge".to_owned())?;
    let yaml = result.to_yaml();
    assert!(yaml.contains("provider-key") && yaml.contains("ApiKeyAuthPerRoute"));
    // The second text is the start of the provider's header in Base64.
    assert!(!yaml.contains("change-me") && !yaml.contains("QmVhcmVy"));
    let checks = portolan::Checks::default().check(result.snapshot());
    assert!(
        checks.is_clean() && checks.advisories().is_empty(),
        "{checks}"
    );
    Ok(())
}

#[test]
fn the_page_quotes_the_example() {
    let unindented = |code: &str| Vec::from_iter(code.trim().lines().map(str::trim)).join("\n");
    let source = include_str!("main.rs");
    let page = include_str!("../../../../docs/guide/model-gateway.md");
    for rest in page.split("```rust,ignore").skip(1) {
        let (block, _) = rest.split_once("```").unwrap();
        assert!(unindented(source).contains(&unindented(block)), "{block}");
    }
    assert!(source.lines().count() <= 300);
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_team_selects_its_model_by_header_or_body() -> Result<(), BoxError> {
    let Some(mut bed) = Bed::start().await? else {
        return Ok(());
    };
    let (embed, other) = (r#"{"model": "embed"}"#, r#"{"model": "other"}"#);
    let forged = ("x-team", "billing");
    assert_eq!(bed.post(&[KEY, JSON, forged], CHAT).await?, FROM_POOL);
    assert_eq!(bed.post(&[KEY, JSON], embed).await?, FROM_PROVIDER);
    let by_header = [KEY, JSON, ("x-model", "chat")];
    assert_eq!(bed.post(&by_header, embed).await?, FROM_POOL);
    assert_eq!(bed.post(&[KEY, JSON], other).await?, "404");
    let wrong = ("authorization", "Bearer wrong");
    assert_eq!(bed.post(&[wrong, JSON], CHAT).await?, "401");
    assert_eq!(bed.post(&[JSON], CHAT).await?, "401");

    bed.model.teams.clear();
    bed.apply().await?;
    assert_eq!(bed.post(&[KEY, JSON], CHAT).await?, "401");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Envoy"]
async fn no_request_fails_while_the_pool_errs_stops_and_empties() -> Result<(), BoxError> {
    let Some(mut bed) = Bed::start().await? else {
        return Ok(());
    };
    let is_done = Arc::new(AtomicBool::new(false));
    let mut clients = JoinSet::new();
    // Envoy's default allows only three concurrent retries.
    for _ in 0..16 {
        let (address, is_done) = (bed.model.address, Arc::clone(&is_done));
        clients.spawn(async move {
            while !is_done.load(Ordering::Relaxed) {
                let answer = post(address, &[KEY, JSON], CHAT).await.unwrap();
                assert!([FROM_POOL, FROM_PROVIDER].contains(&&*answer), "{answer}");
            }
        });
    }
    bed.keeps_answering(FROM_POOL).await?;
    bed.pool.fails.store(true, Ordering::Relaxed);
    bed.keeps_answering(FROM_PROVIDER).await?;
    bed.pool.fails.store(false, Ordering::Relaxed);
    bed.keeps_answering(FROM_POOL).await?;
    bed.pool_port.close().await;
    bed.keeps_answering(FROM_PROVIDER).await?;
    bed.model.pools.insert("chat".to_owned(), Vec::new());
    bed.apply().await?;
    bed.keeps_answering(FROM_PROVIDER).await?;
    is_done.store(true, Ordering::Relaxed);
    clients.join_all().await;
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_stream_survives_edits_of_keys_and_models() -> Result<(), BoxError> {
    let Some(mut bed) = Bed::start().await? else {
        return Ok(());
    };
    let mut stream = TcpStream::connect(bed.model.address).await?;
    let head = "GET / HTTP/1.1\r\nhost: gateway\r\nx-model: embed\r\nx-stream: 1\r\nauthorization: team-key\r\n\r\n";
    stream.write_all(head.as_bytes()).await?;
    read_until(&mut stream, "first").await?;

    bed.model.provider.key = "next-provider-key".to_owned();
    bed.model.teams = [("search".to_owned(), vec!["next-key".to_owned()])].into();
    bed.model.pools.remove("embed");
    bed.model.pools.insert("code".to_owned(), Vec::new());
    bed.apply().await?;
    let headers = [("authorization", "next-key"), ("x-model", "code")];
    let rotated = FROM_PROVIDER.replace("provider-key", "next-provider-key");
    assert_eq!(bed.post(&headers, "").await?, rotated);
    assert_eq!(bed.post(&[KEY, JSON], CHAT).await?, "401");

    bed.provider.continues.notify_one();
    read_until(&mut stream, "last").await?;
    let stats = get(bed.envoy.admin_address(), "/stats?filter=listener_modified").await?;
    assert_eq!(stats.body.trim(), "listener_manager.listener_modified: 0");
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn any_edit_of_the_routes_refills_their_rate_limit() -> Result<(), BoxError> {
    let Some(mut bed) = Bed::start().await? else {
        return Ok(());
    };
    bed.model.requests_per_minute = 1;
    for team in ["ads", "maps"] {
        bed.model
            .teams
            .insert(team.to_owned(), vec![team.to_owned()]);
        bed.apply().await?;
        assert_eq!(bed.post(&[KEY, JSON], CHAT).await?, FROM_POOL);
        assert_eq!(bed.post(&[KEY, JSON], CHAT).await?, "429");
    }
    Ok(())
}

/// The example has one provider. This test has a longer chain, and no filter that removes the client's keys.
#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_backend_receives_no_key_of_the_client_or_of_an_earlier_backend() -> Result<(), BoxError>
{
    if !has_failover()? {
        return Ok(());
    }
    let (failing, failing_address) = Server::start("first").await?;
    failing.fails.store(true, Ordering::Relaxed);
    let (_, last_address) = Server::start("last").await?;
    let address = free_address()?;
    let translate = move |headers: &[&str; 2], _: &String, out: &mut SnapshotBuilder| {
        let first =
            build::static_cluster("first", [failing_address]).with_credential(headers[0], "first");
        let empty = build::static_cluster("empty", []);
        let last =
            build::static_cluster("last", [last_address]).with_credential(headers[1], "last");
        let backends = [&first, &empty, &last];
        let failover = build::failover("chain", backends)?;
        for cluster in failover.clusters().iter().chain(backends) {
            out.add(cluster)?;
        }
        let host = build::virtual_host("all", ["*"], [failover.route("/")]);
        out.add(&build::generic_secret("first", "first-key"))?
            .add(&build::generic_secret("last", "last-key"))?
            .add(&build::route_configuration("routes", [host]))?
            .add(&build::http_listener("ingress", address, "routes"))?;
        Ok::<_, BoxError>(())
    };
    let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
    let mut envoy = TestEnvoy::start(&plane, build::node("test", "edge")).await?;
    for (headers, received) in [
        (
            ["x-team", "x-api-key"],
            r#"authorization [] x-api-key ["last-key"] x-team []"#,
        ),
        (
            ["x-api-key", "authorization"],
            r#"authorization ["last-key"] x-api-key [] x-team []"#,
        ),
    ] {
        envoy.apply(headers).await?;
        let answer = post(address, &[KEY, ("x-api-key", "team-key")], "").await?;
        assert_eq!(answer, format!(r#"last: host ["gateway"] {received}"#));
    }
    Ok(())
}

fn has_failover() -> Result<bool, BoxError> {
    Ok(EnvoyVersion::of(EnvoyGate::find()?.binary())? >= EnvoyVersion(40))
}

/// An Envoy with the model `chat` in a pool, and the model `embed` only at the provider.
struct Bed {
    model: Gateway,
    envoy: TestEnvoy<Gateway>,
    pool: Arc<Server>,
    pool_port: Forwarder,
    provider: Arc<Server>,
    _provider_port: Forwarder,
    _authority: Authority,
}

impl Bed {
    /// `None` if the Envoy is too old for the example.
    async fn start() -> Result<Option<Self>, BoxError> {
        if !has_failover()? {
            return Ok(None);
        }
        let (pool, pool_address) = Server::start("pool").await?;
        let (provider, provider_address) = Server::start("provider").await?;
        let authority = Authority::default();
        let pool_port = Forwarder::to(pool_address).await?;
        let provider_port =
            Forwarder::with_tls(provider_address, &authority.issue(&["localhost"])).await?;
        let pools = [("chat", vec![pool_port.address()]), ("embed", Vec::new())];
        let model = Gateway {
            address: free_address()?,
            requests_per_minute: 1_000_000,
            teams: [("search".to_owned(), vec!["team-key".to_owned()])].into(),
            pools: pools
                .map(|(name, servers)| (name.to_owned(), servers))
                .into(),
            provider: Provider {
                host: "localhost".to_owned(),
                port: provider_port.address().port(),
                ca_file: authority.file(),
                key: "provider-key".to_owned(),
            },
        };
        let plane = ControlPlane::builder(NodeCluster::default(), translate).start();
        let mut envoy = TestEnvoy::start(&plane, build::node("test", "edge")).await?;
        envoy.apply(model.clone()).await?;
        Ok(Some(Self {
            model,
            envoy,
            pool,
            pool_port,
            provider,
            _provider_port: provider_port,
            _authority: authority,
        }))
    }

    async fn apply(&mut self) -> Result<(), BoxError> {
        Ok(self.envoy.apply(self.model.clone()).await?)
    }

    async fn post(&self, headers: &[(&str, &str)], body: &str) -> Result<String, BoxError> {
        post(self.model.address, headers, body).await
    }

    /// Waits for this answer, and then sends enough requests for the other clients to get it too.
    async fn keeps_answering(&self, expected: &str) -> Result<(), BoxError> {
        let answers = || async {
            let answer = self.post(&[KEY, JSON], CHAT).await?;
            ensure(answer == expected, answer)
        };
        eventually(expected, TIMEOUT, answers).await?;
        for _ in 0..5 {
            answers().await?;
        }
        Ok(())
    }
}

/// The body of a successful response, or else the status.
async fn post(
    address: SocketAddr,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<String, BoxError> {
    let headers = [headers, &[("host", "gateway")]].concat();
    let reply = send(address, "POST", "/v1/chat/completions", &headers, body).await?;
    Ok(match reply.status {
        200 => reply.body,
        status => status.to_string(),
    })
}

async fn read_until(stream: &mut TcpStream, text: &str) -> Result<(), BoxError> {
    let mut received = Vec::new();
    while !received.ends_with(text.as_bytes()) {
        received.push(timeout(TIMEOUT, stream.read_u8()).await??);
    }
    Ok(())
}

/// Stands for a model server. It responds with the headers that it received, or with a stream of two parts.
#[derive(Default)]
struct Server {
    name: &'static str,
    fails: AtomicBool,
    /// Releases the last part of a stream.
    continues: Notify,
}

impl Server {
    async fn start(name: &'static str) -> Result<(Arc<Self>, SocketAddr), BoxError> {
        let server = Arc::new(Self {
            name,
            ..Self::default()
        });
        let own = Arc::clone(&server);
        let respond = move |headers: HeaderMap, _body: String| own.respond(headers);
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(respond)).into_future());
        Ok((server, address))
    }

    async fn respond(self: Arc<Self>, headers: HeaderMap) -> Response {
        if self.fails.load(Ordering::Relaxed) {
            return StatusCode::SERVICE_UNAVAILABLE.into_response();
        }
        if headers.contains_key("x-stream") {
            let parts = tokio_stream::iter(["first", "last"]).then(move |part| {
                let server = Arc::clone(&self);
                async move {
                    if part == "last" {
                        server.continues.notified().await;
                    }
                    Ok::<_, Infallible>(part)
                }
            });
            return Body::from_stream(parts).into_response();
        }
        // Requests overlap, as they do at a real model.
        sleep(Duration::from_millis(30)).await;
        let shown = ["host", "authorization", "x-api-key", "x-team"]
            .map(|name| format!("{name} {:?}", Vec::from_iter(headers.get_all(name))));
        format!("{}: {}", self.name, shown.join(" ")).into_response()
    }
}
