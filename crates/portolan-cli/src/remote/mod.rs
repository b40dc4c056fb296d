//! A client for the HTTP API of a running control plane.

mod clock;
pub(crate) mod tls;

use std::error::Error;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use axum::body::{Body, Bytes, to_bytes};
use http::{Method, Request, Response, StatusCode, Uri, header};
use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::TokioExecutor;
use portolan::admin::Token;
use portolan::translator::internal::with_causes;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use self::clock::RemoteClock;
use self::tls::ClientTlsArgs;

const DEFAULT_URL: &str = "http://127.0.0.1:18001";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const READ_TIMEOUT: Duration = Duration::from_secs(40);
/// A command can wait for a locked store for a minute.
const COMMAND_TIMEOUT: Duration = Duration::from_mins(2);
const MAX_BYTES: usize = 256 * 1024 * 1024;

const PAGE_HINT: &str =
    "--url sets the address of the fleet page, which `portolan serve` has only with --admin PORT";

type BoxError = Box<dyn Error + Send + Sync>;

/// The heading of the flags that all commands for a running control plane have.
pub(crate) const HEADING: &str = "Connection and output";

/// Where the control plane is.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = HEADING)]
pub(crate) struct RemoteArgs {
    /// The address of the fleet page, with its path if it has one. Default: PORTOLAN_URL, or else port 18001 of 127.0.0.1.
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// A file with the token. Default: the file in PORTOLAN_TOKEN_FILE, or else the text of PORTOLAN_TOKEN.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    tls: ClientTlsArgs,
    /// Print JSON instead of text.
    #[arg(long)]
    pub(crate) json: bool,
}

/// The reason why a request has no result.
#[derive(Debug)]
pub(crate) struct Failure {
    /// `None` if there is no error from the control plane.
    pub(crate) status: Option<StatusCode>,
    pub(crate) code: Option<String>,
    pub(crate) text: String,
}

impl From<String> for Failure {
    fn from(text: String) -> Self {
        Self {
            status: None,
            code: None,
            text,
        }
    }
}

pub(crate) struct Remote {
    /// Without a final slash.
    base: String,
    has_url_flag: bool,
    token: Option<Token>,
    connector: HttpsConnector<HttpConnector>,
    /// Whether HTTP/2 is used without ALPN. Without TLS, only a trial shows the protocol: a tonic server speaks only HTTP/2, and many
    /// proxies only HTTP/1.1.
    is_http2: Option<bool>,
    /// `None` while the clock of this machine agrees with the control plane.
    clock: Option<RemoteClock>,
}

impl Remote {
    pub(crate) fn new(args: &RemoteArgs) -> Result<Self, String> {
        let url = args.url.clone().or_else(|| variable("PORTOLAN_URL"));
        let url = url.as_deref().unwrap_or(DEFAULT_URL).trim_end_matches('/');
        let base = if url.contains("://") {
            url.to_owned()
        } else {
            format!("http://{url}")
        };
        let is_usable = |uri: &Uri| {
            let host = uri.authority().map_or("", |authority| authority.as_str());
            let has_port = host
                .rsplit_once(':')
                .is_some_and(|(_, port)| !port.ends_with(']'));
            matches!(uri.scheme_str(), Some("http" | "https"))
                // `Uri` accepts an invalid port, and then reports none.
                && has_port == uri.port().is_some()
                && !base.contains(['@', '?', '#'])
        };
        let uri = base.parse().ok().filter(is_usable);
        let uri = uri.ok_or("--url or PORTOLAN_URL: expected http://HOST:PORT or https://HOST:PORT, and at most a path")?;
        let file = args.token_file.clone();
        let token = match file.or_else(|| variable("PORTOLAN_TOKEN_FILE").map(PathBuf::from)) {
            Some(file) => {
                Some(Token::from_file(file).map_err(|error| format!("--token-file: {error}"))?)
            }
            None => variable("PORTOLAN_TOKEN")
                .map(|text| Token::new(&text).map_err(|error| format!("PORTOLAN_TOKEN: {error}")))
                .transpose()?,
        };
        let is_https = uri.scheme_str() == Some("https");
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        Ok(Self {
            base,
            has_url_flag: args.url.is_some(),
            token,
            connector: (tcp, args.tls.load(is_https)?).into(),
            is_http2: is_https.then_some(false),
            clock: None,
        })
    }

    /// The value of `--url`. A command line without it would reach another control plane.
    pub(crate) fn url_flag(&self) -> Option<&str> {
        self.has_url_flag.then_some(&self.base)
    }

    /// The time of day on the control plane, as far as its last response shows it.
    pub(crate) fn now(&self) -> SystemTime {
        self.clock.map_or_else(SystemTime::now, |clock| clock.now())
    }

    /// Like [`now`](Self::now), for a command that has sent no request yet.
    pub(crate) async fn read_time(&mut self) -> Result<SystemTime, Failure> {
        match self.get("commands").await {
            // An error of the control plane has its time too.
            Err(failure) if failure.status.is_none() => Err(failure),
            _ => Ok(self.now()),
        }
    }

    /// `path` follows `/api/v1/`.
    pub(crate) async fn get(&mut self, path: &str) -> Result<Value, Failure> {
        self.call(Method::GET, path, Bytes::new(), READ_TIMEOUT)
            .await
    }

    /// Like [`get`](Self::get), with the type that the route writes.
    pub(crate) async fn read<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, Failure> {
        typed(&self.get(path).await?)
    }

    /// Must not be the first call unless it is a dry run, because the first one can be sent twice.
    pub(crate) async fn post(&mut self, path: &str, body: &Value) -> Result<Value, Failure> {
        self.call(Method::POST, path, body.to_string().into(), COMMAND_TIMEOUT)
            .await
    }

    async fn call(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        limit: Duration,
    ) -> Result<Value, Failure> {
        let exchange = async {
            let is_http2 = self.is_http2.unwrap_or_default();
            let first = self.exchange(&method, path, &body, is_http2).await;
            let is_other_protocol = |error: &BoxError| {
                let error = error.downcast_ref::<legacy::Error>();
                error.is_some_and(|error| !error.is_connect())
            };
            match first {
                Err(error) if self.is_http2.is_none() && is_other_protocol(&error) => {
                    let second = self.exchange(&method, path, &body, true).await;
                    second.map(|response| (true, response)).map_err(|_| error)
                }
                first => first.map(|response| (is_http2, response)),
            }
        };
        let result = timeout(limit, exchange).await;
        let result = result
            .unwrap_or_else(|_| Err(format!("no response within {} s", limit.as_secs()).into()));
        let base = &self.base;
        let (is_http2, response) = result.map_err(|error| {
            let cause = with_causes(underlying(&*error));
            format!("no answer from {base}: {cause}; {PAGE_HINT}")
        })?;
        self.is_http2 = Some(is_http2);
        self.clock = RemoteClock::if_different(response.headers(), SystemTime::now());
        self.interpret(response.status(), response.body())
    }

    fn interpret(&self, status: StatusCode, body: &[u8]) -> Result<Value, Failure> {
        let value = serde_json::from_slice::<Value>(body)
            .ok()
            .filter(Value::is_object);
        let error = value.as_ref().and_then(|value| value["error"].as_str());
        let code = value.as_ref().and_then(|value| value["code"].as_str());
        let hint = match (status, code) {
            (StatusCode::UNAUTHORIZED, _) => "; pass it with --token-file or PORTOLAN_TOKEN",
            (_, Some("off")) => {
                "; `portolan serve` switches them on with --command-token-file. A restart without --store loses the history, so revert the files to undo a change now"
            }
            _ => "",
        };
        match error {
            Some(error) if !status.is_success() => Err(Failure {
                status: Some(status),
                code: code.map(str::to_owned),
                text: format!("{error}{hint}"),
            }),
            _ => value.filter(|_| status.is_success()).ok_or_else(|| {
                let base = &self.base;
                let text = format!(
                    "unexpected answer with the status {status}; is {base} the fleet page of a control plane that has this command? {PAGE_HINT}"
                );
                text.into()
            }),
        }
    }

    async fn exchange(
        &self,
        method: &Method,
        path: &str,
        body: &Bytes,
        is_http2: bool,
    ) -> Result<Response<Bytes>, BoxError> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}/api/v1/{path}", self.base));
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, token.authorization());
        }
        if !body.is_empty() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        let request = request.body(Body::from(body.clone()))?;
        // Each request has a new connection, because a command must not fail on one that the server has closed.
        let client = Client::builder(TokioExecutor::new())
            .http2_only(is_http2)
            .build(self.connector.clone());
        let (head, body) = client.request(request).await?.into_parts();
        let body = to_bytes(Body::new(body), MAX_BYTES).await?;
        Ok(Response::from_parts(head, body))
    }
}

/// The runtime of a command that only makes requests.
pub(crate) fn runtime() -> Result<Runtime, String> {
    let runtime = Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| format!("cannot start: {error}"))
}

pub(crate) fn typed<T: DeserializeOwned>(answer: &Value) -> Result<T, Failure> {
    let unexpected =
        |error| format!("the answer is not that of a fleet page ({error}); {PAGE_HINT}");
    Ok(T::deserialize(answer).map_err(unexpected)?)
}

/// A text as a segment of a path, or as the value of a parameter.
pub(crate) fn encode(text: &str) -> String {
    let encoded: String = form_urlencoded::byte_serialize(text.as_bytes()).collect();
    encoded.replace('+', "%20")
}

/// An environment variable, unless it is empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    let value = std::env::var_os(name).filter(|value| !value.is_empty());
    value.map(|value| value.to_string_lossy().into_owned())
}

/// Skips the HTTP client's own error, which only names its kind.
fn underlying<'a>(error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    match error.source() {
        Some(source) if error.is::<legacy::Error>() => source,
        _ => error,
    }
}
