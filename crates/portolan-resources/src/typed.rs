use portolan_core::{
    Resource, ResourceBuilder, ResourceError, SnapshotBuilder, TypeUrl, well_known,
};
use portolan_types::envoy::config::cluster::v3::Cluster;
use portolan_types::envoy::config::core::v3::TypedExtensionConfig;
use portolan_types::envoy::config::endpoint::v3::ClusterLoadAssignment;
use portolan_types::envoy::config::listener::v3::{FilterChain, Listener};
use portolan_types::envoy::config::route::v3::{RouteConfiguration, ScopedRouteConfiguration};
use portolan_types::envoy::extensions::transport_sockets::tls::v3::Secret;
use portolan_types::envoy::service::runtime::v3::Runtime;
use prost::Message;

/// Enough for a typical cluster or assignment.
const USUAL_LEN: usize = 512;

/// A message that can be served as a resource, such as a `Cluster` or a `Listener`.
///
/// A translator passes such messages to [`add`](AddTyped::add). Call [`to_resource`](Self::to_resource) yourself to write a message
/// to a `LinearCache`, or to give it a TTL:
///
/// ```
/// use std::time::Duration;
///
/// use portolan_core::{ResourceError, SnapshotBuilder};
/// use portolan_resources::{TypedResource, build};
///
/// fn add_experiment(out: &mut SnapshotBuilder) -> Result<(), ResourceError> {
///     let cluster = build::strict_dns_cluster("experiment", "experiment.internal", 80);
///     out.insert(cluster.to_resource().ttl(Duration::from_secs(60)))?;
///     Ok(())
/// }
/// ```
///
/// Implement this trait for your own messages to serve them like Envoy's. Use a [`MapSorter`](crate::MapSorter) instead if your
/// message has a `HashMap`, or if it comes from another version of prost.
///
/// Virtual hosts and locality endpoints do not implement the trait, since these messages do not contain their resource name.
/// For a virtual host, see [`vhds_host`](crate::build::vhds_host).
pub trait TypedResource: Message + Sized {
    /// The type URL.
    const TYPE_URL: TypeUrl;

    /// The resource name. Building a resource with an empty name fails.
    fn resource_name(&self) -> &str;

    /// Encodes the message. The returned builder can set aliases, a TTL or a version.
    ///
    /// The version is a hash of the bytes. Equal messages have equal bytes only if all their maps are `BTreeMap`s, as in
    /// `portolan-types`. A message with a `HashMap`, also inside an `Any`, gets another version each time that it is built, and
    /// clients receive it again.
    fn to_resource(&self) -> ResourceBuilder {
        // `encode_to_vec` would first walk the whole message for its length. Spare capacity is harmless, because the resource
        // copies the bytes.
        let mut body = Vec::with_capacity(USUAL_LEN);
        self.encode_raw(&mut body);
        Resource::builder(Self::TYPE_URL, self.resource_name(), body)
    }
}

macro_rules! typed {
    ($($message:ty => $url:ident by $field:ident;)*) => {$(
        impl TypedResource for $message {
            const TYPE_URL: TypeUrl = well_known::$url;

            fn resource_name(&self) -> &str {
                &self.$field
            }
        }
    )*};
}

typed! {
    Cluster => CLUSTER by name;
    ClusterLoadAssignment => ENDPOINT by cluster_name;
    Listener => LISTENER by name;
    FilterChain => FILTER_CHAIN by name;
    RouteConfiguration => ROUTE by name;
    ScopedRouteConfiguration => SCOPED_ROUTE by name;
    Secret => SECRET by name;
    Runtime => RUNTIME by name;
    TypedExtensionConfig => EXTENSION_CONFIG by name;
}

/// Gives a [`SnapshotBuilder`] the method `add` for Envoy's messages. The prelude of `portolan` imports this trait.
///
/// ```
/// use portolan_core::Snapshot;
/// use portolan_resources::{AddTyped, build};
///
/// let mut out = Snapshot::builder();
/// out.add(&build::eds_cluster("web"))?
///     .add(&build::assignment("web", ["10.0.0.1:80".parse()?]))?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub trait AddTyped {
    /// Adds a message as a resource.
    ///
    /// # Errors
    /// [`ResourceError::Duplicate`] if the snapshot already has a resource of this type and name,
    /// [`ResourceError::Unnamed`] if the message has no name.
    fn add<R: TypedResource>(&mut self, message: &R) -> Result<&mut Self, ResourceError>;
}

impl AddTyped for SnapshotBuilder {
    fn add<R: TypedResource>(&mut self, message: &R) -> Result<&mut Self, ResourceError> {
        self.insert(message.to_resource())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use portolan_core::Snapshot;
    use prost::Name;

    use super::*;

    #[test]
    fn type_urls_match_the_protobuf_names() {
        fn check<R: TypedResource + Name>() {
            assert_eq!(R::TYPE_URL.as_str(), R::type_url());
        }
        check::<Cluster>();
        check::<ClusterLoadAssignment>();
        check::<Listener>();
        check::<FilterChain>();
        check::<RouteConfiguration>();
        check::<ScopedRouteConfiguration>();
        check::<Secret>();
        check::<Runtime>();
        check::<TypedExtensionConfig>();
    }

    #[test]
    fn c379_a_typed_resource_has_the_name_of_its_message() {
        fn check<R: TypedResource + Default>(name_of: fn(&mut R) -> &mut String) {
            let mut message = R::default();
            "own".clone_into(name_of(&mut message));
            let resource = message.to_resource().build().unwrap();
            assert_eq!(&**resource.name(), "own");
            let mut sent = R::decode(resource.body()).unwrap();
            assert_eq!(name_of(&mut sent), "own");
        }
        check::<Cluster>(|message| &mut message.name);
        check::<ClusterLoadAssignment>(|message| &mut message.cluster_name);
        check::<Listener>(|message| &mut message.name);
        check::<RouteConfiguration>(|message| &mut message.name);
        check::<ScopedRouteConfiguration>(|message| &mut message.name);
        check::<Secret>(|message| &mut message.name);
        check::<Runtime>(|message| &mut message.name);
        check::<TypedExtensionConfig>(|message| &mut message.name);
    }

    #[test]
    fn adding_a_message_without_a_name_fails() {
        let error = Snapshot::builder().add(&Cluster::default()).unwrap_err();
        assert_matches!(error, ResourceError::Unnamed { .. });
    }
}
