//! Requests and responses of the model.

use std::time::Duration;

use bytes::Bytes;
use portolan_core::Name;
use portolan_engine::internal::{DeltaRequest, Request, Response, SotwRequest};
use portolan_engine::{ErrorDetail, Reason, Variant};

use crate::model::content::{Content, Contents, KINDS, Missing, Quality, name, number, resource};

/// A request.
#[derive(Clone, Debug, Default)]
pub(crate) struct ModelRequest {
    pub(crate) at: usize,
    /// All names of a SotW subscription, or the names that a delta request adds.
    pub(crate) names: Vec<usize>,
    pub(crate) star: bool,
    pub(crate) unsub: Vec<usize>,
    pub(crate) unstar: bool,
    pub(crate) nonce: String,
    pub(crate) rejects: bool,
    pub(crate) version: String,
    /// The `initial_resource_versions` of a delta request.
    pub(crate) claims: Vec<(usize, Content)>,
}

impl ModelRequest {
    /// Whether the request changes no subscription.
    pub(crate) fn is_empty(&self) -> bool {
        self.names.is_empty() && self.unsub.is_empty() && !self.star && !self.unstar
    }

    pub(crate) fn encode(&self, variant: Variant) -> Request {
        let type_url = KINDS[self.at].url.to_string();
        let error = self.rejects.then(|| ErrorDetail::new(0, "no"));
        match variant {
            Variant::Sotw => {
                let mut request = SotwRequest::default();
                request.type_url = type_url;
                request.names = encode_names(&self.names, self.star);
                request.version.clone_from(&self.version);
                request.nonce.clone_from(&self.nonce);
                request.error = error;
                request.into()
            }
            _ => {
                let mut request = DeltaRequest::default();
                request.type_url = type_url;
                request.subscribe = encode_names(&self.names, self.star);
                request.unsubscribe = encode_names(&self.unsub, self.unstar);
                let claims = self.claims.iter().map(|(number, content)| {
                    let version = resource(self.at, *number, *content).version().clone();
                    let version = Bytes::copy_from_slice(version.as_str().as_bytes());
                    (Bytes::from(name(*number)), version)
                });
                request.initial_versions = claims.collect();
                request.nonce.clone_from(&self.nonce);
                request.error = error;
                request.into()
            }
        }
    }
}

fn encode_names(numbers: &[usize], star: bool) -> Vec<Bytes> {
    let names = numbers.iter().map(|number| Bytes::from(name(*number)));
    names.chain(star.then(|| Bytes::from("*"))).collect()
}

/// A response.
#[derive(Clone, Debug)]
pub(crate) struct ModelResponse {
    pub(crate) at: usize,
    pub(crate) nonce: u64,
    pub(crate) version: String,
    pub(crate) resources: Vec<(usize, Content)>,
    pub(crate) removed: Vec<usize>,
    pub(crate) missing: Vec<usize>,
    pub(crate) changed: bool,
    pub(crate) time: Duration,
}

impl ModelResponse {
    /// Reads a response that was made from the publication `contents`.
    pub(crate) fn read(
        response: &Response,
        contents: &Contents,
        time: Duration,
    ) -> Result<Self, String> {
        let at = KINDS
            .iter()
            .position(|kind| kind.url == response.type_url)
            .ok_or("an unknown type")?;
        let mut resources = Vec::new();
        for sent in response.resources.iter().chain(&response.errors) {
            let number = number(sent.name());
            let Some(content) = contents.get(&(at, number)) else {
                return Err(format!("{number} is not in the publication"));
            };
            if !sent.same_content(&resource(at, number, *content)) {
                return Err(format!("{number} differs from the publication"));
            }
            resources.push((number, *content));
        }
        resources.sort_unstable();
        let numbers = |names: &[Name]| names.iter().map(|n| number(n)).collect::<Vec<_>>();
        let mut removed = numbers(&response.removed);
        let is_delta = response.variant == Variant::Delta;
        if is_delta && KINDS[at].missing != Missing::Unreported {
            // The response also reports these names as removed, for clients that ignore errors (C-366).
            for (number, _) in resources
                .iter()
                .filter(|r| r.1.quality == Quality::NotFound)
            {
                let position = removed.iter().position(|removed| removed == number);
                removed.remove(position.ok_or_else(|| format!("{number} is not removed (C-366)"))?);
            }
        }
        Ok(Self {
            at,
            nonce: response.nonce.to_string().parse().expect("a number"),
            version: response.version.to_string(),
            resources,
            removed,
            missing: numbers(&response.missing),
            changed: response.reason == Reason::Changed,
            time,
        })
    }

    /// Each name in the response, with its content if the resource exists.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (usize, Option<Content>)> + '_ {
        let absent = self.removed.iter().chain(&self.missing);
        let resources = self
            .resources
            .iter()
            .map(|(n, content)| (*n, Some(*content)));
        resources.chain(absent.map(|n| (*n, None)))
    }
}
