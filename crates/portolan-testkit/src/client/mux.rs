use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use portolan_core::{Name, TypeUrl, Version};
use portolan_engine::{DeltaRequest, ErrorDetail, Request, Response, SotwRequest, Variant};

/// The subscriptions and ACKs of a client that behaves like a real one, whatever it does with the resources.
#[derive(Debug)]
pub(super) struct Mux {
    variant: Variant,
    /// In the order of their first requests, which is the order after a reconnect.
    types: Vec<TypeMux>,
    out: VecDeque<Request>,
    sticky_errors: bool,
    late_errors: bool,
}

#[derive(Debug)]
struct TypeMux {
    url: TypeUrl,
    names: BTreeSet<Name>,
    /// SotW: the last accepted version.
    version: String,
    /// The nonce last received on this stream.
    nonce: String,
    /// Delta: the accepted versions, by name.
    accepted: BTreeMap<Name, Version>,
    error: Option<ErrorDetail>,
    paused: bool,
    /// ACKs and NACKs that wait for the end of the pause.
    withheld: Vec<Request>,
    /// The first request of this stream is sent when the pause ends.
    needs_first_request: bool,
}

impl Mux {
    pub(super) fn new(variant: Variant) -> Self {
        Self {
            variant,
            types: Vec::new(),
            out: VecDeque::new(),
            sticky_errors: false,
            late_errors: false,
        }
    }

    /// Repeats an error with every request until the client accepts a response.
    pub(super) fn set_sticky_errors(&mut self, on: bool) {
        self.sticky_errors = on;
    }

    /// Keeps the error of a withheld SotW answer in the answer that replaces it, as Envoy's legacy mux does.
    pub(super) fn with_late_errors(mut self, on: bool) -> Self {
        self.late_errors = on;
        self
    }

    pub(super) fn poll(&mut self) -> Option<Request> {
        self.out.pop_front()
    }

    pub(super) fn has_requested(&self, url: &TypeUrl) -> bool {
        self.types.iter().any(|t| t.url == *url)
    }

    pub(super) fn names(&self, url: &TypeUrl) -> BTreeSet<Name> {
        let found = self.types.iter().find(|t| t.url == *url);
        found.map(|t| t.names.clone()).unwrap_or_default()
    }

    /// Subscribes to exactly `names`, and returns whether that is a change. An empty first subscription is a wildcard,
    /// for types with a legacy wildcard.
    pub(super) fn subscribe(&mut self, url: &TypeUrl, names: BTreeSet<Name>) -> bool {
        let Some(at) = self.types.iter().position(|t| t.url == *url) else {
            let mut state = TypeMux::new(url.clone());
            state.names = names;
            self.out.push_back(state.first(self.variant));
            self.types.push(state);
            return true;
        };
        let state = &mut self.types[at];
        if state.names == names {
            return false;
        }
        let request = match self.variant {
            Variant::Sotw => {
                state.names = names;
                state.sotw(self.sticky_errors)
            }
            _ => {
                let mut request = state.delta();
                request.subscribe = bytes(names.difference(&state.names));
                request.unsubscribe = bytes(state.names.difference(&names));
                for name in state.names.difference(&names) {
                    state.accepted.remove(name);
                }
                state.names = names;
                request.into()
            }
        };
        self.out.push_back(request);
        true
    }

    /// Repeats the SotW request of a type.
    pub(super) fn repeat(&mut self, url: &TypeUrl) {
        if let Some(state) = self.types.iter().find(|t| t.url == *url) {
            self.out.push_back(state.sotw(self.sticky_errors));
        }
    }

    /// Answers a response with an ACK or NACK. Returns `false` if the client never requested the type.
    pub(super) fn answer(&mut self, response: &Response, error: Option<ErrorDetail>) -> bool {
        let sticky = self.sticky_errors;
        let found = self.types.iter_mut().find(|t| t.url == response.type_url);
        let Some(state) = found else {
            return false;
        };
        state.nonce = response.nonce.to_string();
        state.error.clone_from(&error);
        if error.is_none() {
            state.record_accepted(response);
        }
        let request = match self.variant {
            Variant::Sotw => {
                let mut request = state.sotw_request(sticky);
                request.error = error;
                if self.late_errors
                    && request.error.is_none()
                    && let Some(Request::Sotw(unsent)) = state.withheld.last()
                {
                    request.error.clone_from(&unsent.error);
                }
                request.into()
            }
            _ => {
                let mut request = state.delta();
                request.nonce.clone_from(&state.nonce);
                request.error = error;
                request.into()
            }
        };
        match state.paused {
            true => state.withheld.push(request),
            false => self.out.push_back(request),
        }
        true
    }

    /// Withholds the requests for a type.
    pub(super) fn pause(&mut self, url: &TypeUrl) {
        if let Some(state) = self.types.iter_mut().find(|t| t.url == *url) {
            state.paused = true;
        }
    }

    /// Sends the withheld answers: in SotW only the newest, in delta all.
    pub(super) fn resume(&mut self, url: &TypeUrl) {
        let Some(state) = self.types.iter_mut().find(|t| t.url == *url) else {
            return;
        };
        state.paused = false;
        if std::mem::take(&mut state.needs_first_request) {
            self.out.push_back(state.first(self.variant));
        }
        let mut withheld = std::mem::take(&mut state.withheld);
        if self.variant == Variant::Sotw {
            withheld.drain(..withheld.len().saturating_sub(1));
        }
        self.out.extend(withheld);
    }

    /// Starts over on a new stream, with the types in the order of their first requests, or in reverse order.
    pub(super) fn connect(&mut self, reversed: bool) {
        self.out.clear();
        for state in &mut self.types {
            state.nonce.clear();
            state.error = None;
            state.withheld.clear();
            state.needs_first_request = state.paused;
            if !state.paused {
                let request = state.first(self.variant);
                match reversed {
                    true => self.out.push_front(request),
                    false => self.out.push_back(request),
                }
            }
        }
    }
}

impl TypeMux {
    fn new(url: TypeUrl) -> Self {
        Self {
            url,
            names: BTreeSet::new(),
            version: String::new(),
            nonce: String::new(),
            accepted: BTreeMap::new(),
            error: None,
            paused: false,
            withheld: Vec::new(),
            needs_first_request: false,
        }
    }

    fn record_accepted(&mut self, response: &Response) {
        self.version = response.version.as_str().to_owned();
        for resource in response.resources.iter() {
            let (name, version) = (resource.name(), resource.version());
            self.accepted.insert(name.clone(), version.clone());
        }
        for name in &response.removed {
            self.accepted.remove(name);
        }
    }

    /// The first request of a stream.
    fn first(&self, variant: Variant) -> Request {
        if variant == Variant::Sotw {
            return self.sotw(false);
        }
        let mut request = self.delta();
        request.subscribe = bytes(self.names.iter());
        let accepted = self.accepted.iter();
        request.initial_versions = accepted
            .map(|(name, version)| (text(name.as_str()), text(version.as_str())))
            .collect();
        request.into()
    }

    fn sotw(&self, sticky_errors: bool) -> Request {
        self.sotw_request(sticky_errors).into()
    }

    fn sotw_request(&self, sticky_errors: bool) -> SotwRequest {
        let mut request = SotwRequest::default();
        request.type_url = self.url.to_string();
        request.names = bytes(self.names.iter());
        request.version.clone_from(&self.version);
        request.nonce.clone_from(&self.nonce);
        request.error = self.error.clone().filter(|_| sticky_errors);
        request
    }

    fn delta(&self) -> DeltaRequest {
        let mut request = DeltaRequest::default();
        request.type_url = self.url.to_string();
        request
    }
}

pub(super) fn text(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn bytes<'a>(names: impl Iterator<Item = &'a Name>) -> Vec<Bytes> {
    names.map(|name| text(name)).collect()
}
