//! Sends requests to Envoy byte by byte as written, and reads from the responses what Envoy did.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use portolan_harness::TestError;
use serde_json::{Value, json};
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    self, ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned,
};

use crate::requests::Sent;

/// Only reached if Envoy hangs.
const TIMEOUT: Duration = Duration::from_mins(1);

trait Duplex: Read + Write {}
impl<T: Read + Write> Duplex for T {}

/// The first line and the headers of a message.
struct MessageHead(String, Vec<(String, String)>);

/// A client of one listener. It keeps a connection for each scheme and server name.
pub(crate) struct Observer {
    listener: SocketAddr,
    tls: Arc<ClientConfig>,
    connections: HashMap<String, BufReader<Box<dyn Duplex>>>,
}

/// Starts a backend that answers with its cluster, and with the path and the authority that it got.
pub(crate) fn start_echo(cluster: &'static str) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let address = listener.local_addr()?;
    let serve = move |stream: TcpStream| -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        loop {
            let head = MessageHead::read(&mut stream)?;
            let (path, host) = (
                head.0.split(' ').nth(1).unwrap_or_default(),
                head.get("host").unwrap_or_default(),
            );
            let seen = format!("x-cluster: {cluster}\r\nx-path: {path}\r\nx-authority: {host}");
            stream.get_mut().write_all(
                format!("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n{seen}\r\n\r\n").as_bytes(),
            )?;
        }
    };
    thread::spawn(move || {
        listener
            .incoming()
            .flatten()
            .for_each(|stream| drop(thread::spawn(move || serve(stream))))
    });
    Ok(address)
}

impl Observer {
    pub(crate) fn new(listener: SocketAddr) -> Result<Self, TestError> {
        let tls = ClientConfig::builder_with_provider(Arc::new(portolan_harness::ring_provider()))
            .with_safe_default_protocol_versions()?;
        let tls = tls
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate));
        Ok(Self {
            listener,
            tls: Arc::new(tls.with_no_client_auth()),
            connections: HashMap::new(),
        })
    }

    /// The fields of an explanation that the response shows.
    pub(crate) fn observe(&mut self, request: &Sent) -> Result<Value, TestError> {
        let (scheme, rest) = request.url.split_once("://").ok_or("no scheme")?;
        let (authority, target) = rest.split_at(rest.find('/').ok_or("no path")?);
        let name = authority
            .split(':')
            .next()
            .filter(|_| scheme == "https")
            .unwrap_or_default();
        let mut text = format!("{} {target} HTTP/1.1\r\n", request.method);
        let host = request
            .headers
            .iter()
            .all(|(name, _)| name != "host")
            .then_some(("host", authority));
        for (name, value) in host.into_iter().chain(
            request
                .headers
                .iter()
                .map(|(n, v)| (n.as_str(), v.as_str())),
        ) {
            text.push_str(&format!("{name}: {value}\r\n"));
        }
        let mut connection = match self.connections.remove(name) {
            Some(connection) => connection,
            None => self.connect(name)?,
        };
        let sent = connection.get_mut().write_all((text + "\r\n").as_bytes());
        let head = match sent.and_then(|()| MessageHead::read(&mut connection)) {
            Ok(head) => head,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(format!("no answer to {request:?}").into());
            }
            Err(_) => return Ok(json!({"outcome": "no_listener"})),
        };
        let len = head
            .get("content-length")
            .filter(|_| request.method != "HEAD")
            .map_or(Ok(0), str::parse)?;
        connection.read_exact(&mut vec![0; len])?;
        if head.get("connection") != Some("close") {
            self.connections.insert(name.to_owned(), connection);
        }
        head.explanation()
    }

    fn connect(&self, server_name: &str) -> Result<BufReader<Box<dyn Duplex>>, TestError> {
        let stream = TcpStream::connect(self.listener)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        if server_name.is_empty() {
            return Ok(BufReader::new(Box::new(stream)));
        }
        let tls = ClientConnection::new(Arc::clone(&self.tls), server_name.to_owned().try_into()?)?;
        Ok(BufReader::new(Box::new(StreamOwned::new(tls, stream))))
    }
}

impl MessageHead {
    fn read(stream: &mut impl BufRead) -> io::Result<Self> {
        let mut lines = stream.lines();
        let mut next = || {
            lines
                .next()
                .unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()))
        };
        let mut head = Self(next()?, Vec::new());
        while let Some((name, value)) = next()?.split_once(':') {
            head.1
                .push((name.to_ascii_lowercase(), value.trim().to_owned()));
        }
        Ok(head)
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.1
            .iter()
            .find(|(own, _)| own == name)
            .map(|(_, value)| value.as_str())
    }

    fn explanation(&self) -> Result<Value, TestError> {
        let status: u32 = self.0.split(' ').nth(1).ok_or("no status")?.parse()?;
        let outcome = match (self.get("x-details"), status, self.get("grpc-status")) {
            _ if self.get("x-cluster").is_some() => "forward",
            _ if self.get("location").is_some() => "redirect",
            (Some("direct_response"), ..) => "direct_response",
            (Some("cluster_not_found"), ..) | (None, 404, _) | (None, 200, Some("12")) => {
                "no_route"
            }
            (_, 400, _) | (_, 200, Some("13")) => "rejected",
            _ => &self.0,
        };
        // A response passes the filters from the last to the first.
        let filters: Vec<_> = self
            .1
            .iter()
            .rev()
            .filter(|(name, _)| name == "x-ran")
            .map(|(_, value)| value)
            .collect();
        let mut seen = json!({"outcome": outcome, "filters": filters});
        let fields = [
            ("filter_chain", "server"),
            ("virtual_host", "x-host"),
            ("route", "x-route"),
            ("cluster", "x-cluster"),
            ("path", "x-path"),
            ("authority", "x-authority"),
            ("location", "location"),
        ];
        for (field, value) in fields
            .into_iter()
            .filter_map(|(field, name)| Some((field, self.get(name)?)))
        {
            seen[field] = value.into();
        }
        if outcome != "forward" {
            seen["status"] = status.into();
        }
        Ok(seen)
    }
}

/// The test is about routing, and its requests use any server name.
#[derive(Debug)]
struct AnyCertificate;

type Signed = Result<HandshakeSignatureValid, rustls::Error>;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Signed {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Signed {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        portolan_harness::ring_provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}
