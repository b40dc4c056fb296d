use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use portolan_core::TypeUrl;
use portolan_engine::Variant;
use portolan_engine::internal::{DeltaRequest, Request, Response, SotwRequest};

use crate::collection::glob;
use crate::{Collection, Stream};

/// The subscription of a client to a type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::exhaustive_enums, reason = "each is measured")]
pub enum Wants {
    /// All resources with `*`.
    Wildcard,
    /// All resources by name, like Envoy's subscriptions to endpoints and routes.
    Named,
    /// All endpoints with their glob.
    Glob,
}

impl Wants {
    /// The names in the first request.
    #[must_use]
    pub fn names(self, collection: &Collection) -> Vec<Bytes> {
        match self {
            Self::Wildcard => vec![Bytes::from_static(b"*")],
            Self::Named => collection.names().to_vec(),
            Self::Glob => vec![glob()],
        }
    }
}

/// The client of a stream. It creates the requests, so that their memory is not counted for the stream.
#[derive(Debug)]
pub struct Client {
    variant: Variant,
    /// Subscribed names by type. SotW clients repeat them in each request.
    named: BTreeMap<TypeUrl, Vec<Bytes>>,
    nonces: BTreeMap<TypeUrl, String>,
}

impl Client {
    /// Creates a client without subscriptions.
    #[must_use]
    pub fn new(variant: Variant) -> Self {
        Self {
            variant,
            named: BTreeMap::new(),
            nonces: BTreeMap::new(),
        }
    }

    /// Subscribes to a type and ACKs all responses. Returns the number of received resources.
    pub fn subscribe(&mut self, stream: &mut Stream, url: &TypeUrl, names: Vec<Bytes>) -> usize {
        let first = self.also(url, names);
        self.converse(stream, VecDeque::from([first]))
    }

    /// ACKs all responses to a publication. Returns the number of received resources.
    pub fn follow(&mut self, stream: &mut Stream) -> usize {
        stream.wake();
        self.converse(stream, VecDeque::new())
    }

    /// The ACK of a response.
    pub fn acknowledge(&mut self, response: &Response) -> Request {
        let url = &response.type_url;
        self.nonces.insert(url.clone(), response.nonce.to_string());
        self.request(url, Vec::new(), Vec::new(), response.nonce.to_string())
    }

    /// A request that subscribes to further names.
    pub fn also(&mut self, url: &TypeUrl, names: Vec<Bytes>) -> Request {
        let named = self.named.entry(url.clone()).or_default();
        named.extend(names.iter().cloned());
        self.request(url, names, Vec::new(), String::new())
    }

    /// A request that unsubscribes from a name.
    pub fn without(&mut self, url: &TypeUrl, name: &Bytes) -> Request {
        let named = self.named.entry(url.clone()).or_default();
        named.retain(|held| held != name);
        self.request(url, Vec::new(), vec![name.clone()], String::new())
    }

    fn request(
        &self,
        url: &TypeUrl,
        subscribe: Vec<Bytes>,
        unsubscribe: Vec<Bytes>,
        acknowledges: String,
    ) -> Request {
        if self.variant == Variant::Sotw {
            let mut request = SotwRequest::default();
            request.type_url = url.to_string();
            request.names = self.named.get(url).cloned().unwrap_or_default();
            request.nonce = self.nonces.get(url).cloned().unwrap_or_default();
            return request.into();
        }
        let mut request = DeltaRequest::default();
        request.type_url = url.to_string();
        request.subscribe = subscribe;
        request.unsubscribe = unsubscribe;
        request.nonce = acknowledges;
        request.into()
    }

    fn converse(&mut self, stream: &mut Stream, mut requests: VecDeque<Request>) -> usize {
        let mut resources = 0;
        loop {
            while let Some(response) = stream.respond() {
                resources += response.resources.len();
                requests.push_back(self.acknowledge(&response));
            }
            let Some(request) = requests.pop_front() else {
                return resources;
            };
            stream.hear(request);
        }
    }
}
