"""Small configurations for a gRPC client or server. Without arguments, each part works."""

import socket
from typing import Any

Message = dict[str, Any]


def free_ports(count: int) -> list[int]:
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [own.getsockname()[1] for own in sockets]
    for own in sockets:
        own.close()
    return ports


# The backends "a" and "b", the backend "a" with TLS, the xDS-enabled server, and the control plane.
PORT_A, PORT_B, TLS_PORT, SERVER_PORT, XDS_PORT = free_ports(5)
TARGET = "greeter.test"
CERTIFIED_NAME = "backend.test"
ADS: Message = {"ads": {}}
PROVIDER = {"instance_name": "default"}


def typed(message: str, /, **fields: object) -> Message:
    return {"@type": "type.googleapis.com/envoy." + message, **fields}


def http(message: str, /, **fields: object) -> Message:
    return typed("extensions.filters.http." + message, **fields)


def named(name: str, config: Message, **fields: object) -> Message:
    return {"name": name, "typed_config": config, **fields}


def address(port: int) -> Message:
    return {"socket_address": {"address": "127.0.0.1", "port_value": port}}


def manager(*filters: Message, **fields: object) -> Message:
    """The router follows the filters."""
    defaults: Message = {"stat_prefix": "http", "http_filters": [*filters, named("router", http("router.v3.Router"))]}
    if not {"route_config", "scoped_routes"} & set(fields):
        defaults["rds"] = {"route_config_name": "routes", "config_source": ADS}
    return typed("extensions.filters.network.http_connection_manager.v3.HttpConnectionManager", **{**defaults, **fields})


def api_listener(*filters: Message, name: str = TARGET, **of_manager: object) -> Message:
    return typed("config.listener.v3.Listener", name=name, api_listener={"api_listener": manager(*filters, **of_manager)})


def route(match: Message | None = None, overrides: Message | None = None, **action: object) -> Message:
    if not {"cluster", "cluster_header", "weighted_clusters"} & set(action):
        action["cluster"] = "web"
    return {"match": match or {"prefix": ""}, "route": action, "typed_per_filter_config": overrides or {}}


def host(*rules: Message, domain: str = TARGET, **fields: object) -> Message:
    return {"name": domain, "domains": [domain], "routes": list(rules) or [route()], **fields}


def routes(*hosts: Message) -> Message:
    return typed("config.route.v3.RouteConfiguration", name="routes", virtual_hosts=list(hosts) or [host()])


def cluster(name: str = "web", source: Message = ADS, **fields: object) -> Message:
    return typed("config.cluster.v3.Cluster", name=name, type="EDS", eds_cluster_config={"eds_config": source}, **fields)


def zone(name: str, *ports: int, **fields: object) -> Message:
    """A field with the value None is left out."""
    members = [{"endpoint": {"address": address(port)}} for port in ports]
    whole = {"locality": {"zone": name}, "load_balancing_weight": 1, "lb_endpoints": members, **fields}
    return {key: value for key, value in whole.items() if value is not None}


def assignment(*zones: Message, name: str = "web") -> Message:
    return typed("config.endpoint.v3.ClusterLoadAssignment", cluster_name=name, endpoints=list(zones) or [zone("a", PORT_A)])


def client(lds: Message | None = None, rds: Message | None = None, cds: Message | None = None, eds: Message | None = None) -> list[Message]:
    return [lds or api_listener(), rds or routes(), cds or cluster(), eds or assignment()]


def routed(*rules: Message, **of_host: Any) -> list[Message]:
    return client(rds=routes(host(*rules, **of_host)))


def in_other_host(*rules: Message, domain: str = "other.test", **of_host: object) -> list[Message]:
    """The client's own virtual host works."""
    return client(rds=routes(host(), host(*rules, domain=domain, **of_host)))


def canary(match: Message | None = None, **action: object) -> list[Message]:
    """The backend "b" answers if the client chooses the first route."""
    first = route(match, None, **(action or {"cluster": "canary"}))
    return [*routed(first, route()), cluster("canary"), assignment(zone("a", PORT_B), name="canary")]


def without_eds(**fields: object) -> list[Message]:
    inline = {"cluster_name": "web", "endpoints": [zone("a", PORT_A)]}
    return client(cds=typed("config.cluster.v3.Cluster", name="web", load_assignment=inline, **fields))


def balancer(package: str, message: str, **fields: object) -> Message:
    config = typed(f"extensions.load_balancing_policies.{package}.v3.{message}", **fields)
    return {"typed_extension_config": named("envoy.load_balancing_policies." + package, config)}


def balanced(*policies: Message) -> list[Message]:
    return client(cds=cluster(load_balancing_policy={"policies": list(policies)}))


def tls(side: str, common: Message, name: str = "envoy.transport_sockets.tls", **fields: object) -> Message:
    return named(name, typed(f"extensions.transport_sockets.tls.v3.{side}TlsContext", common_tls_context=common, **fields))


def trusting(**fields: object) -> Message:
    return {"validation_context": {"ca_certificate_provider_instance": PROVIDER, **fields}}


def secure_client(common: Message, name: str = "envoy.transport_sockets.tls") -> list[Message]:
    return client(cds=cluster(transport_socket=tls("Upstream", common, name)), eds=assignment(zone("a", TLS_PORT)))


def server(*filters: Message, rule: Message | None = None, first: Message | None = None, chain: Message | None = None, **fields: object) -> list[Message]:
    """`first` is a network filter before the connection manager, and `chain` has further fields of the filter chain."""
    rule = rule or {"match": {"prefix": "/"}, "non_forwarding_action": {}}
    config = manager(*filters, route_config={"name": "inbound", "virtual_hosts": [host(rule, domain="*")]})
    network_filters = [*([first] if first else []), named("http", config)]
    defaults = {
        "name": f"grpc/server?xds.resource.listening_address=127.0.0.1:{SERVER_PORT}",
        "address": address(SERVER_PORT),
        "traffic_direction": "INBOUND",
        "filter_chains": [{"filters": network_filters, **(chain or {})}],
    }
    return [typed("config.listener.v3.Listener", **{**defaults, **fields})]


def secure_server(common: Message, *filters: Message, **of_context: Any) -> list[Message]:
    return server(*filters, chain={"transport_socket": tls("Downstream", common, **of_context)})


def rbac(permission: Message | None = None, principal: Message | None = None, **of_policy: object) -> Message:
    policy = {"permissions": [permission or {"any": True}], "principals": [principal or {"any": True}], **of_policy}
    return named("rbac", http("rbac.v3.RBAC", rules={"policies": {"only": policy}}))
