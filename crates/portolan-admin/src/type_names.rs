use std::borrow::Cow;

use portolan_core::TypeUrl;
use portolan_core::well_known::{
    CLUSTER, ENDPOINT, EXTENSION_CONFIG, FILTER_CHAIN, LISTENER, LOCALITY_ENDPOINT, ROUTE, RUNTIME,
    SCOPED_ROUTE, SECRET, VIRTUAL_HOST,
};

const NAMES: [(TypeUrl, &str); 11] = [
    (CLUSTER, "cluster"),
    (ENDPOINT, "endpoint"),
    (EXTENSION_CONFIG, "extension_config"),
    (FILTER_CHAIN, "filter_chain"),
    (LISTENER, "listener"),
    (LOCALITY_ENDPOINT, "locality_endpoint"),
    (ROUTE, "route"),
    (RUNTIME, "runtime"),
    (SCOPED_ROUTE, "scoped_route"),
    (SECRET, "secret"),
    (VIRTUAL_HOST, "virtual_host"),
];

/// The name of a type in JSON. Types without a short name have the full name of their message. Replicas match NACKs by this name.
pub(crate) fn type_name(type_url: &TypeUrl) -> Cow<'static, str> {
    let known = NAMES.into_iter().find(|(url, _)| url == type_url);
    match known {
        Some((_, name)) => Cow::Borrowed(name),
        None => Cow::Owned(type_url.message_name().to_owned()),
    }
}
