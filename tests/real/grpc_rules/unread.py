"""Forms that break a rule of Envoy, and that work in gRPC. The checks must pass them."""

from dataclasses import dataclass, replace

import cases as c
import parts as p
from parts import Message


@dataclass(frozen=True)
class Form:
    name: str
    resources: list[Message]
    probe: c.Probe = c.CALLS


def with_cluster(**fields: object) -> list[Message]:
    return p.client(cds={**p.cluster(), **fields})


def combined(**fields: object) -> Message:
    return {"combined_validation_context": {"default_validation_context": {"ca_certificate_provider_instance": p.PROVIDER}, **fields}}


def sparse_chain() -> Message:
    unnamed = p.host({"match": {"prefix": "/"}, "non_forwarding_action": {}}, domain="*", name="")
    return {"filters": [p.named("http", p.manager(stat_prefix="", route_config={"virtual_hosts": [unnamed]}))]}


ISTIO = "xds.istio.io/grpc/lds/inbound/%s"
BAD_HEADERS = [{"header": {"key": "host", "value": "100%"}}]
BAD_LIMIT = p.http("local_ratelimit.v3.LocalRateLimit")
BAD_ROUTER = p.named("router", p.http("router.v3.Router", strict_check_headers=["a"]))
BAD_STRUCT = {
    "@type": "type.googleapis.com/xds.type.v3.TypedStruct",
    "type_url": "type.googleapis.com/envoy.extensions.access_loggers.file.v3.FileAccessLog",
    "value": {"path": ["a"]},
}
AT_ONE_ADDRESS = [{**p.api_listener(name=name), "address": p.address(p.PORT_A)} for name in (p.TARGET, c.WITH_PORT)]
NEGOTIATED = {"envoy.extensions.upstreams.http.v3.HttpProtocolOptions": p.typed("extensions.upstreams.http.v3.HttpProtocolOptions", auto_config={})}
BAD_ENDPOINT = {"endpoint": {"address": p.address(p.PORT_A), "health_check_config": {"port_value": 70000}}}
DUAL_STACK = {"socket_address": {**p.address(p.SERVER_PORT)["socket_address"], "ipv4_compat": True}}

FORMS = [
    Form("no stat_prefix", p.client(p.api_listener(stat_prefix=""))),
    Form("API listeners with one address", [*p.client(AT_ONE_ADDRESS[0]), AT_ONE_ADDRESS[1]]),
    Form("the socket and chains of an API listener", p.client({**p.api_listener(), "address": {"socket_address": {"address": "localhost"}}, "filter_chains": [{}, {}]})),
    Form("access logs", p.client(p.api_listener(access_log=[{"name": "untyped"}, p.named("struct", BAD_STRUCT)]))),
    Form("HTTP options", p.client(p.api_listener(common_http_protocol_options={"max_headers_count": 0}))),
    Form("the router's options", p.client(p.api_listener(http_filters=[BAD_ROUTER]))),
    Form("a fault's rate limit", p.client(p.api_listener(p.named("fault", p.http("fault.v3.HTTPFault", response_rate_limit={}))))),
    Form("an optional filter of Envoy", p.client(p.api_listener(p.named("limit", BAD_LIMIT, is_optional=True)))),
    Form("an optional override of Envoy", p.routed(p.route(overrides={"limit": c.filter_config(BAD_LIMIT, is_optional=True)}))),
    Form("an unnamed host", p.routed(name="")),
    Form("the headers of a route configuration", p.client(rds={**p.routes(), "request_headers_to_add": BAD_HEADERS})),
    Form("the headers of a route", p.routed({**p.route(), "request_headers_to_add": BAD_HEADERS})),
    Form("the headers of a share", p.routed(c.split(request_headers_to_add=BAD_HEADERS))),
    Form("the header of a split", p.routed(p.route(weighted_clusters={"clusters": [{"name": "web", "weight": 1}], "header_name": "a\n"}))),
    Form("a direct response", p.in_other_host({"match": {"prefix": ""}, "direct_response": {"status": 1}})),
    Form("a match of metadata", p.routed(p.route({"prefix": "", "dynamic_metadata": [{}]}))),
    Form("a regular expression above Envoy's limit", p.routed(p.route({"safe_regex": {"regex": "/[a-zA-Z./]{1,200}"}}))),
    Form("rewrites and a timeout", p.routed(p.route(prefix_rewrite="/", regex_rewrite={}, timeout="-1s"))),
    Form("a missing mirror", p.routed(p.route(request_mirror_policies=[{"cluster": "absent"}]))),
    Form("a hash of a cookie", p.routed(p.route(hash_policy=[{"cookie": {}}]))),
    Form("a retry's priority", p.routed(retry_policy={"retry_on": "unavailable", "retry_priority": {}})),
    Form("a connect timeout and health checks", with_cluster(connect_timeout="0s", health_checks=[{"grpc_health_check": {}}])),
    Form("ALPN without TLS", with_cluster(typed_extension_protocol_options=NEGOTIATED)),
    Form("a panic threshold", with_cluster(common_lb_config={"healthy_panic_threshold": {"value": 101}})),
    Form("a retry budget", with_cluster(circuit_breakers={"thresholds": [{"retry_budget": {"budget_percent": {"value": 101}}}]})),
    Form("the share of consecutive failures", with_cluster(outlier_detection={"enforcing_consecutive_5xx": 101})),
    Form("an aggregate with the default policy", c.aggregate()),
    Form("an unnamed policy", p.balanced({"typed_extension_config": {**c.ROUND_ROBIN["typed_extension_config"], "name": ""}})),
    Form("a skipped policy", p.balanced(p.balancer("maglev", "Maglev", table_size=6000000), c.ROUND_ROBIN)),
    Form("the options of round robin", p.balanced(p.balancer("round_robin", "RoundRobin", locality_lb_config={}))),
    Form("unnamed DNS endpoints", p.client(cds=p.typed("config.cluster.v3.Cluster", name="web", type="LOGICAL_DNS", load_assignment={"endpoints": [p.zone("a", p.PORT_A)]}))),
    Form("overprovisioning and named endpoints", p.client(eds={**p.assignment(), "policy": {"overprovisioning_factor": 0}, "named_endpoints": {"a": {"address": {}}}})),
    Form("LEDS", c.zones(p.zone("a", p.PORT_A, leds_cluster_locality_config={"leds_config": {}}))),
    Form("the port of a health check", c.zones(p.zone("a", lb_endpoints=[BAD_ENDPOINT]))),
    Form("a combined context without SDS", p.secure_client(combined())),
    Form("a combined context with a missing secret", p.secure_client(combined(validation_context_sds_secret_config={"name": "absent", "sds_config": p.ADS}))),
    Form("ALPN and a CA beside the provider", p.secure_client({**p.trusting(trusted_ca={"inline_string": "a"}), "alpn_protocols": ["a" * 256]})),
    Form("a server without names", p.server(chain=sparse_chain()), c.SERVES),
    Form("Istio's server", p.server(chain=sparse_chain(), name=ISTIO % f"127.0.0.1:{p.SERVER_PORT}"), replace(c.SERVES, template=ISTIO)),
    Form("a server's socket and logs", p.server(address=DUAL_STACK, access_log=[{}]), c.SERVES),
    Form("a chain's suffix and timeout", p.server(chain={"filter_chain_match": {"address_suffix": "a"}, "transport_socket_connect_timeout": "-1s"}), c.SERVES),
    Form("shadow rules", p.server(p.named("rbac", p.http("rbac.v3.RBAC", shadow_rules={"policies": {"empty": {}}}))), c.SERVES),
    Form("a server's combined context and sessions", p.secure_server({**c.OWN_KEY, **combined()}, require_client_certificate=True, session_timeout="-1s"), c.SERVES_TLS),
]
