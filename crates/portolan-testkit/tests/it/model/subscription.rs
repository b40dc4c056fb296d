//! The subscription of a client to a type, as the specification defines it. The session has a more complex
//! representation.

use std::collections::BTreeSet;

use crate::model::content::{Content, KINDS, is_on_demand};
use crate::model::message::ModelRequest;

#[derive(Clone, Debug, Default)]
pub(crate) struct Subscription {
    pub(crate) names: BTreeSet<usize>,
    pub(crate) wildcard: bool,
    pub(crate) requested: bool,
    ever_named: bool,
}

impl Subscription {
    /// Applies a SotW request with all subscribed names.
    pub(crate) fn replace(&mut self, request: &ModelRequest) {
        self.requested = true;
        self.ever_named |= request.star || !request.names.is_empty();
        self.wildcard = request.star || (KINDS[request.at].legacy && !self.ever_named);
        self.names = request.names.iter().copied().collect();
    }

    /// Applies a delta request, which adds names before it removes others.
    pub(crate) fn change(&mut self, request: &ModelRequest) {
        let first = !std::mem::replace(&mut self.requested, true);
        self.wildcard |= request.star || (first && KINDS[request.at].legacy && request.is_empty());
        self.wildcard &= !request.unstar;
        self.names.extend(&request.names);
        self.names.retain(|name| !request.unsub.contains(name));
    }

    pub(crate) fn is_pure_wildcard(&self) -> bool {
        self.wildcard && self.names.is_empty()
    }

    pub(crate) fn covers_name(&self, number: usize) -> bool {
        self.wildcard || self.names.contains(&number)
    }

    pub(crate) fn covers(&self, at: usize, number: usize, content: Content) -> bool {
        (self.wildcard && !is_on_demand(at, number, content)) || self.names.contains(&number)
    }
}
