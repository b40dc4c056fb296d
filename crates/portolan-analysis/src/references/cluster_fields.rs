//! The fields that name a cluster which requests need, with the effect that a missing cluster has there.

use std::collections::BTreeSet;
use std::ptr;

use portolan_core::internal::RouteFields;
use portolan_core::well_known::ROUTE;
use portolan_core::{Name, Resource};

use crate::references::schema::{self, At, Message};
use crate::references::walk::{self, is_on};
use crate::wire::{self, Malformed};

const HOST_NAME: At = At("name", 1);
const ROUTE_MATCH: At = At("match", 1);
const NOT_FOUND_CODE: At = At("cluster_not_found_response_code", 20);

/// One field with a cluster. Unlike in the facts of a resource, a cluster can occur several times.
#[derive(Debug)]
pub(crate) struct ClusterField {
    pub(crate) cluster: Name,
    pub(crate) path: String,
    /// Identifies the requests that go to the cluster: the encoded match of a route, or nothing for a TCP proxy. `None` if the field
    /// names another kind of cluster, such as an authorization service.
    pub(crate) requests: Option<Vec<u8>>,
    /// Whether Envoy rejects the whole resource without the cluster.
    pub(crate) is_validated: bool,
    /// Whether the route sets `cluster_not_found_response_code`, and so expects that its cluster may be missing. The default code
    /// is not encoded, so it does not count.
    pub(crate) expects_absence: bool,
}

/// The messages around a position of the walk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Surroundings<'a> {
    /// Whether a route configuration at this position is part of another resource.
    is_inline: bool,
    validates_clusters: bool,
    /// The virtual host inside an inline route configuration, whose hosts all belong to one piece. `None` outside of one.
    inline_host: Option<&'a [u8]>,
    route_match: &'a [u8],
    forwards: bool,
    has_not_found_code: bool,
}

impl<'a> Surroundings<'a> {
    pub(crate) fn of_resource(is_route_configuration: bool) -> Self {
        Self {
            is_inline: !is_route_configuration,
            validates_clusters: false,
            inline_host: None,
            route_match: &[],
            forwards: false,
            has_not_found_code: false,
        }
    }

    /// The surroundings of the fields of a message. `is_packed` if the message is the content of an `Any`.
    pub(crate) fn inside(
        mut self,
        message: &'static Message,
        body: &'a [u8],
        is_packed: bool,
    ) -> Result<Self, Malformed> {
        // The override of a filter, or an access log, has clusters with another purpose.
        self.forwards &= !is_packed || ptr::eq(message, &schema::PRIORITY_GROUPS);
        if ptr::eq(message, &schema::ROUTE_CONFIGURATION) {
            let number = schema::VALIDATE_CLUSTERS.1;
            let is_set = wire::get_bytes(body, number)?.is_some();
            self.validates_clusters = is_on(body, number)? || (self.is_inline && !is_set);
            self.inline_host = self.is_inline.then_some(&[]);
        } else if ptr::eq(message, &schema::HOST) && self.inline_host.is_some() {
            self.inline_host = Some(wire::get_bytes(body, HOST_NAME.1)?.unwrap_or_default());
        } else if ptr::eq(message, &schema::ROUTE_ENTRY) {
            self.route_match = wire::get_bytes(body, ROUTE_MATCH.1)?.unwrap_or_default();
        } else if ptr::eq(message, &schema::ROUTE_ACTION) {
            self.forwards = true;
            let code = wire::get_varint(body, NOT_FOUND_CODE.1)?;
            self.has_not_found_code = code.is_some_and(|code| code != 0);
        } else if ptr::eq(message, &schema::REQUEST_MIRROR_POLICY) {
            self.has_not_found_code = false;
        } else if ptr::eq(message, &schema::TCP_PROXY) {
            self.forwards = true;
        }
        Ok(self)
    }

    pub(crate) fn field(&self, cluster: Name, path: String, has_zero_weight: bool) -> ClusterField {
        let host = self.inline_host.unwrap_or_default();
        let gets_requests = self.forwards && !has_zero_weight;
        ClusterField {
            cluster,
            path,
            requests: gets_requests.then(|| [host, self.route_match].concat()),
            is_validated: self.forwards && self.validates_clusters,
            expects_absence: self.forwards && self.has_not_found_code,
        }
    }
}

/// The clusters without which Envoy rejects a resource: those of inline routes, and of routes with `validate_clusters`.
#[must_use]
pub fn validated_clusters(resource: &Resource) -> BTreeSet<Name> {
    let type_url = resource.type_url();
    // Most route configurations validate nothing, and they can be large.
    let is_exempt = *type_url == ROUTE
        && !is_on(
            RouteFields::of(resource).outer(),
            schema::VALIDATE_CLUSTERS.1,
        )
        .unwrap_or(false);
    let Some(message) = schema::of_type(type_url).filter(|_| !is_exempt) else {
        return BTreeSet::new();
    };
    let fields = walk::cluster_fields(type_url, message, &resource.body()).unwrap_or_default();
    let validated = fields.into_iter().filter(|field| field.is_validated);
    validated.map(|field| field.cluster).collect()
}
