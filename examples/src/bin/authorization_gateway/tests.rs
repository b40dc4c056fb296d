//! Tests the gateway with requests through a real Envoy.

use std::net::SocketAddr;
use std::time::Duration;

use portolan::prelude::*;
use portolan::testing::{self, TestEnvoy};
use portolan::tonic::codegen::Service;
use portolan::types::envoy::service::accesslog::v3::access_log_service_client::AccessLogServiceClient;
use portolan::types::envoy::service::accesslog::v3::access_log_service_server::AccessLogServiceServer;
use portolan_harness::{Backend, connect, get_with, send};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::access_log::AccessLog;
use crate::keys::Keys;
use crate::model::{Model, Tenant};
use crate::{GROUP, server};

/// Only reached if a test fails.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
#[ignore = "needs Envoy"]
async fn only_a_key_of_the_routes_tenant_reaches_the_backend() -> Result<(), BoxError> {
    let mut replica = Replica::start()?;
    let gateway = Gateway::start(&[&replica]).await?;
    assert_eq!(
        gateway.status("a", "key-a").await?,
        503,
        "before the first model"
    );

    replica.publish(&gateway.model).await?;
    let forged = [
        ("host", "a.example"),
        ("x-api-key", "key-a"),
        ("x-tenant", "b"),
    ];
    let reply = get_with(gateway.model.ingress, "/cart", &forged).await?;
    assert_eq!(reply.body, r#"x-tenant ["a"], x-api-key []"#);
    for key in ["key-b", "wrong", ""] {
        assert_eq!(gateway.status("a", key).await?, 401, "{key:?}");
    }
    let without_key = get_with(gateway.model.ingress, "/", &[("host", "a.example")]).await?;
    assert_eq!(without_key.status, 401);

    let logged =
        async { while replica.lines.recv().await.unwrap() != r#"200 "a.example/cart""# {} };
    Ok(timeout(TIMEOUT, logged).await?)
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_denied_model_revokes_keys_but_locks_no_tenant_out() -> Result<(), BoxError> {
    let replica = Replica::start()?;
    let gateway = Gateway::start(&[&replica]).await?;
    replica.publish(&gateway.model).await?;

    // This model lacks `b`, and gives its domain to both `a` and `c`, which the checks deny.
    let mut denied = gateway.model.clone();
    let mut moved = denied.tenants.remove("b").unwrap();
    for id in ["a", "c"] {
        moved.keys = [format!("new-{id}")].into();
        denied.tenants.insert(id.to_owned(), moved.clone());
    }
    assert!(replica.publish(&denied).await.is_err());
    for (tenant, key, status) in [
        ("a", "key-a", 401),
        ("a", "new-a", 200),
        ("b", "key-b", 200),
        ("b", "new-a", 401),
        ("b", "new-c", 401),
    ] {
        assert_eq!(gateway.status(tenant, key).await?, status, "{tenant} {key}");
    }

    denied.tenants.remove("c");
    replica.publish(&denied).await?;
    assert_eq!(replica.keys.is_valid("b", "key-b").await, Some(false));
    Ok(())
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn no_request_fails_while_one_of_two_replicas_stops() -> Result<(), BoxError> {
    let staying = Replica::start()?;
    let stopping = Replica::start()?;
    let gateway = Gateway::start(&[&staying, &stopping]).await?;
    staying.publish(&gateway.model).await?;
    stopping.publish(&gateway.model).await?;

    drop(stopping.signal);
    let mut requests_after_exit = 0;
    while requests_after_exit < 4 {
        assert_eq!(gateway.status("a", "key-a").await?, 200);
        requests_after_exit += usize::from(stopping.server.is_finished());
        sleep(Duration::from_millis(20)).await;
    }
    stopping.server.await?
}

#[tokio::test]
#[ignore = "needs Envoy"]
async fn a_header_that_is_not_utf_8_loses_no_access_log_entry() -> Result<(), BoxError> {
    let mut replica = Replica::start()?;
    let gateway = Gateway::start(&[&replica]).await?;
    replica.publish(&gateway.model).await?;

    for name in [
        "x-request-id",
        "user-agent",
        "referer",
        "x-forwarded-for",
        "x-envoy-original-path",
    ] {
        assert_eq!(latin_1_status(gateway.model.ingress, name).await?, 401);
        let line = timeout(TIMEOUT, replica.lines.recv()).await?;
        assert_eq!(line.unwrap(), r#"401 "a.example/""#, "{name}");
    }
    Ok(())
}

#[tokio::test]
async fn invalid_utf_8_at_any_depth_loses_no_entry_of_its_batch() -> Result<(), BoxError> {
    let field = |number: u8, content: &[u8]| {
        [
            &[(number << 3) | 2, u8::try_from(content.len()).unwrap()],
            content,
        ]
        .concat()
    };
    // The `request.path` of an entry, and a key in its `common_properties.metadata.filter_metadata`.
    let entry = |text: &[u8]| {
        // Field 17 needs a key of two bytes.
        let namespaces = field(1, &field(1, text));
        let metadata = field(
            1,
            &[
                &[0x8a, 0x01, u8::try_from(namespaces.len()).unwrap()],
                &namespaces[..],
            ]
            .concat(),
        );
        field(1, &[metadata, field(3, &field(5, text))].concat())
    };
    let batch = field(2, &[entry(b"/men\xfc"), entry(b"/next")].concat());
    let frame = [&[0, 0, 0, 0, u8::try_from(batch.len())?], &batch[..]].concat();

    let (sender, mut lines) = mpsc::channel(2);
    let (_stop, stopping) = watch::channel(false);
    let mut service = AccessLogServiceServer::new(AccessLog {
        lines: sender,
        stopping,
    });
    let call = http::Request::post("/envoy.service.accesslog.v3.AccessLogService/StreamAccessLogs");
    service
        .call(call.body(axum::body::Body::from(frame))?)
        .await?;
    assert_eq!(lines.try_recv()?, "0 \"/men\u{fffd}\"");
    assert_eq!(lines.try_recv()?, r#"0 "/next""#);
    Ok(())
}

#[tokio::test]
async fn a_batch_that_cannot_be_decoded_is_reported() -> Result<(), BoxError> {
    let (sender, mut lines) = mpsc::channel(1);
    let (_stop, stopping) = watch::channel(false);
    let mut service = AccessLogServiceServer::new(AccessLog {
        lines: sender,
        stopping,
    });
    // A gRPC frame of five bytes, whose `identifier.log_name` is longer than its message.
    let frame: &[u8] = b"\0\0\0\0\x05\x0a\x03\x12\x09a";
    let call = http::Request::post("/envoy.service.accesslog.v3.AccessLogService/StreamAccessLogs");
    let call = call.body(axum::body::Body::from(frame))?;
    service.call(call).await?;
    let line = lines.try_recv()?;
    assert!(line.contains("log_name"), "{line}");
    Ok(())
}

#[tokio::test]
async fn a_stop_ends_an_access_log_stream_without_an_error() -> Result<(), BoxError> {
    let replica = Replica::start()?;
    let mut client = AccessLogServiceClient::new(connect(replica.address).await?);
    drop(replica.signal);
    timeout(TIMEOUT, client.stream_access_logs(tokio_stream::pending())).await??;
    replica.server.await?
}

pub(crate) struct Replica {
    plane: ControlPlane<Model, String>,
    keys: Keys,
    pub(crate) address: SocketAddr,
    lines: mpsc::Receiver<String>,
    /// Dropping it stands for SIGTERM.
    signal: oneshot::Sender<()>,
    server: JoinHandle<Result<(), BoxError>>,
}

impl Replica {
    /// Unlike `main`, it listens before the first model.
    pub(crate) fn start() -> Result<Self, BoxError> {
        let plane = crate::start(TIMEOUT);
        let keys = Keys::default();
        let incoming = Incoming::bind("127.0.0.1:0")?;
        let (sender, lines) = mpsc::channel(100);
        let (signal, signalled) = oneshot::channel();
        Ok(Self {
            plane: plane.clone(),
            keys: keys.clone(),
            address: incoming.local_addr()?,
            lines,
            signal,
            server: tokio::spawn(async move {
                let signal = async { signalled.await.unwrap_or_default() };
                server::serve(&plane, incoming, keys, sender, signal).await
            }),
        })
    }

    pub(crate) async fn publish(&self, model: &Model) -> Result<(), BoxError> {
        self.keys.publish(&self.plane, model.clone()).await
    }
}

/// An Envoy with routes for the tenants `a` and `b`.
pub(crate) struct Gateway {
    pub(crate) model: Model,
    pub(crate) envoy: TestEnvoy<Model>,
    _backend: Backend,
}

impl Gateway {
    /// The first replica serves the routes. No replica gets the keys.
    pub(crate) async fn start(replicas: &[&Replica]) -> Result<Self, BoxError> {
        let backend = echo(["x-tenant", "x-api-key"]).await?;
        let tenant = |id: &str| {
            let tenant = Tenant {
                domain: format!("{id}.example"),
                backend: backend.address(),
                keys: [format!("key-{id}"), String::new()].into(),
            };
            (id.to_owned(), tenant)
        };
        let model = Model {
            ingress: testing::free_address()?,
            replicas: replicas.iter().map(|replica| replica.address).collect(),
            tenants: [tenant("a"), tenant("b")].into(),
        };
        let mut envoy = TestEnvoy::start(&replicas[0].plane, build::node("test", GROUP)).await?;
        envoy.apply(model.clone()).await?;
        Ok(Self {
            model,
            envoy,
            _backend: backend,
        })
    }

    async fn status(&self, tenant: &str, key: &str) -> Result<u16, BoxError> {
        status(self.model.ingress, tenant, key).await
    }
}

pub(crate) async fn status(ingress: SocketAddr, tenant: &str, key: &str) -> Result<u16, BoxError> {
    let host = format!("{tenant}.example");
    let headers = [("host", host.as_str()), ("x-api-key", key)];
    Ok(send(ingress, "GET", "/", &headers, "").await?.status)
}

/// Sends a request without a key, whose header `name` is not valid UTF-8.
pub(crate) async fn latin_1_status(ingress: SocketAddr, name: &str) -> Result<u16, BoxError> {
    let mut request = format!("GET / HTTP/1.1\r\nhost: a.example\r\n{name}: ").into_bytes();
    request.extend(b"caf\xe9\r\n\r\n");
    let mut connection = TcpStream::connect(ingress).await?;
    connection.write_all(&request).await?;
    let mut start = *b"HTTP/1.1 000";
    timeout(TIMEOUT, connection.read_exact(&mut start)).await??;
    Ok(str::from_utf8(&start["HTTP/1.1 ".len()..])?.parse()?)
}

/// A backend that responds with all values of these request headers.
pub(crate) async fn echo<const N: usize>(names: [&'static str; N]) -> Result<Backend, BoxError> {
    Backend::answering(move |request| {
        let values = |name| Vec::from_iter(request.headers().get_all(name));
        let headers = names.map(|name| format!("{name} {:?}", values(name)));
        http::Response::new(headers.join(", "))
    })
    .await
}
