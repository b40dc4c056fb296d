//! Compiles the Rust code in the README and in the documentation pages.

#[doc = include_str!("../../README.md")]
mod readme {}

#[doc = include_str!("../../docs/guide/access-rules.md")]
mod access_rules {}

#[doc = include_str!("../../docs/guide/bearer-tokens.md")]
mod bearer_tokens {}

#[doc = include_str!("../../docs/guide/caches.md")]
mod caches {}

#[doc = include_str!("../../docs/guide/clients.md")]
mod clients {}

#[doc = include_str!("../../docs/reference/denials.md")]
mod denials {}

#[doc = include_str!("../../docs/guide/patches.md")]
mod patches {}

#[doc = include_str!("../../docs/reference/test-tools.md")]
mod test_tools {}

#[doc = include_str!("../../docs/guide/explain.md")]
mod explain {}

#[doc = include_str!("../../docs/guide/first-control-plane.md")]
mod first_control_plane {}

#[doc = include_str!("../../docs/guide/from-go-control-plane.md")]
mod from_go_control_plane {}

#[doc = include_str!("../../docs/guide/large-gateway.md")]
mod large_gateway {}

#[doc = include_str!("../../docs/guide/lifecycle.md")]
mod lifecycle {}

#[doc = include_str!("../../docs/guide/message-types.md")]
mod message_types {}

#[doc = include_str!("../../docs/guide/model-gateway.md")]
mod model_gateway {}

#[doc = include_str!("../../docs/guide/own-data-plane.md")]
mod own_data_plane {}

#[doc = include_str!("../../docs/guide/node-hash-and-callbacks.md")]
mod node_hash_and_callbacks {}

#[doc = include_str!("../../docs/guide/lookups.md")]
mod lookups {}

#[doc = include_str!("../../docs/guide/proxyless-grpc.md")]
mod proxyless_grpc {}

#[doc = include_str!("../../docs/guide/tcp-and-udp.md")]
mod tcp_and_udp {}

#[doc = include_str!("../../docs/guide/steering.md")]
mod steering {}

#[doc = include_str!("../../docs/guide/tracked-translator.md")]
mod tracked_translator {}

#[doc = include_str!("../../docs/operate/transitions.md")]
mod transitions {}

#[doc = include_str!("../../docs/reference/field-checks.md")]
mod field_checks {}

#[doc = include_str!("../../docs/guide/service-mesh.md")]
mod service_mesh {}

#[doc = include_str!("../../docs/reference/metrics.md")]
mod metrics {}

#[doc = include_str!("../../docs/guide/services.md")]
mod services {}

#[doc = include_str!("../../docs/guide/sources.md")]
mod sources {}

#[doc = include_str!("../../docs/guide/tls-and-admission.md")]
mod tls_and_admission {}

#[doc = include_str!("../../docs/guide/testing.md")]
mod testing {}

#[doc = include_str!("../../docs/guide/translators.md")]
mod translators {}

#[doc = include_str!("../../docs/guide/validation.md")]
mod validation {}

#[doc = include_str!("../../docs/guide/your-own-server.md")]
mod your_own_server {}

#[doc = include_str!("../../docs/guide/zone-aware-routing.md")]
mod zone_aware_routing {}
