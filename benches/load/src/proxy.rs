use std::io;
use std::net::{Ipv4Addr, SocketAddr};

use bytes::Bytes;
use portolan::core::well_known::{CLUSTER, ENDPOINT};
use portolan::server::Variant;
use portolan::types::envoy::config::core::v3::Node;
use portolan::types::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DiscoveryRequest, Resource,
};
use prost::Message;

use crate::ads::AdsStream;
use crate::{Response, resource_name};

/// A kind of client. It subscribes to all clusters, and ACKs each response.
#[derive(Clone, Debug)]
pub struct Proxy {
    variant: Variant,
    /// The encoded field `initial_resource_versions`.
    versions: Bytes,
    /// The encoded names of endpoints.
    names: Bytes,
}

impl Proxy {
    /// A client without resources.
    #[must_use]
    pub fn new(variant: Variant) -> Self {
        let versions = Bytes::new();
        Self {
            variant,
            versions,
            names: Bytes::new(),
        }
    }

    /// Also subscribes to the endpoints of this number of clusters. Like Envoy, the client does not sort the names.
    #[must_use]
    pub fn with_endpoints(mut self, clusters: usize) -> Self {
        // The field has the same number in both variants.
        let request = DiscoveryRequest {
            resource_names: (0..clusters)
                .map(|i| resource_name(i * 7919 % clusters))
                .collect(),
            ..DiscoveryRequest::default()
        };
        self.names = request.encode_to_vec().into();
        self
    }

    /// A delta client that reconnects with the clusters that a group has now. `clusters` is their number.
    ///
    /// # Errors
    /// The server does not send the clusters.
    pub async fn reconnecting(
        server: SocketAddr,
        group: &str,
        clusters: usize,
    ) -> io::Result<Self> {
        let mut proxy = Self::new(Variant::Delta);
        let mut stream = proxy.connect(server, 0, group).await?;
        stream.ads.responses.keeps_bodies = true;
        let mut request = DeltaDiscoveryRequest::default();
        let versions = &mut request.initial_resource_versions;
        while versions.len() < clusters {
            for body in stream.next().await?.bodies {
                let resource = Resource::decode(&body[..])?;
                versions.insert(resource.name, resource.version);
            }
        }
        proxy.versions = request.encode_to_vec().into();
        Ok(proxy)
    }

    /// Opens a stream. Each number has its own node id and loopback address.
    ///
    /// # Errors
    /// The error of the connection.
    pub async fn connect(
        &self,
        server: SocketAddr,
        number: usize,
        group: &str,
    ) -> io::Result<ProxyStream> {
        let from = Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + number as u32);
        let mut stream = ProxyStream {
            ads: AdsStream::open(from, server, self.variant).await?,
            variant: self.variant,
            names: self.names.clone(),
            needs_endpoints: !self.names.is_empty(),
        };
        let node = Node {
            id: format!("{group}-{number}"),
            cluster: group.to_owned(),
            ..Node::default()
        };
        let request = stream.request(CLUSTER.as_str(), Some(node), &Response::default());
        stream.ads.send(&request, &self.versions)?;
        Ok(stream)
    }
}

/// The stream of a [`Proxy`].
#[derive(Debug)]
pub struct ProxyStream {
    pub(crate) ads: AdsStream,
    variant: Variant,
    names: Bytes,
    needs_endpoints: bool,
}

impl ProxyStream {
    /// Waits for the next response, and ACKs it.
    ///
    /// # Errors
    /// The stream has ended.
    pub async fn next(&mut self) -> io::Result<Response> {
        let response = self.ads.next().await?;
        if std::mem::take(&mut self.needs_endpoints) {
            let request = self.request(ENDPOINT.as_str(), None, &Response::default());
            self.ads.send(&request, &self.names)?;
        }
        let ack = self.request(&response.type_url, None, &response);
        match self.variant == Variant::Sotw && response.type_url == ENDPOINT.as_str() {
            true => self.ads.send(&ack, &self.names)?,
            false => self.ads.send(&ack, &Bytes::new())?,
        }
        Ok(response)
    }

    fn request(&self, type_url: &str, node: Option<Node>, acked: &Response) -> Vec<u8> {
        let (type_url, response_nonce) = (type_url.to_owned(), acked.nonce.clone());
        match self.variant {
            Variant::Sotw => DiscoveryRequest {
                node,
                type_url,
                response_nonce,
                version_info: acked.version.clone(),
                ..DiscoveryRequest::default()
            }
            .encode_to_vec(),
            _ => DeltaDiscoveryRequest {
                node,
                type_url,
                response_nonce,
                ..DeltaDiscoveryRequest::default()
            }
            .encode_to_vec(),
        }
    }
}
