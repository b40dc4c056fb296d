use std::fmt;
use std::sync::Arc;

use portolan_core::internal::field_numbers::route_configuration;
use portolan_core::internal::protobuf::fields;
use portolan_core::internal::{Segment, split_at_hosts};
use portolan_core::{Resource, ResourceBuilder, well_known};
use portolan_types::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use prost::Message;

/// The encoded key of that field: its number, and the wire type of a message.
const VIRTUAL_HOSTS_KEY: u8 = ((route_configuration::VIRTUAL_HOSTS as u8) << 3) | 2;

/// A virtual host that is encoded once for many route configurations, see [`route_configuration_from`]. Clones share the bytes.
#[derive(Clone)]
pub struct SharedVirtualHost {
    /// The host as a field of a route configuration, with its key and its length.
    field: Arc<Segment>,
}

impl SharedVirtualHost {
    /// Encodes the virtual host.
    #[must_use]
    pub fn new(host: &VirtualHost) -> Self {
        let len = host.encoded_len();
        let mut field = Vec::with_capacity(1 + prost::length_delimiter_len(len) + len);
        field.push(VIRTUAL_HOSTS_KEY);
        host.encode_length_delimited(&mut field)
            .expect("a vector grows as needed");
        Self {
            field: Segment::shared(&field),
        }
    }
}

impl PartialEq for SharedVirtualHost {
    fn eq(&self, other: &Self) -> bool {
        // A process has one segment for the same bytes.
        Arc::ptr_eq(&self.field, &other.field)
    }
}

impl Eq for SharedVirtualHost {}

/// A virtual host can contain credentials, so only its length is written.
impl fmt::Debug for SharedVirtualHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedVirtualHost")
            .field("len", &self.field.bytes().len())
            .finish()
    }
}

/// Encodes the route configuration `base`, with `shared_hosts` after its own virtual hosts.
///
/// Use it if many groups have different selections of the same hosts, as the sidecars of a mesh do. The result points to the shared
/// hosts, so no host is built, encoded or checked again. It has the same bytes and version as a [`RouteConfiguration`] with all
/// these hosts, so clients cannot notice a change from one form to the other.
///
/// The function runs the iterator twice, first to count the hosts. Add the result with
/// [`SnapshotBuilder::insert`](portolan_core::SnapshotBuilder::insert), which fails if `base` has no name.
///
/// ```
/// use portolan_core::Snapshot;
/// use portolan_resources::build::{self, SharedVirtualHost};
///
/// let [api, cart, search] = ["api", "cart", "search"]
///     .map(|name| SharedVirtualHost::new(&build::virtual_host(name, [name], [build::prefix_route("/", name)])));
///
/// let base = build::route_configuration("outbound", []);
/// let mut web = Snapshot::builder();
/// web.insert(build::route_configuration_from(&base, [&api, &cart]))?;
/// let mut indexer = Snapshot::builder();
/// indexer.insert(build::route_configuration_from(&base, [&api, &search]))?;
/// # Ok::<(), portolan_core::ResourceError>(())
/// ```
pub fn route_configuration_from<'a>(
    base: &RouteConfiguration,
    shared_hosts: impl IntoIterator<Item = &'a SharedVirtualHost, IntoIter: Clone>,
) -> ResourceBuilder {
    let encoded_base = base.encode_to_vec();
    let shared_hosts = shared_hosts.into_iter();
    let shared_count = shared_hosts.clone().count();
    if shared_count == 0 {
        // Without a host between them, the name and the later fields can be one segment.
        return Resource::builder(well_known::ROUTE, &base.name, encoded_base);
    }

    // Any order of fields is valid, but the version is a hash of the bytes. So the later fields follow the shared hosts.
    let (name_and_hosts, later_fields) = encoded_base.split_at(end_of_hosts(&encoded_base));
    let own_segments = split_at_hosts(name_and_hosts);
    let mut segments = Vec::with_capacity(own_segments.len() + shared_count + 1);
    segments.extend(own_segments.into_iter().map(Segment::shared));
    segments.extend(shared_hosts.map(|host| Arc::clone(&host.field)));
    if !later_fields.is_empty() {
        segments.push(Segment::shared(later_fields));
    }
    Resource::builder_of_segments(base.name.as_str().into(), segments.into())
}

/// The offset behind the name and the virtual hosts of an encoded route configuration. prost writes fields in the order of their numbers.
fn end_of_hosts(routes: &[u8]) -> usize {
    let mut end = 0;
    for (number, _, encoded) in fields(routes).encoded().map_while(Result::ok) {
        if number > route_configuration::VIRTUAL_HOSTS {
            break;
        }
        end += encoded.len();
    }
    end
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use portolan_core::ResourceError;
    use portolan_types::Any;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    use super::*;
    use crate::{TypedResource, build};

    /// Some hosts are empty, and the length of others needs two or three bytes.
    fn host() -> impl Strategy<Value = VirtualHost> {
        let routes = prop_oneof![4 => 0..12_usize, 1 => Just(1200)];
        let filled = (
            "[a-z]{0,9}",
            routes,
            btree_map("[a-z]{0,3}", "[a-z]{1,3}", 0..4),
        );
        let filled = filled.prop_map(|(name, routes, configs)| {
            let routes = std::iter::repeat_n(build::prefix_route("/prefix", &name), routes);
            let mut host = build::virtual_host(&name, [&name], routes);
            for (filter, cluster) in configs {
                let config = Any::pack(&build::eds_cluster(cluster));
                host.typed_per_filter_config.insert(filter, config);
            }
            host
        });
        prop_oneof![1 => Just(VirtualHost::default()), 9 => filled]
    }

    prop_compose! {
        fn base()(
            name in "[a-z]{1,200}",
            hosts in vec(host(), 0..3),
            internal_only_headers in vec("[a-z]{0,9}", 0..3),
            validate_clusters in any::<Option<bool>>(),
            vhost_header in "[a-z]{0,2}",
            filters in vec("[a-z]{0,3}", 0..4),
        ) -> RouteConfiguration {
            let config = Any::pack(&build::eds_cluster("any"));
            RouteConfiguration {
                internal_only_headers,
                validate_clusters,
                vhost_header,
                typed_per_filter_config: filters.into_iter().map(|name| (name, config.clone())).collect(),
                ..build::route_configuration(name, hosts)
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn shared_hosts_give_the_bytes_of_the_whole_message(base in base(), hosts in vec(host(), 0..5)) {
            let shared: Vec<_> = hosts.iter().map(SharedVirtualHost::new).collect();
            let joined = route_configuration_from(&base, &shared).build().unwrap();

            let mut whole = base;
            whole.virtual_hosts.extend(hosts);
            let whole = whole.to_resource().build().unwrap();
            prop_assert_eq!(joined.body(), whole.body());
            prop_assert_eq!(joined.type_url(), whole.type_url());
            prop_assert_eq!(joined.name(), whole.name());
            prop_assert_eq!(joined.version(), whole.version());

            // The disk store and the checks work on the segments, and the whole message computes its own.
            let [joined, whole] = [&joined, &whole].map(|routes| {
                let segments = portolan_core::internal::Composed::of(routes)?.segments();
                Some(Vec::from_iter(segments.iter().map(|segment| segment.bytes().to_vec())))
            });
            prop_assert_eq!(joined, whole);
        }
    }

    #[test]
    fn hosts_are_equal_if_their_messages_are() {
        let [first, same, other] = ["a", "a", "b"]
            .map(|name| SharedVirtualHost::new(&build::virtual_host(name, [name], [])));
        assert_eq!(first, same);
        assert_ne!(first, other);
    }

    #[test]
    fn a_base_without_a_name_fails() {
        let routes = route_configuration_from(&RouteConfiguration::default(), []);
        assert_matches!(routes.build(), Err(ResourceError::Unnamed { .. }));
    }
}
