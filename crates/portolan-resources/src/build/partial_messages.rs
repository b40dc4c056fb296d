//! Messages that `portolan-types` has only with a feature, reduced to the fields that the builders need.
//!
//! Each feature compiles a whole family of messages, which a program with one UDP listener should not pay for.

use portolan_types::envoy::config::core::v3::{
    GrpcService, HeaderValueOption, ProxyProtocolConfig, TransportSocket, TypedExtensionConfig,
};
use portolan_types::envoy::config::rbac::v3::Rbac as Rules;
use portolan_types::envoy::extensions::transport_sockets::tls::v3::SdsSecretConfig;
use portolan_types::xds::r#type::matcher::v3::Matcher;
use prost::{Message, Name};

#[derive(Clone, Message)]
pub(super) struct HttpGrpcAccessLog {
    #[prost(message, optional, tag = "1")]
    pub(super) common_config: Option<CommonGrpcAccessLog>,
}

#[derive(Clone, Message)]
pub(super) struct CommonGrpcAccessLog {
    #[prost(string, tag = "1")]
    pub(super) log_name: String,
    #[prost(message, optional, tag = "2")]
    pub(super) grpc_service: Option<GrpcService>,
}

#[derive(Clone, Message)]
pub(super) struct NetworkRbac {
    #[prost(message, optional, tag = "1")]
    pub(super) rules: Option<Rules>,
    #[prost(string, tag = "3")]
    pub(super) stat_prefix: String,
}

#[derive(Clone, Message)]
pub(super) struct ProxyProtocolFilter {}

/// It has all fields of the generated message, because setters also repack one that the user has built.
#[derive(Clone, Message)]
pub(super) struct ProxyProtocolTransport {
    #[prost(message, optional, tag = "1")]
    pub(super) config: Option<ProxyProtocolConfig>,
    #[prost(message, optional, tag = "2")]
    pub(super) transport_socket: Option<TransportSocket>,
    #[prost(bool, tag = "3")]
    pub(super) allow_unspecified_address: bool,
    #[prost(bool, tag = "4")]
    pub(super) tlv_as_pool_key: bool,
}

#[derive(Clone, Message)]
pub(super) struct UdpProxy {
    #[prost(string, tag = "1")]
    pub(super) stat_prefix: String,
    #[prost(message, optional, tag = "9")]
    pub(super) matcher: Option<Matcher>,
}

#[derive(Clone, Message)]
pub(super) struct UdpRoute {
    #[prost(string, tag = "1")]
    pub(super) cluster: String,
}

#[derive(Clone, Message)]
pub(super) struct CredentialInjector {
    #[prost(bool, tag = "1")]
    pub(super) overwrite: bool,
    #[prost(message, optional, tag = "3")]
    pub(super) credential: Option<TypedExtensionConfig>,
}

#[derive(Clone, Message)]
pub(super) struct GenericCredential {
    #[prost(message, optional, tag = "1")]
    pub(super) credential: Option<SdsSecretConfig>,
    #[prost(string, tag = "2")]
    pub(super) header: String,
}

#[derive(Clone, Message)]
pub(super) struct HeaderMutationFilter {
    #[prost(message, optional, tag = "1")]
    pub(super) mutations: Option<Mutations>,
}

#[derive(Clone, Message)]
pub(super) struct Mutations {
    #[prost(message, repeated, tag = "1")]
    pub(super) request_mutations: Vec<HeaderMutation>,
}

#[derive(Clone, Message)]
pub(super) struct HeaderMutation {
    #[prost(string, tag = "1")]
    pub(super) remove: String,
    #[prost(message, optional, tag = "2")]
    pub(super) append: Option<HeaderValueOption>,
}

#[derive(Clone, Message)]
pub(super) struct UpstreamCodec {}

#[derive(Clone, Message)]
pub(super) struct CompositeCluster {
    #[prost(message, repeated, tag = "1")]
    pub(super) clusters: Vec<CompositeMember>,
}

#[derive(Clone, Message)]
pub(super) struct CompositeMember {
    #[prost(string, tag = "1")]
    pub(super) name: String,
}

#[derive(Clone, Message)]
pub(super) struct PriorityGroups {
    #[prost(message, repeated, tag = "1")]
    pub(super) priority_groups: Vec<PriorityGroup>,
}

#[derive(Clone, Message)]
pub(super) struct PriorityGroup {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(message, repeated, tag = "2")]
    pub(super) clusters: Vec<GroupMember>,
}

#[derive(Clone, Message)]
pub(super) struct GroupMember {
    #[prost(string, tag = "1")]
    pub(super) cluster_name: String,
    #[prost(message, optional, tag = "2")]
    pub(super) weight: Option<u32>,
}

macro_rules! names {
    ($($message:ty = $package:literal $name:literal;)*) => {$(
        impl Name for $message {
            const NAME: &'static str = $name;
            const PACKAGE: &'static str = $package;

            fn type_url() -> String {
                concat!("type.googleapis.com/", $package, ".", $name).to_owned()
            }
        }
    )*};
}

names! {
    CompositeCluster = "envoy.extensions.clusters.composite.v3" "ClusterConfig";
    CredentialInjector = "envoy.extensions.filters.http.credential_injector.v3" "CredentialInjector";
    GenericCredential = "envoy.extensions.http.injected_credentials.generic.v3" "Generic";
    HeaderMutationFilter = "envoy.extensions.filters.http.header_mutation.v3" "HeaderMutation";
    PriorityGroups = "envoy.extensions.router.cluster_specifiers.priority_group.v3" "PriorityGroupClusterSpecifier";
    UpstreamCodec = "envoy.extensions.filters.http.upstream_codec.v3" "UpstreamCodec";
    HttpGrpcAccessLog = "envoy.extensions.access_loggers.grpc.v3" "HttpGrpcAccessLogConfig";
    NetworkRbac = "envoy.extensions.filters.network.rbac.v3" "RBAC";
    ProxyProtocolFilter = "envoy.extensions.filters.listener.proxy_protocol.v3" "ProxyProtocol";
    ProxyProtocolTransport = "envoy.extensions.transport_sockets.proxy_protocol.v3" "ProxyProtocolUpstreamTransport";
    UdpProxy = "envoy.extensions.filters.udp.udp_proxy.v3" "UdpProxyConfig";
    UdpRoute = "envoy.extensions.filters.udp.udp_proxy.v3" "Route";
}
