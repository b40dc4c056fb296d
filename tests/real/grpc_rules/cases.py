"""A wrong and a right form for each rule of the checks about gRPC."""

from collections.abc import Callable
from dataclasses import dataclass

import parts as p
from parts import Message

DEADLINE_EXCEEDED, PERMISSION_DENIED, UNAVAILABLE = 4, 7, 14


@dataclass(frozen=True)
class Probe:
    """The calls that show whether a configuration does what its author wants."""

    is_met: Callable[[list[str]], bool]
    method: str = "Name"
    count: int = 1
    target: str = p.TARGET
    is_for_server: bool = False
    uses_tls: bool = False
    template: str = "grpc/server?xds.resource.listening_address=%s"


def last_are(start: str, count: int = 1) -> Callable[[list[str]], bool]:
    return lambda results: all(result.startswith(start) for result in results[-count:])


CALLS = Probe(last_are("answer a"))
REACHES_B = Probe(last_are("answer b"))
SERVES = Probe(last_are("answer a"), is_for_server=True)
SERVES_TLS = Probe(last_are("answer a"), is_for_server=True, uses_tls=True)


@dataclass(frozen=True)
class Case:
    name: str
    # The last field in the path of the finding.
    field: str
    wrong: list[Message]
    right: list[Message]
    probe: Probe = CALLS
    # The implementations that NACK the wrong form, and those for which it works. The others ACK it, and fail the probe.
    nacked_by: tuple[str, ...] = ("python", "go")
    tolerated_by: tuple[str, ...] = ()


def acked(name: str, field: str, wrong: list[Message], right: list[Message], probe: Probe = CALLS) -> Case:
    return Case(name, field, wrong, right, probe, nacked_by=())


def only_go(name: str, field: str, wrong: list[Message], right: list[Message], probe: Probe = CALLS) -> Case:
    """grpc-java is the second implementation that objects."""
    return Case(name, field, wrong, right, probe, nacked_by=("go",), tolerated_by=("python",))


CLIENT = p.client()
SERVER = p.server()
CORS = p.named("cors", p.http("cors.v3.Cors"))
FAULT = p.named("fault", p.http("fault.v3.HTTPFault"))
CORS_POLICY = p.http("cors.v3.CorsPolicy", max_age="1")
OTHER_SOURCE = {"path_config_source": {"path": "/absent"}}
TEMPLATE = p.named("template", p.typed("extensions.path.match.uri_template.v3.UriTemplateMatchConfig", path_template="/a/*"))
XFF = p.named("xff", p.typed("extensions.http.original_ip_detection.xff.v3.XffConfig"))
SCOPES = {
    "name": "scopes",
    "scope_key_builder": {"fragments": [{"header_value_extractor": {"name": "x-scope"}}]},
    "rds_config_source": p.ADS,
    "scoped_rds": {"scoped_rds_config_source": p.ADS},
}
WITH_PORT = p.TARGET + ":50051"
ROUND_ROBIN = p.balancer("round_robin", "RoundRobin")
MAGLEV = p.balancer("maglev", "Maglev")
OWN_KEY = {"tls_certificate_provider_instance": p.PROVIDER}
KEY_FILES = {"tls_certificates": [{"certificate_chain": {"filename": "/absent.crt"}, "private_key": {"filename": "/absent.key"}}]}
FROM_SDS = {"name": "secret", "sds_config": OTHER_SOURCE}
STRANGER = {"exact": "stranger.test"}
TYPED_STRANGER = [{"san_type": "DNS", "matcher": STRANGER}]
SECURE_CLIENT = p.secure_client(p.trusting())
SECURE_SERVER = p.secure_server(OWN_KEY)
BOTH_BACKENDS = p.assignment(p.zone("a", p.PORT_A, p.PORT_B))


def filter_config(config: Message | None = None, **fields: object) -> Message:
    return p.typed("config.route.v3.FilterConfig", **({"config": config} if config else {}), **fields)


def split(**of_cluster: object) -> Message:
    return p.route(weighted_clusters={"clusters": [{"name": "web", "weight": 1, **of_cluster}]})


def with_header(**test: object) -> Message:
    return {"prefix": "", "headers": [test]}


def ring(function: str) -> list[Message]:
    return p.client(cds=p.cluster(lb_policy="RING_HASH", ring_hash_lb_config={"hash_function": function}))


def typed_ring(function: str) -> list[Message]:
    return p.balanced(p.balancer("ring_hash", "RingHash", hash_function=function))


def by_locality(inner: Message) -> list[Message]:
    return p.balanced(p.balancer("wrr_locality", "WrrLocality", endpoint_picking_policy={"policies": [inner]}))


def aggregate(**fields: object) -> list[Message]:
    members = p.named("envoy.clusters.aggregate", p.typed("extensions.clusters.aggregate.v3.ClusterConfig", clusters=["web"]))
    return [*p.routed(p.route(cluster="both")), p.typed("config.cluster.v3.Cluster", name="both", cluster_type=members, **fields)]


def ejecting(**fields: object) -> list[Message]:
    detection = {"interval": "0.2s", "base_ejection_time": "300s", "max_ejection_percent": 50, **fields}
    return p.client(cds=p.cluster(outlier_detection=detection), eds=BOTH_BACKENDS)


def zones(*localities: Message) -> list[Message]:
    return p.client(eds=p.assignment(*localities))


MANAGERS = [
    Case("a filter of Envoy", "http_filters", p.client(p.api_listener(CORS)), p.client(p.api_listener({**CORS, "is_optional": True}))),
    Case("a disabled filter of Envoy", "http_filters", p.client(p.api_listener({**CORS, "disabled": True})), CLIENT),
    Case("RBAC on a client", "http_filters", p.client(p.api_listener(p.rbac())), p.client(p.api_listener(FAULT))),
    Case("no filter", "http_filters", p.client(p.api_listener(http_filters=[])), CLIENT),
    Case("two filters with one name", "name", p.client(p.api_listener(FAULT, FAULT)), p.client(p.api_listener(FAULT, {**FAULT, "name": "other"}))),
    Case("trusted hops", "xff_num_trusted_hops", p.client(p.api_listener(xff_num_trusted_hops=1)), CLIENT),
    Case("detection of the address", "original_ip_detection_extensions", p.client(p.api_listener(original_ip_detection_extensions=[XFF])), CLIENT),
    Case("scopes", "scoped_routes", p.client(p.api_listener(scoped_routes=SCOPES)), CLIENT),
    Case("routes from a file", "config_source", p.client(p.api_listener(rds={"route_config_name": "routes", "config_source": OTHER_SOURCE})), CLIENT),
]

ANY_HOST = [
    Case(
        "path segments",
        "path_separated_prefix",
        p.in_other_host(p.route({"path_separated_prefix": "/a"})),
        p.in_other_host(p.route({"path_separated_prefix": "/a", "query_parameters": [{"name": "q"}]})),
    ),
    Case("a path template", "path_match_policy", p.in_other_host(p.route({"path_match_policy": TEMPLATE})), CLIENT),
    Case("CONNECT", "connect_matcher", p.in_other_host(p.route({"connect_matcher": {}})), CLIENT),
    Case(
        "a header with only a name",
        "headers",
        p.in_other_host(p.route(with_header(name="x-a"))),
        p.in_other_host(p.route(with_header(name="x-a", present_match=True))),
    ),
    Case(
        "an override on a route",
        "typed_per_filter_config",
        p.in_other_host(p.route(overrides={"cors": CORS_POLICY})),
        p.in_other_host(p.route(overrides={"cors": filter_config(CORS_POLICY, is_optional=True)})),
    ),
    Case(
        "an override on a host",
        "typed_per_filter_config",
        p.in_other_host(typed_per_filter_config={"cors": CORS_POLICY}),
        p.client(rds={**p.routes(), "typed_per_filter_config": {"cors": CORS_POLICY}}),
    ),
    Case("an override on a share", "typed_per_filter_config", p.routed(split(typed_per_filter_config={"cors": CORS_POLICY})), p.routed(split())),
    Case("an override without a config", "typed_per_filter_config", p.in_other_host(p.route(overrides={"fault": filter_config(disabled=True)})), CLIENT),
    Case(
        "no retries",
        "num_retries",
        p.in_other_host(p.route(retry_policy={"retry_on": "unavailable", "num_retries": 0})),
        p.in_other_host(p.route(retry_policy={})),
    ),
    Case("a star inside a domain", "domains", p.in_other_host(domain="a.*.test"), p.in_other_host(domain="*.a.test"), nacked_by=("python",)),
]

BEST_HOST = [
    acked(
        "no domain has the port",
        "name",
        p.client(p.api_listener(name=WITH_PORT), {**p.routes(), "ignore_port_in_host_matching": True}),
        p.client(p.api_listener(name=WITH_PORT), p.routes(p.host(domain=WITH_PORT))),
        Probe(CALLS.is_met, target=WITH_PORT),
    ),
    acked(
        "a name with a slash has its escaped domain",
        "routes",
        p.client(p.api_listener(name="team/greeter"), p.routes(p.host(domain="greeter"), {**p.host(domain="team%2Fgreeter"), "routes": []})),
        p.client(p.api_listener(name="team/greeter"), p.routes({**p.host(domain="greeter"), "routes": []}, p.host(domain="team%2Fgreeter"))),
        Probe(CALLS.is_met, target="team/greeter"),
    ),
    acked("only a direct response", "routes", p.routed({"match": {"prefix": ""}, "direct_response": {"status": 200}}), CLIENT),
    acked("a query", "query_parameters", p.canary({"prefix": "", "query_parameters": [{"name": "q", "present_match": False}]}), p.canary(), REACHES_B),
    acked("the cluster from a header", "cluster_header", p.canary(cluster_header="x-cluster"), p.canary(), REACHES_B),
    acked("a test of the method", "name", p.canary(with_header(name=":method", string_match={"exact": "POST"})), p.canary(), REACHES_B),
    acked("a test of the authority", "name", p.canary(with_header(name=":authority", string_match={"exact": p.TARGET})), p.canary(), REACHES_B),
    acked("a prefix without a slash", "prefix", p.canary({"prefix": "portolan.test.Backend/"}), p.canary({"prefix": "/portolan.test.Backend/"}), REACHES_B),
    acked("a path without a method", "path", p.canary({"path": "/portolan.test.Backend"}), p.canary({"path": "/portolan.test.Backend/Name"}), REACHES_B),
    acked("an expression without a slash", "safe_regex", p.canary({"safe_regex": {"regex": "portolan.*"}}), p.canary({"safe_regex": {"regex": "/portolan.*"}}), REACHES_B),
    acked(
        "a timeout",
        "timeout",
        p.routed(p.route(timeout="0.5s")),
        p.routed(p.route(timeout="0.5s", max_stream_duration={"max_stream_duration": "0.5s"})),
        Probe(last_are(f"error {DEADLINE_EXCEEDED} "), method="Slow"),
    ),
    acked(
        "a timeout, and a deadline in the listener",
        "timeout",
        p.routed(p.route(timeout="0.5s")),
        p.client(p.api_listener(common_http_protocol_options={"max_stream_duration": "0.5s"}), p.routes(p.host(p.route(timeout="0.5s")))),
        Probe(last_are(f"error {DEADLINE_EXCEEDED} "), method="Slow"),
    ),
    acked(
        "retries on HTTP's statuses",
        "retry_on",
        p.routed(retry_policy={"retry_on": "5xx"}),
        p.routed(retry_policy={"retry_on": "5xx,unavailable"}),
        Probe(CALLS.is_met, method="Flaky"),
    ),
]

CLUSTERS = [
    Case("a static cluster", "type", p.without_eds(), p.without_eds(type="LOGICAL_DNS")),
    Case("strict DNS", "type", p.without_eds(type="STRICT_DNS"), CLIENT),
    Case("the extension for DNS", "cluster_type", p.without_eds(cluster_type=p.named("envoy.cluster.dns", p.typed("extensions.clusters.dns.v3.DnsCluster"))), CLIENT),
    Case("endpoints from a file", "eds_config", p.client(cds=p.cluster(source=OTHER_SOURCE)), CLIENT),
    Case("load reports over ADS", "lrs_server", p.client(cds=p.cluster(lrs_server=p.ADS)), p.client(cds=p.cluster(lrs_server={"self": {}}))),
    Case("Maglev", "lb_policy", p.client(cds=p.cluster(lb_policy="MAGLEV")), ring("XX_HASH")),
    Case("random", "lb_policy", p.client(cds=p.cluster(lb_policy="RANDOM")), CLIENT),
    only_go(
        "an aggregate for Envoy",
        "lb_policy",
        aggregate(lb_policy="CLUSTER_PROVIDED"),
        aggregate(load_balancing_policy={"policies": [p.balancer("cluster_provided", "ClusterProvided"), ROUND_ROBIN]}),
    ),
    Case("only policies of Envoy", "policies", p.balanced(MAGLEV), p.balanced(MAGLEV, ROUND_ROBIN)),
    Case("a policy of Envoy within localities", "policies", by_locality(MAGLEV), by_locality(ROUND_ROBIN)),
    Case("Murmur", "hash_function", ring("MURMUR_HASH_2"), ring("XX_HASH")),
    Case("Murmur in the extension", "hash_function", typed_ring("MURMUR_HASH_2"), typed_ring("XX_HASH")),
    only_go("the default hash of the extension", "hash_function", typed_ring("DEFAULT_HASH"), typed_ring("XX_HASH")),
    acked(
        "consecutive failures",
        "consecutive_5xx",
        ejecting(consecutive_5xx=1),
        ejecting(failure_percentage_threshold=50, enforcing_failure_percentage=100, failure_percentage_minimum_hosts=1, failure_percentage_request_volume=1),
        Probe(last_are("answer a", 20), method="Sick", count=120),
    ),
]

CLIENT_TLS = [
    Case("a raw socket", "typed_config", p.client(cds=p.cluster(transport_socket=p.named("raw", p.typed("extensions.transport_sockets.raw_buffer.v3.RawBuffer")))), CLIENT),
    Case("the authority from a file", "ca_certificate_provider_instance", p.secure_client({"validation_context": {"trusted_ca": {"filename": "/absent"}}}), SECURE_CLIENT),
    Case("the authority from SDS", "ca_certificate_provider_instance", p.secure_client({"validation_context_sds_secret_config": FROM_SDS}), SECURE_CLIENT),
    Case("a key from files", "tls_certificates", p.secure_client({**p.trusting(), **KEY_FILES}), p.secure_client({**p.trusting(), **OWN_KEY})),
    Case("a key from SDS", "tls_certificate_sds_secret_configs", p.secure_client({**p.trusting(), "tls_certificate_sds_secret_configs": [FROM_SDS]}), SECURE_CLIENT),
    Case("versions of TLS", "tls_params", p.secure_client({**p.trusting(), "tls_params": {"tls_minimum_protocol_version": "TLSv1_2"}}), SECURE_CLIENT),
    Case("a pinned hash", "verify_certificate_hash", p.secure_client(p.trusting(verify_certificate_hash=["a" * 64])), SECURE_CLIENT),
    Case("a revocation list", "crl", p.secure_client(p.trusting(crl={"filename": "/absent"})), SECURE_CLIENT),
    acked(
        "typed names of a server",
        "match_typed_subject_alt_names",
        p.secure_client(p.trusting(match_typed_subject_alt_names=TYPED_STRANGER)),
        p.secure_client(p.trusting(match_subject_alt_names=[STRANGER])),
        Probe(lambda results: results[-1].startswith(f"error {UNAVAILABLE} ") and "SAN" in results[-1]),
    ),
    only_go("matches of sockets", "transport_socket_matches", p.client(cds=p.cluster(transport_socket_matches=[{"name": "all", "transport_socket": p.tls("Upstream", p.trusting())}])), CLIENT),
    only_go("another name of the socket", "name", p.secure_client(p.trusting(), "tls"), SECURE_CLIENT),
]

ENDPOINTS = [
    acked("no weight", "load_balancing_weight", zones(p.zone("a", p.PORT_A, load_balancing_weight=None)), CLIENT),
    acked(
        "one locality without a weight",
        "load_balancing_weight",
        zones(p.zone("a", p.PORT_A), p.zone("b", p.PORT_B, load_balancing_weight=None)),
        zones(p.zone("a", p.PORT_A), p.zone("b", p.PORT_B)),
        Probe(lambda results: "answer b" in results, count=60),
    ),
    Case("a weight without a locality", "locality", zones(p.zone("a", p.PORT_A, locality=None)), zones(p.zone("a", p.PORT_A, locality={}))),
    Case("a locality twice", "locality", zones(p.zone("a", p.PORT_A), p.zone("a", p.PORT_B)), zones(p.zone("a", p.PORT_A), p.zone("a", p.PORT_B, priority=1))),
    Case("a pipe", "address", zones(p.zone("a", lb_endpoints=[{"endpoint": {"address": {"pipe": {"path": "/absent"}}}}])), CLIENT, nacked_by=("python",)),
]

NETWORK_RBAC = p.named("rbac", p.typed("extensions.filters.network.rbac.v3.RBAC", stat_prefix="rbac"))
INSPECTOR = p.named("inspector", p.typed("extensions.filters.listener.tls_inspector.v3.TlsInspector"))
MUTUAL = {**OWN_KEY, **p.trusting()}


def chain_for(**conditions: object) -> list[Message]:
    return p.server(chain={"filter_chain_match": conditions})


def without_header(name: str) -> Message:
    return p.rbac({"not_rule": {"header": {"name": name, "string_match": {"exact": "a"}}}})


SERVERS = [
    acked("a server forwards", "virtual_hosts", [*p.server(rule=p.route()), p.cluster(), p.assignment()], SERVER, SERVES),
    acked("another address", "address", p.server(address=p.address(p.PORT_A)), SERVER, SERVES),
    Case("faults on a server", "http_filters", p.server(FAULT), p.server(p.rbac()), SERVES),
    Case("a network filter", "filters", p.server(first=NETWORK_RBAC), SERVER, SERVES),
    Case("the original destination", "use_original_dst", p.server(use_original_dst=True), p.server(use_original_dst=False), SERVES),
    only_go("a listener filter", "listener_filters", p.server(listener_filters=[INSPECTOR]), SERVER, SERVES),
    Case("a chain for a port", "filter_chain_match", chain_for(destination_port=p.SERVER_PORT), chain_for(transport_protocol="raw_buffer"), SERVES, ("go",)),
    Case("a chain for a name", "filter_chain_match", chain_for(server_names=[p.CERTIFIED_NAME]), SERVER, SERVES, ("go",)),
    Case("a chain for HTTP/2", "filter_chain_match", chain_for(application_protocols=["h2"]), SERVER, SERVES, ("go",)),
    Case("a chain for TLS", "filter_chain_match", chain_for(transport_protocol="tls"), SERVER, SERVES, ("go",)),
    Case("the key of a server from files", "tls_certificate_provider_instance", p.secure_server(KEY_FILES), SECURE_SERVER, SERVES_TLS),
    Case("required SNI", "require_sni", p.secure_server(OWN_KEY, require_sni=True), SECURE_SERVER, SERVES_TLS),
    Case("stapling", "ocsp_staple_policy", p.secure_server(OWN_KEY, ocsp_staple_policy="STRICT_STAPLING"), SECURE_SERVER, SERVES_TLS),
    Case("the clients' authority from SDS", "validation_context_sds_secret_config", p.secure_server({**OWN_KEY, "validation_context_sds_secret_config": FROM_SDS}), SECURE_SERVER, SERVES_TLS),
    Case(
        "a required certificate without an authority",
        "require_client_certificate",
        p.secure_server(OWN_KEY, require_client_certificate=True),
        p.secure_server(MUTUAL, require_client_certificate=True),
        SERVES_TLS,
    ),
    Case("names of clients", "match_subject_alt_names", p.secure_server({**OWN_KEY, **p.trusting(match_subject_alt_names=[STRANGER])}), SECURE_SERVER, SERVES_TLS),
    acked(
        "typed names of clients",
        "match_typed_subject_alt_names",
        p.secure_server({**OWN_KEY, **p.trusting(match_typed_subject_alt_names=TYPED_STRANGER)}, require_client_certificate=True),
        p.secure_server(MUTUAL, p.rbac(principal={"authenticated": {"principal_name": STRANGER}}), require_client_certificate=True),
        Probe(last_are(f"error {PERMISSION_DENIED} "), is_for_server=True, uses_tls=True),
    ),
    Case("RBAC with a condition", "condition", p.server(p.rbac(condition={"const_expr": {"bool_value": True}})), p.server(p.rbac()), SERVES),
    Case("RBAC with a reserved header", "permissions", p.server(without_header("grpc-timeout")), p.server(without_header("x-timeout")), SERVES),
]

CASES = MANAGERS + ANY_HOST + BEST_HOST + CLUSTERS + CLIENT_TLS + ENDPOINTS + SERVERS
