//! Finds the resources in a document, whatever contains them.
//!
//! A *container*, such as a bootstrap or a discovery response, is searched field by field. A *dump* is a container that a client has
//! written about its state. Its client can have a newer API, so unknown names in it only warn, and it can repeat a resource.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;

use portolan_core::internal::quoted_secrets::without_quoted_secrets;
use portolan_core::internal::text::abbreviate;
use portolan_core::well_known::{CLUSTER, ENDPOINT, LISTENER, VIRTUAL_HOST};
use portolan_core::{Name, Resource, ResourceError, ResourceTypes, TypeUrl};
use portolan_resources::internal::{bound_addresses, inner_name};
use portolan_types::Any;
use portolan_types::envoy::config::route::v3::VirtualHost;
use portolan_types::envoy::service::discovery::v3::Resource as Wrapper;
use prost::{Message as _, Name as _};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use crate::egctl;
use crate::encode::Encoder;
use crate::misplaced::field_named;
use crate::place::Position;
use crate::problem::{MAX_PROBLEMS, Problems};
use crate::redact::secret_values;
use crate::schema::Schema;
use crate::tree::{Entry, Node};

const BOOTSTRAP: &str = "envoy.config.bootstrap.v3.Bootstrap";

/// The kinds of documents, for error messages.
const EXPECTED: &str = "expected a resource with `@type`, a list of resources, a discovery response, \
                        a bootstrap, a config dump or a client status response";

/// The messages that contain resources. The first whose key a document has is its type.
const CONTAINERS: &[(&str, &[&str])] = &[
    (
        "envoy.service.discovery.v3.DeltaDiscoveryResponse",
        &[
            "removed_resources",
            "removedResources",
            "system_version_info",
            "systemVersionInfo",
        ],
    ),
    (
        "envoy.service.discovery.v3.DiscoveryResponse",
        &["resources"],
    ),
    ("envoy.admin.v3.ConfigDump", &["configs"]),
    ("envoy.service.status.v3.ClientStatusResponse", &["config"]),
    (
        BOOTSTRAP,
        &[
            "static_resources",
            "staticResources",
            "dynamic_resources",
            "dynamicResources",
            "admin",
            "node",
        ],
    ),
    (
        "envoy.config.bootstrap.v3.Bootstrap.StaticResources",
        &["clusters", "listeners", "secrets"],
    ),
    ("envoy.service.discovery.v3.Resource", &["resource"]),
    // A response in JSON leaves out an empty list.
    (
        "envoy.service.discovery.v3.DiscoveryResponse",
        &["version_info", "versionInfo"],
    ),
];

/// The messages that a client sends in a recorded stream.
const REQUESTS: [&str; 2] = [
    "envoy.service.discovery.v3.DiscoveryRequest",
    "envoy.service.discovery.v3.DeltaDiscoveryRequest",
];

/// The packages whose messages can contain resources.
const PACKAGES: &[&str] = &[
    "envoy.admin.v3",
    "envoy.config.bootstrap.v3",
    "envoy.service.discovery.v3",
    "envoy.service.status.v3",
];

/// Fields of these messages that do not contain resources in use: parts of other resources, and rejected or outdated
/// ones.
const PASSED_OVER: &[&str] = &[
    "envoy.admin.v3.EndpointsConfigDump.static_endpoint_configs",
    "envoy.admin.v3.ListenersConfigDump.DynamicListener.draining_state",
    "envoy.admin.v3.RoutesConfigDump.static_route_configs",
    "envoy.admin.v3.ScopedRoutesConfigDump.inline_scoped_route_configs",
    "envoy.admin.v3.UpdateFailureState.failed_configuration",
];

/// The fields of a dump with the resources that its client did not receive from a management server.
const STATIC: &[&str] = &[
    "envoy.admin.v3.BootstrapConfigDump.bootstrap",
    "envoy.admin.v3.ClustersConfigDump.static_clusters",
    "envoy.admin.v3.ListenersConfigDump.static_listeners",
    "envoy.admin.v3.SecretsConfigDump.static_secrets",
];

/// The message in which a dump has an update that its client rejected.
const UPDATE_FAILURE: &str = "envoy.admin.v3.UpdateFailureState";

/// The length to which the client's reason for a rejection is cut.
const MAX_DETAILS: usize = 300;

/// Whether a document has null in place of its list of resources, as from a template whose loop yields nothing.
pub(crate) fn lacks_value(node: &Node<'_>) -> bool {
    let entries = node.entries();
    let has_only_keys = !entries.is_empty() && entries.iter().all(|entry| lacks_value(&entry.node));
    node.is_null() || has_only_keys || node.get("resources").is_some_and(Node::is_null)
}

/// Collects the resources of a file.
pub(crate) struct Finder<'a> {
    pub(crate) encoder: Encoder<'a>,
    /// The type of objects without `@type`.
    pub(crate) default_type: Option<&'a MessageDescriptor>,
    pub(crate) types: ResourceTypes,
    pub(crate) skips_static: bool,
    pub(crate) found: Vec<(Position, Resource)>,
    /// The encoded sections of a bootstrap, except `static_resources`. `None` if the file is no bootstrap.
    pub(crate) sections: Option<Vec<u8>>,
    /// The updates that the client of a dump has rejected, each with a sentence.
    pub(crate) rejections: Vec<(Position, String)>,
    /// The static clusters in the bootstrap of a dump.
    pub(crate) bootstrap_clusters: Vec<Name>,
    /// A digest for each dumped resource with fields that the schema lacks, except for clusters and endpoints.
    pub(crate) dropped_fields: BTreeSet<u64>,
    /// The resources from dumps.
    dumped: BTreeSet<(TypeUrl, Name)>,
}

impl<'a> Finder<'a> {
    pub(crate) fn new(encoder: Encoder<'a>, default_type: Option<&'a MessageDescriptor>) -> Self {
        Self {
            encoder,
            default_type,
            types: ResourceTypes::well_known(),
            skips_static: false,
            found: Vec::new(),
            sections: None,
            rejections: Vec::new(),
            bootstrap_clusters: Vec::new(),
            dropped_fields: BTreeSet::new(),
            dumped: BTreeSet::new(),
        }
    }

    pub(crate) fn has_dumped_resources(&self) -> bool {
        !self.dumped.is_empty()
    }

    pub(crate) fn documents(&mut self, documents: &[Node<'_>]) {
        // Without any other document, a request is rather the wrong file than a part of a recorded stream.
        let has_only_requests = documents.iter().all(is_request);
        // Other forms are not files for Envoy, so they have no meaning that could differ. A recorded response has a nonce.
        if let [first, second, ..] = documents
            && first.get("@type").is_none()
            && first.get("nonce").is_none()
            && first
                .field("resources")
                .or_else(|| first.field("static_resources"))
                .is_some()
        {
            let reason = "all documents are served, but Envoy would read only the first one";
            self.encoder.problems.warning(second.at, reason.to_owned());
        }
        for document in documents {
            if !has_only_requests && is_request(document) {
                continue;
            }
            match egctl::dump_in(document) {
                Ok(Some(dump)) => self.object(dump),
                Ok(None) => document.for_each_element(&mut |node| self.object(node)),
                Err(reason) => self.encoder.problems.error(document.at, reason),
            }
        }
    }

    /// An object whose type is in `@type`, or follows from its keys.
    fn object(&mut self, node: &Node<'_>) {
        if node.get("@type").is_some() {
            if let Some(message) = self.type_of_resource(node) {
                self.message(&message, node);
            }
            return;
        }
        match implied_type(node, self.default_type) {
            Some(message) => self.message(&message, node),
            None => {
                let reason =
                    format!("{EXPECTED}; --type sets the type of resources without `@type`");
                self.encoder.problems.error(node.at, reason);
            }
        }
    }

    /// The message in `@type`. An unknown one of Envoy is an error, because clients would lose the resource.
    fn type_of_resource(&mut self, node: &Node<'_>) -> Option<MessageDescriptor> {
        // `type_of` only warns of a type from an unknown package. The count shows whether it has already reported an error.
        let errors = self.encoder.problems.errors.len();
        let message = self.encoder.type_of(node, "not served");
        if message.is_none()
            && !self.encoder.is_dump
            && self.encoder.problems.errors.len() == errors
            && let Some(name) = node.type_name().filter(|name| name.starts_with("envoy."))
        {
            let reason = format!("unknown type {name:?}; --descriptors can add it");
            self.encoder.problems.error(node.at, reason);
        }
        message
    }

    fn message(&mut self, message: &MessageDescriptor, node: &Node<'_>) {
        let type_url = format!("type.googleapis.com/{}", message.full_name());
        if message.full_name() == Wrapper::full_name() {
            self.wrapper(message, node);
        } else if PACKAGES.contains(&message.package_name()) && !self.types.contains(&type_url) {
            self.container(message, node);
        } else {
            self.encoder.dropped.clear();
            let value = self.encoder.resource(message, node).into();
            let is_backend = [CLUSTER, ENDPOINT]
                .iter()
                .any(|url| url.as_str() == type_url);
            if !self.encoder.dropped.is_empty() && !is_backend {
                let mut hasher = DefaultHasher::new();
                (&type_url, node.get("name").and_then(Node::text)).hash(&mut hasher);
                self.encoder.dropped.hash(&mut hasher);
                self.dropped_fields.insert(hasher.finish());
            }
            self.add(node, &Wrapper::default(), &Any { type_url, value });
        }
    }

    fn container(&mut self, message: &MessageDescriptor, node: &Node<'_>) {
        let outside = self.encoder.is_dump;
        self.encoder.is_dump |=
            ["envoy.admin.v3", "envoy.service.status.v3"].contains(&message.package_name());
        self.encoder.expect_object(message.name(), node);
        if message.full_name() == UPDATE_FAILURE {
            self.note_rejection(node);
        }
        if message.full_name() == BOOTSTRAP && !self.encoder.is_dump {
            self.sections.get_or_insert_default();
        }
        let found_before = self.found.len();
        for entry in node.fields().iter().filter(|entry| entry.key != "@type") {
            let field = self.encoder.field_of(message, node, entry);
            let field = field.filter(|field| !self.passes_over(field));
            let Some(field) = field.filter(|_| !entry.node.is_null()) else {
                continue;
            };
            if message.full_name() == BOOTSTRAP && field.name() != "static_resources" {
                self.section(&field, entry);
            } else if let Kind::Message(inner) = field.kind()
                && !field.is_map()
            {
                self.contained(&field, &inner, &entry.node);
            }
        }
        if message.full_name() == BOOTSTRAP && self.encoder.is_dump {
            for (_, resource) in &self.found[found_before..] {
                if *resource.type_url() == CLUSTER {
                    self.bootstrap_clusters.push(resource.name().clone());
                }
            }
        }
        self.encoder.is_dump = outside;
    }

    fn passes_over(&self, field: &FieldDescriptor) -> bool {
        let name = field.full_name();
        PASSED_OVER.contains(&name) || (self.skips_static && STATIC.contains(&name))
    }

    fn note_rejection(&mut self, failure: &Node<'_>) {
        if self.rejections.len() >= MAX_PROBLEMS {
            return;
        }
        let resource = failure.field("failed_configuration");
        let subject = match resource.and_then(|entry| entry.node.get("name")?.text()) {
            Some(name) => format!("an update of {:?}", abbreviate(name, MAX_DETAILS)),
            None => "an update".to_owned(),
        };
        let details = failure.get("details").and_then(Node::text);
        let secrets = resource
            .map(|entry| self.secrets_of(&entry.node))
            .unwrap_or_default();
        let secrets: Vec<&[u8]> = secrets.iter().map(Vec::as_slice).collect();
        let details =
            without_quoted_secrets(details.unwrap_or("no reason").as_bytes(), &secrets, &[]);
        let details = abbreviate(&details, MAX_DETAILS);
        let reason =
            format!("the proxy has rejected {subject}, so that version is not read: {details}");
        self.encoder.problems.warning(failure.at, reason.clone());
        self.rejections.push((failure.at, reason));
    }

    /// The secrets of a rejected resource. Envoy quotes them in its error, and its dump hides only some of them.
    fn secrets_of(&self, resource: &Node<'_>) -> Vec<Vec<u8>> {
        let schema = self.encoder.schema;
        let Some(message) = resource.type_name().and_then(|name| schema.find(name)) else {
            return Vec::new();
        };
        // The resource is not read, so its problems do not count.
        let mut ignored = Problems::of(&self.encoder.problems.file);
        let body = Encoder::new(schema, &mut ignored).resource(&message, resource);
        secret_values(message.full_name(), &body)
    }

    /// A section of a bootstrap that xDS cannot carry. A message in it is no resource, even if it has the type of one.
    fn section(&mut self, field: &FieldDescriptor, entry: &Entry<'_>) {
        if !self.encoder.is_dump {
            let name = field.name();
            // Each bootstrap has these two, and they describe one proxy.
            if !["admin", "node"].contains(&name) {
                let reason = format!(
                    "{name} is not served; it has an effect only in Envoy's own bootstrap, \
                    which `portolan bootstrap --from` writes"
                );
                self.encoder.problems.warning(entry.at, reason);
            }
            let encoded = self.unserved(field, &entry.node);
            self.sections.get_or_insert_default().extend(encoded);
        }
    }

    /// Encodes a field that is not a resource, and so finds its problems.
    fn unserved(&mut self, field: &FieldDescriptor, node: &Node<'_>) -> Vec<u8> {
        let mut encoded = Vec::new();
        self.encoder.is_served = false;
        self.encoder.field(field, node, &mut encoded);
        self.encoder.is_served = true;
        encoded
    }

    fn contained(&mut self, field: &FieldDescriptor, message: &MessageDescriptor, node: &Node<'_>) {
        let type_url = format!("type.googleapis.com/{}", message.full_name());
        let is_any = message.full_name() == "google.protobuf.Any";
        if is_any || PACKAGES.contains(&message.package_name()) || self.types.contains(&type_url) {
            node.for_each_element(&mut |node| {
                if node.is_null() {
                    return;
                }
                if is_any {
                    self.object(node);
                } else {
                    self.message(message, node);
                }
            });
        } else if !self.encoder.is_dump {
            self.unserved(field, node);
        }
    }

    /// A resource with a name, aliases and a TTL of its own.
    fn wrapper(&mut self, message: &MessageDescriptor, node: &Node<'_>) {
        let resource = node.get("resource");
        let Some(inner) = resource.filter(|inner| !inner.entries().is_empty()) else {
            let reason = "a wrapper without `resource`".to_owned();
            return self.encoder.problems.error(node.at, reason);
        };
        if inner.get("@type").is_some() && self.type_of_resource(inner).is_none() {
            return;
        }
        for name in ["resource_name", "cache_control", "metadata"] {
            if let Some(entry) = node.field(name) {
                let reason = format!("{name} of a wrapper is not served");
                self.encoder.problems.warning(entry.at, reason);
            }
        }
        let encoded = self.encoder.resource(message, node);
        match Wrapper::decode(&*encoded) {
            Ok(mut wrapper) => {
                if let Some(body) = wrapper.resource.take() {
                    self.add(node, &wrapper, &body);
                }
            }
            Err(error) if self.encoder.problems.errors.is_empty() => {
                self.encoder.problems.error(node.at, error.to_string());
            }
            // An earlier error explains the malformed bytes.
            Err(_) => {}
        }
    }

    fn add(&mut self, node: &Node<'_>, wrapper: &Wrapper, body: &Any) {
        // After an error the bytes can be malformed, and the file has no result.
        if !self.encoder.problems.errors.is_empty() {
            return;
        }
        match resource(wrapper, body) {
            Ok(Some(resource)) => {
                let key = || (resource.type_url().clone(), resource.name().clone());
                // Dumps repeat resources. The first one is in use.
                if !self.encoder.is_dump || self.dumped.insert(key()) {
                    self.found.push((node.at, resource));
                }
            }
            Ok(None) if body.type_url == VIRTUAL_HOST.as_str() => {
                let reason = "the name of a virtual host must start with that of its route configuration and a slash, as in routes/shop; or set its name in an envoy.service.discovery.v3.Resource around it";
                self.encoder.problems.error(node.at, reason.to_owned());
            }
            Ok(None) => {
                let url = &body.type_url;
                let wrapper = Wrapper::type_url();
                let reason = format!(
                    "{url} without a name; if the message has no name field, wrap it in a {wrapper} and set `name` there"
                );
                self.encoder.problems.error(node.at, reason);
            }
            Err(error) => self.encoder.problems.error(node.at, error.to_string()),
        }
    }
}

/// Whether a document without `@type` has only the fields of a request. A bootstrap can consist of `node`, so that key proves nothing.
fn is_request(document: &Node<'_>) -> bool {
    let entries = document.entries();
    let has_fields_of = |name: &'static str| {
        let request = Schema::known(name);
        entries
            .iter()
            .all(|entry| field_named(&request, &entry.key).is_some())
    };
    entries.iter().any(|entry| entry.key != "node") && REQUESTS.into_iter().any(has_fields_of)
}

/// The type of an object without `@type`: the container whose key it has, or else the default.
pub(crate) fn implied_type(
    node: &Node<'_>,
    default_type: Option<&MessageDescriptor>,
) -> Option<MessageDescriptor> {
    // A key that the default type has too, such as `node` or `config`, does not show a container.
    let is_default =
        |key: &str| default_type.is_some_and(|default| field_named(default, key).is_some());
    let container = CONTAINERS.iter().find(|(_, keys)| {
        let mut keys = keys.iter().filter(|key| node.get(key).is_some());
        keys.any(|key| !is_default(key))
    });
    match container {
        Some((name, _)) => Some(Schema::known(name)),
        None => default_type.cloned(),
    }
}

/// Builds a resource. `None` if it has no name.
fn resource(wrapper: &Wrapper, body: &Any) -> Result<Option<Resource>, ResourceError> {
    let message = body.type_url.rsplit('/').next().unwrap_or_default();
    let url = format!("type.googleapis.com/{message}");
    let build = |name: &str, body: bytes::Bytes| {
        let mut resource = Resource::builder(url.as_str(), name, body);
        if let Some(ttl) = wrapper.ttl {
            // The builder denies zero, and so a negative TTL.
            resource = resource.ttl(Duration::try_from(ttl).unwrap_or_default());
        }
        let aliases = wrapper.aliases.iter();
        let resource = aliases.fold(resource, |resource, alias| resource.alias(alias));
        resource.build()
    };
    if !wrapper.name.is_empty() {
        return build(&wrapper.name, body.value.clone()).map(Some);
    }
    if url == VIRTUAL_HOST.as_str() && *wrapper == Wrapper::default() {
        // Without a wrapper it has no aliases for requests on demand, so Envoy gets it with its route configuration.
        let name = VirtualHost::decode(body.value.clone())
            .unwrap_or_default()
            .name;
        let host = || {
            Resource::builder(VIRTUAL_HOST, &*name, body.value.clone())
                .on_demand(false)
                .build()
        };
        return name.contains('/').then(host).transpose();
    }
    // `inner_name` needs a resource, so the first one has a provisional name.
    let unnamed = build("unnamed", body.value.clone())?;
    match inner_name(&unnamed).filter(|name| !name.is_empty()) {
        Some(name) => build(&name, body.value.clone()).map(Some),
        None if *unnamed.type_url() == LISTENER => {
            // Envoy invents a name for each response, so an update would collide with the listener that it replaces.
            let name = name_of_listener(&unnamed);
            let mut named = Vec::new();
            prost::encoding::string::encode(1, &name, &mut named);
            named.extend_from_slice(&body.value);
            build(&name, named.into()).map(Some)
        }
        None => Ok(None),
    }
}

/// A name that an edit keeps: `tcp_0.0.0.0:80`. A listener without a fixed address has only its content.
fn name_of_listener(listener: &Resource) -> String {
    match bound_addresses(listener).first() {
        Some(address) => address.replace(' ', "_"),
        None => format!("listener_{}", listener.version()),
    }
}
