use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use portolan_core::well_known::{CLUSTER, LISTENER, SCOPED_ROUTE};
use portolan_core::{Name, Resource, TypeUrl};
use portolan_engine::internal::{DeltaRequest, Request, Response, SotwRequest};
use portolan_engine::{ErrorDetail, Variant};

use super::Client;
use super::mux::text;
use super::validator::{Validator, is_garbled};

/// A client that the test controls: it sends the requests of the test, ACKs responses, and keeps the resources. It can
/// do what no real client does.
///
/// If it rejects a response, it keeps the valid resources. If a resource cannot be decoded, it keeps none of them, as
/// Envoy does.
#[derive(Debug)]
pub struct PlainClient {
    variant: Variant,
    sends_acks: bool,
    validator: Validator,
    out: VecDeque<Request>,
    types: BTreeMap<TypeUrl, PlainType>,
    received: Vec<Response>,
}

#[derive(Debug, Default)]
struct PlainType {
    names: Vec<Name>,
    version: String,
    nonce: String,
    resources: BTreeMap<Name, Resource>,
}

impl PlainClient {
    /// A client that uses SotW.
    #[must_use]
    pub fn sotw() -> Self {
        Self::new(Variant::Sotw)
    }

    /// A client that uses delta.
    #[must_use]
    pub fn delta() -> Self {
        Self::new(Variant::Delta)
    }

    /// A client of either variant.
    #[must_use]
    pub fn new(variant: Variant) -> Self {
        Self {
            variant,
            sends_acks: true,
            validator: Validator::default(),
            out: VecDeque::new(),
            types: BTreeMap::new(),
            received: Vec::new(),
        }
    }

    /// Switches automatic ACKs and NACKs off. Default: every response is answered at once.
    #[must_use]
    pub fn without_acks(mut self) -> Self {
        self.sends_acks = false;
        self
    }

    /// Switches automatic ACKs and NACKs on or off.
    pub fn set_acks(&mut self, on: bool) {
        self.sends_acks = on;
    }

    /// Which resources it rejects. Default: those that [`bad`](crate::fixture::Fixture::bad) marks.
    pub fn reject_when(&mut self, rejects: impl Fn(&Resource) -> bool + Send + Sync + 'static) {
        self.validator = Validator::rejecting(rejects);
    }

    /// Sends a request as it is.
    pub fn send(&mut self, request: impl Into<Request>) {
        self.out.push_back(request.into());
    }

    /// A SotW request for these names, with the version and nonce last received.
    pub fn sotw_request<N: Into<Name>>(
        &mut self,
        type_url: &TypeUrl,
        names: impl IntoIterator<Item = N>,
    ) -> SotwRequest {
        let memory = self.types.entry(type_url.clone()).or_default();
        memory.names = names.into_iter().map(Into::into).collect();
        let mut request = SotwRequest::default();
        request.type_url = type_url.to_string();
        request.names = memory.names.iter().map(|name| text(name)).collect();
        request.version.clone_from(&memory.version);
        request.nonce.clone_from(&memory.nonce);
        request
    }

    /// A delta request that subscribes and unsubscribes, without a nonce.
    #[must_use]
    pub fn delta_request<'a>(
        type_url: &TypeUrl,
        subscribe: impl IntoIterator<Item = &'a str>,
        unsubscribe: impl IntoIterator<Item = &'a str>,
    ) -> DeltaRequest {
        let mut request = DeltaRequest::default();
        request.type_url = type_url.to_string();
        request.subscribe = subscribe.into_iter().map(text).collect();
        request.unsubscribe = unsubscribe.into_iter().map(text).collect();
        request
    }

    /// Subscribes to names: in SotW to exactly these, in delta to these in addition. Without names, the first request of
    /// a type is a legacy wildcard.
    pub fn subscribe<'a>(&mut self, type_url: &TypeUrl, names: impl IntoIterator<Item = &'a str>) {
        match self.variant {
            Variant::Sotw => {
                let request = self.sotw_request(type_url, names);
                self.send(request);
            }
            _ => self.send(Self::delta_request(type_url, names, [])),
        }
    }

    /// Sends a delta request that unsubscribes from names.
    pub fn unsubscribe<'a>(
        &mut self,
        type_url: &TypeUrl,
        names: impl IntoIterator<Item = &'a str>,
    ) {
        self.send(Self::delta_request(type_url, [], names));
    }

    /// Sends a delta request that subscribes to names, with `initial_resource_versions`.
    pub fn resume<'a>(
        &mut self,
        type_url: &TypeUrl,
        names: impl IntoIterator<Item = &'a str>,
        versions: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) {
        let mut request = Self::delta_request(type_url, names, []);
        let versions = versions.into_iter();
        request.initial_versions = versions.map(|(n, v)| (text(n), text(v))).collect();
        self.send(request);
    }

    /// ACKs the newest response of a type.
    pub fn ack(&mut self, type_url: &TypeUrl) {
        let nonce = self.nonce(type_url);
        self.answer(type_url, &nonce, None);
    }

    /// NACKs the newest response of a type.
    pub fn nack(&mut self, type_url: &TypeUrl) {
        let nonce = self.nonce(type_url);
        self.answer(type_url, &nonce, Some(ErrorDetail::new(13, "no")));
    }

    /// ACKs or NACKs the response with this nonce, even if there is none.
    pub fn answer(&mut self, type_url: &TypeUrl, nonce: &str, error: Option<ErrorDetail>) {
        let memory = self.types.entry(type_url.clone()).or_default();
        let names = memory.names.clone();
        let request: Request = match self.variant {
            Variant::Sotw => {
                let mut request = self.sotw_request(type_url, names);
                request.nonce = nonce.to_owned();
                request.error = error;
                request.into()
            }
            _ => {
                let mut request = Self::delta_request(type_url, [], []);
                request.nonce = nonce.to_owned();
                request.error = error;
                request.into()
            }
        };
        self.out.push_back(request);
    }

    /// The nonce of the newest response of a type; empty if none was received on this stream.
    #[must_use]
    pub fn nonce(&self, type_url: &TypeUrl) -> String {
        let memory = self.types.get(type_url);
        memory.map(|m| m.nonce.clone()).unwrap_or_default()
    }

    /// All responses that were received so far.
    #[must_use]
    pub fn received(&self) -> &[Response] {
        &self.received
    }

    /// The resources that it has of a type.
    #[must_use]
    pub fn resources(&self, type_url: &TypeUrl) -> BTreeMap<Name, Resource> {
        let memory = self.types.get(type_url);
        memory.map(|m| m.resources.clone()).unwrap_or_default()
    }

    /// Drops resources, as a client does that has unsubscribed from them.
    pub fn drop_resources(&mut self, type_url: &TypeUrl, is_dropped: impl Fn(&Name) -> bool) {
        if let Some(memory) = self.types.get_mut(type_url) {
            memory.resources.retain(|name, _| !is_dropped(name));
        }
    }

    /// The names of the resources that it has of a type.
    #[must_use]
    pub fn resource_names(&self, type_url: &TypeUrl) -> Vec<Name> {
        self.resources(type_url).into_keys().collect()
    }
}

impl PlainType {
    fn take(&mut self, variant: Variant, response: &Response, validator: &Validator) {
        let url = &response.type_url;
        let full_state = [CLUSTER, LISTENER, SCOPED_ROUTE].contains(url);
        if variant == Variant::Sotw && full_state {
            let named = |name: &Name| response.resources.iter().any(|r| r.name() == name);
            self.resources.retain(|name, _| named(name));
        }
        for name in &response.removed {
            self.resources.remove(name);
        }
        for resource in response.resources.iter().filter(|r| !validator.rejects(r)) {
            self.resources
                .insert(resource.name().clone(), resource.clone());
        }
    }
}

impl Client for PlainClient {
    fn variant(&self) -> Variant {
        self.variant
    }

    fn handle_connected(&mut self, _: Duration) {
        self.out.clear();
        for memory in self.types.values_mut() {
            memory.nonce.clear();
        }
    }

    fn handle_response(&mut self, _: Duration, response: &Response) {
        let url = &response.type_url;
        let error = self.validator.validate(13, response.resources.iter());
        let memory = self.types.entry(url.clone()).or_default();
        if !response.resources.iter().any(is_garbled) {
            memory.take(self.variant, response, &self.validator);
        }
        memory.nonce = response.nonce.to_string();
        if error.is_none() {
            memory.version = response.version.as_str().to_owned();
        }
        let nonce = memory.nonce.clone();
        if self.sends_acks {
            self.answer(url, &nonce, error);
        }
        self.received.push(response.clone());
    }

    fn poll_request(&mut self) -> Option<Request> {
        self.out.pop_front()
    }
}
