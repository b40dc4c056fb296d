use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use portolan_core::{Name, TypeUrl, Version};
use portolan_engine::internal::{DeltaRequest, Request, Response, SotwRequest};
use portolan_engine::{ErrorDetail, Variant};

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
    /// The nonce last received on this stream.
    nonce: String,
    accepted: Accepted,
    flow: Flow,
}

/// The client's record of the responses that it has answered.
#[derive(Debug)]
enum Accepted {
    Sotw {
        /// The last ACKed version.
        version: String,
        /// The error of the last response on this stream, if the client NACKed it.
        error: Option<ErrorDetail>,
    },
    Delta {
        versions: BTreeMap<Name, Version>,
    },
}

/// Whether the answers of a type are sent. A change of the subscription is sent in each state.
#[derive(Debug)]
enum Flow {
    Open,
    /// The ACKs and NACKs wait for the end of the pause.
    Paused {
        withheld: Vec<Request>,
    },
    /// The stream started during the pause, so its first request waits too.
    PausedBeforeFirstRequest {
        withheld: Vec<Request>,
    },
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
            let state = TypeMux::new(url.clone(), names, self.variant);
            self.out.push_back(state.first_request());
            self.types.push(state);
            return true;
        };
        let state = &mut self.types[at];
        if state.names == names {
            return false;
        }
        let previous = std::mem::replace(&mut state.names, names);
        let mut request = state.request(self.sticky_errors);
        if let (Request::Delta(request), Accepted::Delta { versions }) =
            (&mut request, &mut state.accepted)
        {
            request.subscribe = bytes(state.names.difference(&previous));
            request.unsubscribe = bytes(previous.difference(&state.names));
            for name in previous.difference(&state.names) {
                versions.remove(name);
            }
        }
        self.out.push_back(request);
        true
    }

    /// Like [`subscribe`](Self::subscribe), but never starts a wildcard.
    pub(super) fn subscribe_by_name(&mut self, url: &TypeUrl, names: BTreeSet<Name>) -> bool {
        (!names.is_empty() || self.has_requested(url)) && self.subscribe(url, names)
    }

    /// Repeats the SotW request of a type.
    pub(super) fn repeat(&mut self, url: &TypeUrl) {
        if let Some(state) = self.types.iter().find(|t| t.url == *url) {
            self.out.push_back(state.request(self.sticky_errors));
        }
    }

    /// Answers a response with an ACK or NACK, unless the client never requested the type.
    pub(super) fn answer(&mut self, response: &Response, error: Option<ErrorDetail>) {
        let found = self.types.iter_mut().find(|t| t.url == response.type_url);
        let Some(state) = found else { return };
        let mut request = state.answer(response, error);
        let Some(withheld) = state.flow.withheld() else {
            return self.out.push_back(request);
        };
        if self.late_errors
            && let Request::Sotw(request) = &mut request
            && request.error.is_none()
            && let Some(Request::Sotw(unsent)) = withheld.last()
        {
            request.error.clone_from(&unsent.error);
        }
        withheld.push(request);
    }

    /// Withholds the answers for a type.
    pub(super) fn pause(&mut self, url: &TypeUrl) {
        if let Some(state) = self.types.iter_mut().find(|t| t.url == *url)
            && matches!(state.flow, Flow::Open)
        {
            state.flow = Flow::Paused {
                withheld: Vec::new(),
            };
        }
    }

    /// Sends the withheld answers: in SotW only the newest, in delta all.
    pub(super) fn resume(&mut self, url: &TypeUrl) {
        let Some(state) = self.types.iter_mut().find(|t| t.url == *url) else {
            return;
        };
        let mut withheld = match std::mem::replace(&mut state.flow, Flow::Open) {
            Flow::Open => return,
            Flow::Paused { withheld } => withheld,
            Flow::PausedBeforeFirstRequest { withheld } => {
                self.out.push_back(state.first_request());
                withheld
            }
        };
        if self.variant == Variant::Sotw {
            self.out.extend(withheld.pop());
        } else {
            self.out.extend(withheld);
        }
    }

    /// Starts over on a new stream, with the types in the order of their first requests, or in reverse order.
    pub(super) fn connect(&mut self, reversed: bool) {
        self.out.clear();
        for state in &mut self.types {
            state.nonce.clear();
            if let Accepted::Sotw { error, .. } = &mut state.accepted {
                *error = None;
            }
            if !matches!(state.flow, Flow::Open) {
                state.flow = Flow::PausedBeforeFirstRequest {
                    withheld: Vec::new(),
                };
            } else if reversed {
                self.out.push_front(state.first_request());
            } else {
                self.out.push_back(state.first_request());
            }
        }
    }
}

impl TypeMux {
    fn new(url: TypeUrl, names: BTreeSet<Name>, variant: Variant) -> Self {
        let accepted = if variant == Variant::Sotw {
            Accepted::Sotw {
                version: String::new(),
                error: None,
            }
        } else {
            Accepted::Delta {
                versions: BTreeMap::new(),
            }
        };
        Self {
            url,
            names,
            nonce: String::new(),
            accepted,
            flow: Flow::Open,
        }
    }

    /// Records a response, and returns its ACK, or its NACK if there is an error.
    fn answer(&mut self, response: &Response, error: Option<ErrorDetail>) -> Request {
        self.nonce = response.nonce.to_string();
        if error.is_none() {
            self.accepted.record(response);
        }
        match &mut self.accepted {
            Accepted::Sotw {
                error: last_error, ..
            } => {
                *last_error = error;
                let includes_error = true;
                self.request(includes_error)
            }
            Accepted::Delta { .. } => {
                let mut request = self.empty_delta_request();
                request.nonce.clone_from(&self.nonce);
                request.error = error;
                request.into()
            }
        }
    }

    /// The first request of a stream.
    fn first_request(&self) -> Request {
        let Accepted::Delta { versions } = &self.accepted else {
            let includes_error = false;
            return self.request(includes_error);
        };
        let mut request = self.empty_delta_request();
        request.subscribe = bytes(self.names.iter());
        request.initial_versions = versions
            .iter()
            .map(|(name, version)| (text(name.as_str()), text(version.as_str())))
            .collect();
        request.into()
    }

    /// A request that changes nothing. In SotW it repeats the whole state, and in delta it is empty.
    fn request(&self, includes_error: bool) -> Request {
        let Accepted::Sotw { version, error } = &self.accepted else {
            return self.empty_delta_request().into();
        };
        let mut request = SotwRequest::default();
        request.type_url = self.url.to_string();
        request.names = bytes(self.names.iter());
        request.version.clone_from(version);
        request.nonce.clone_from(&self.nonce);
        if includes_error {
            request.error.clone_from(error);
        }
        request.into()
    }

    fn empty_delta_request(&self) -> DeltaRequest {
        let mut request = DeltaRequest::default();
        request.type_url = self.url.to_string();
        request
    }
}

impl Accepted {
    /// Records a response that the client ACKs.
    fn record(&mut self, response: &Response) {
        match self {
            Self::Sotw { version, .. } => response.version.as_str().clone_into(version),
            Self::Delta { versions } => {
                for resource in response.resources.iter() {
                    versions.insert(resource.name().clone(), resource.version().clone());
                }
                for name in &response.removed {
                    versions.remove(name);
                }
            }
        }
    }
}

impl Flow {
    /// The answers that wait, or `None` if the type is not paused.
    fn withheld(&mut self) -> Option<&mut Vec<Request>> {
        match self {
            Self::Open => None,
            Self::Paused { withheld } | Self::PausedBeforeFirstRequest { withheld } => {
                Some(withheld)
            }
        }
    }
}

pub(super) fn text(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn bytes<'a>(names: impl Iterator<Item = &'a Name>) -> Vec<Bytes> {
    names.map(|name| text(name)).collect()
}
