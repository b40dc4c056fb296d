use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::Request;
use hyper::header::{HeaderName, HeaderValue};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;

use crate::TestError;

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The status code.
    pub status: u16,
    /// The headers, by their names in lower case.
    pub headers: BTreeMap<String, String>,
    /// The body, as text.
    pub body: String,
}

/// Sends a request on a new connection.
///
/// # Errors
/// There was no response within five seconds.
pub async fn get(server: SocketAddr, path: &str) -> Result<Reply, TestError> {
    get_with(server, path, &[]).await
}

/// Like [`get`], with headers.
pub async fn get_with(
    server: SocketAddr,
    path: &str,
    headers: &[(&str, &str)],
) -> Result<Reply, TestError> {
    let reply = send(server, "GET", path, headers, "");
    tokio::time::timeout(Duration::from_secs(5), reply).await?
}

/// Sends a request with any method and a body, on a new connection.
///
/// # Errors
/// There was no response within a minute.
pub async fn send(
    server: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Result<Reply, TestError> {
    let client = Client::builder(TokioExecutor::new()).build(HttpConnector::new());
    let uri = format!("http://{server}{path}");
    let mut request = Request::builder().method(method).uri(uri);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(Full::<Bytes>::from(body.to_owned()))?;
    let fetch = async {
        let (head, body) = client.request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
        let header = |(name, value): (&HeaderName, &HeaderValue)| {
            (name.as_str().to_owned(), text(value.as_bytes()))
        };
        Ok(Reply {
            status: head.status.as_u16(),
            headers: head.headers.iter().map(header).collect(),
            body: text(&body),
        })
    };
    tokio::time::timeout(Duration::from_mins(1), fetch).await?
}

/// Sends a request with a blocking socket, and returns the whole response. `target` is the method and the path.
///
/// # Panics
/// If the connection fails, or the server does not close it within a minute.
#[must_use]
pub fn exchange(server: impl Display, target: &str, headers: &[&str], body: &str) -> String {
    let exchange = || {
        let mut stream = TcpStream::connect(server.to_string())?;
        stream.set_read_timeout(Some(Duration::from_mins(1)))?;
        let length = format!("content-length: {}", body.len());
        let head = [&["host: localhost", "connection: close", &length], headers].concat();
        let request = format!("{target} HTTP/1.1\r\n{}\r\n\r\n{body}", head.join("\r\n"));
        stream.write_all(request.as_bytes())?;
        io::read_to_string(stream)
    };
    exchange().unwrap_or_else(|error| panic!("{target} at {server}: {error}"))
}
