"""Turns the entries of `rules.yaml` and `unusual.yaml` into bootstraps.

Each key of an entry names a part of a small valid bootstrap, and has the fields to set there. `null` removes a field.
`quic_tls` turns the listener into one for HTTP/3, and `udp_filters` into one for plain UDP.
"""

from typing import Any

EXTENSIONS = "type.googleapis.com/envoy.extensions."
UDP_ADDRESS = {"socket_address": {"address": "127.0.0.1", "port_value": 8080, "protocol": "UDP"}}


def patched(message: dict[str, Any], fields: dict[str, Any] | None) -> dict[str, Any]:
    merged = {**message, **(fields or {})}
    return {name: value for name, value in merged.items() if value is not None}


def tls_socket(direction: str, common_context: Any) -> dict[str, Any]:
    context = {"@type": f"{EXTENSIONS}transport_sockets.tls.v3.{direction}TlsContext", "common_tls_context": common_context}
    return {"transport_socket": {"name": "tls", "typed_config": context}}


def quic_socket(common_context: Any) -> dict[str, Any]:
    context = {"common_tls_context": common_context}
    config = {"@type": EXTENSIONS + "transport_sockets.quic.v3.QuicDownstreamTransport", "downstream_tls_context": context}
    return {"transport_socket": {"name": "quic", "typed_config": config}}


def route_configuration(example: dict[str, Any]) -> Any:
    action = patched({"cluster": "web"}, example.get("action"))
    route = patched({"match": {"prefix": "/"}, "route": action}, example.get("route"))
    if "regex" in example:
        route["match"] = {"safe_regex": {"regex": example["regex"] * example.get("times", 1)}}
    if "template" in example:
        config = {"@type": EXTENSIONS + "path.match.uri_template.v3.UriTemplateMatchConfig", "path_template": example["template"]}
        route["match"] = {"path_match_policy": {"name": "template", "typed_config": config}}
    if "per_route" in example:
        route["typed_per_filter_config"] = {"extra": example["per_route"]}
    if "header" in example:
        route["request_headers_to_add"] = [{"header": {"key": "x-a", "value": example["header"]}}]
    host = patched({"name": "all", "domains": ["*"], "routes": [route]}, example.get("host"))
    return patched({"virtual_hosts": [host]}, example.get("routes"))


def listener(example: dict[str, Any]) -> Any:
    filters = [{"name": "router", "typed_config": {"@type": EXTENSIONS + "filters.http.router.v3.Router"}}]
    if "filter" in example:
        filters.insert(0, {"name": "extra", "typed_config": example["filter"]})
    manager = {
        "@type": EXTENSIONS + "filters.network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": "in",
        "route_config": route_configuration(example),
        "http_filters": filters,
    }
    if "quic_tls" in example:
        manager["codec_type"] = "HTTP3"
    chain = {"filters": [{"name": "http", "typed_config": patched(manager, example.get("manager"))}]}
    if "server_tls" in example:
        chain |= tls_socket("Downstream", example["server_tls"])
    if "quic_tls" in example:
        chain |= quic_socket(example["quic_tls"])
    chain = patched(chain, example.get("chain"))
    chains = [patched(chain, {"filter_chain_match": match}) for match in example.get("matches", [None])]
    address = {"socket_address": {"address": "127.0.0.1", "port_value": 8080}}
    fields = {"name": "in", "address": address, "filter_chains": chains}
    if "quic_tls" in example:
        fields |= {"address": UDP_ADDRESS, "udp_listener_config": {"quic_options": {}}}
    if "udp_filters" in example:
        fields |= {"address": UDP_ADDRESS, "filter_chains": [], "listener_filters": example["udp_filters"]}
    return patched(fields, example.get("listener"))


def cluster(example: dict[str, Any]) -> Any:
    endpoint = {"endpoint": {"address": {"socket_address": {"address": "127.0.0.1", "port_value": 9001}}}}
    assignment = {"cluster_name": "web", "endpoints": [{"lb_endpoints": example.get("endpoints", [endpoint])}]}
    fields = {"name": "web", "load_assignment": assignment}
    if "client_tls" in example:
        fields |= tls_socket("Upstream", example["client_tls"])
    return patched(fields, example.get("cluster"))


def with_extension(category: str, message: str) -> dict[str, Any] | None:
    """An example with an empty message in the place for this category of Envoy's extensions, if the checks know that place."""
    config = {"@type": "type.googleapis.com/" + message}
    named = {"name": "extra", "typed_config": config}
    http = EXTENSIONS + "filters.http."
    examples: dict[str, dict[str, Any]] = {
        "envoy.filters.http": {"filter": config, "per_route": config},
        "envoy.filters.http.upstream": {"filter": config},
        "envoy.filters.network": {"chain": {"filters": [named]}},
        "envoy.filters.upstream_network": {"cluster": {"filters": [named]}},
        "envoy.filters.listener": {"listener": {"listener_filters": [named]}},
        "envoy.filters.udp_listener": {"udp_filters": [named]},
        "envoy.transport_sockets.downstream": {"chain": {"transport_socket": named}},
        "envoy.transport_sockets.upstream": {"cluster": {"transport_socket": named}},
        "envoy.access_loggers": {"manager": {"access_log": [named]}},
        "envoy.compression.compressor": {"filter": {"@type": http + "compressor.v3.Compressor", "compressor_library": named}},
        "envoy.compression.decompressor": {"filter": {"@type": http + "decompressor.v3.Decompressor", "decompressor_library": named}},
        "envoy.tracers": {"manager": {"tracing": {"provider": named}}},
        "envoy.retry_host_predicates": {"action": {"retry_policy": {"retry_host_predicate": [named]}}},
    }
    return examples.get(category)


def bootstrap(example: dict[str, Any]) -> Any:
    listeners = [listener(example)]
    if "second_listener" in example:
        listeners.append(patched(listeners[0], example["second_listener"]))
    return {"node": {"id": "a", "cluster": "a"}, "static_resources": {"listeners": listeners, "clusters": [cluster(example)]}}
