"""Configurations that grow in one direction each. Envoy accepts all of them, except the ring."""

from collections.abc import Callable
from typing import Any

Message = dict[str, Any]
# Returns the resources for a size. The timeout is that of one route or cluster, so that two timeouts make an edit.
Shape = Callable[[int, str], list[Message]]

TYPE = "type.googleapis.com/envoy."
CLUSTER = TYPE + "config.cluster.v3.Cluster"
LISTENER = TYPE + "config.listener.v3.Listener"
ROUTES = TYPE + "config.route.v3.RouteConfiguration"


def address(port: int, host: str = "127.0.0.1") -> Message:
    return {"socket_address": {"address": host, "port_value": port}}


def cluster(name: str, timeout: str = "1s", endpoints: int = 1) -> Message:
    members = [{"endpoint": {"address": address(1 + at % 60_000, f"127.0.0.{1 + at // 60_000}")}} for at in range(endpoints)]
    assignment = {"cluster_name": name, "endpoints": [{"lb_endpoints": members}]}
    return {"@type": CLUSTER, "name": name, "connect_timeout": timeout, "load_assignment": assignment}


def listener(chains: list[Message]) -> Message:
    return {"@type": LISTENER, "name": "in", "address": address(10_000), "filter_chains": chains}


def manager(**routes: Message) -> Message:
    router = {"name": "router", "typed_config": {"@type": TYPE + "extensions.filters.http.router.v3.Router"}}
    url = TYPE + "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager"
    return {"name": "http", "typed_config": {"@type": url, "stat_prefix": "in", "http_filters": [router], **routes}}


def gateway(hosts: list[Message], timeout: str) -> list[Message]:
    hosts[0]["routes"][0]["route"]["timeout"] = timeout
    chain = {"filters": [manager(rds={"route_config_name": "routes", "config_source": {"ads": {}}})]}
    return [listener([chain]), {"@type": ROUTES, "name": "routes", "virtual_hosts": hosts}, cluster("web")]


def host(name: str, matchers: list[Message]) -> Message:
    routes = [{"match": matcher, "route": {"cluster": "web"}} for matcher in matchers]
    return {"name": name, "domains": [f"{name}.example"], "routes": routes}


def hosts(size: int, timeout: str) -> list[Message]:
    matchers = [{"prefix": prefix} for prefix in ("/login", "/api/", "/")]
    return gateway([host(f"site-{at}", matchers) for at in range(size)], timeout)


def routes(matcher: Callable[[int], Message]) -> Shape:
    return lambda size, timeout: gateway([host("site-0", [matcher(at) for at in range(size)])], timeout)


def chains(size: int, timeout: str) -> list[Message]:
    def chain(at: int) -> Message:
        proxy = {"@type": TYPE + "extensions.filters.network.tcp_proxy.v3.TcpProxy", "stat_prefix": "in", "cluster": "web"}
        proxy["idle_timeout"] = "1s" if at else timeout
        source = {"address_prefix": f"10.{at // 256}.{at % 256}.0", "prefix_len": 24}
        filters = [{"name": "tcp", "typed_config": proxy}]
        return {"filter_chain_match": {"source_prefix_ranges": [source]}, "filters": filters}

    return [listener([chain(at) for at in range(size)]), cluster("web")]


def clusters(size: int, timeout: str) -> list[Message]:
    return [cluster(f"c{at}", "1s" if at else timeout) for at in range(size)]


def ring(size: int, timeout: str) -> list[Message]:
    def aggregate(at: int) -> Message:
        config = {"@type": TYPE + "extensions.clusters.aggregate.v3.ClusterConfig", "clusters": [f"c{(at + 1) % size}"]}
        kind = {"name": "envoy.clusters.aggregate", "typed_config": config}
        return {"@type": CLUSTER, "name": f"c{at}", "lb_policy": "CLUSTER_PROVIDED", "cluster_type": kind}

    return [*map(aggregate, range(size)), cluster("web", timeout)]


def bootstrap(resources: list[Message]) -> Message:
    """The same resources as static ones, so that Envoy validates the routes too."""

    def of_type(url: str) -> list[Message]:
        return [{key: value for key, value in item.items() if key != "@type"} for item in resources if item["@type"] == url]

    listeners = of_type(LISTENER)
    for table in of_type(ROUTES):
        listeners[0]["filter_chains"] = [{"filters": [manager(route_config=table)]}]
    return {"static_resources": {"listeners": listeners, "clusters": of_type(CLUSTER)}}


SHAPES: dict[str, Shape] = {
    "hosts": hosts,
    "prefix routes": routes(lambda at: {"prefix": f"/p{at}/"}),
    "header routes": routes(lambda at: {"prefix": "/", "headers": [{"name": "x-tenant", "string_match": {"exact": f"t{at}"}}]}),
    "query routes": routes(lambda at: {"prefix": "/", "query_parameters": [{"name": "id", "string_match": {"suffix": f"-{at}"}}]}),
    "regex routes": routes(lambda at: {"safe_regex": {"regex": f"/api/v[0-9]+/t{at}/.*"}}),
    "filter chains": chains,
    "clusters": clusters,
    "endpoints": lambda size, timeout: [cluster("web", timeout, size)],
    "aggregate ring": ring,
}
