"""The status of a fleet agrees with its real clients. `cargo xtask status` runs these tests."""

import json
import os
import re
import signal
import subprocess
import unittest
from urllib.parse import urlencode

from envoy.admin.v3.config_dump_shared_pb2 import ClientResourceStatus
from lab import MONITORING, Lab, client_status, eventually, fetch

NACKING, PAUSED = "broken-1", "edge-19"
HEALTHY = [f"edge-{number}" for number in range(1, 19)]
GRPC = ["grpc-1", "grpc-2"]
VARIANTS = [[], ["--sotw"]]
CLUSTER = "type.googleapis.com/envoy.config.cluster.v3.Cluster"


def resources(dump) -> set:
    """The type URL and name of each dynamic resource in a dump of Envoy's form."""
    found = set()
    for config in dump["configs"]:
        bodies = [entry["cluster"] for entry in config.get("dynamic_active_clusters", [])]
        bodies += [entry["endpoint_config"] for entry in config.get("dynamic_endpoint_configs", [])]
        bodies += [entry["active_state"]["listener"] for entry in config.get("dynamic_listeners", [])]
        bodies += [entry["route_config"] for entry in config.get("dynamic_route_configs", [])]
        found |= {(body["@type"], body.get("name") or body["cluster_name"]) for body in bodies}
    return found


def with_status(config, status: str) -> dict:
    """The resources of a CSDS entry that have this status, by type URL and name."""
    return {
        (resource.type_url, resource.name): resource
        for resource in config.generic_xds_configs
        if resource.client_status == ClientResourceStatus.Value(status)
    }


class StatusTest(unittest.TestCase):
    """The clients of two replicas received an update. All tests read the first replica."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.lab = lab = cls.enterClassContext(Lab())
        cls.replicas = cls.first, second = [lab.replica(), lab.replica()]
        cls.first.add_replica("second", second)
        cls.prometheus = lab.prometheus(cls.replicas)
        cls.publish(edge=["web"], grpc=["web"], broken=["web"])
        envoys = {
            node: lab.envoy(node, cls.replicas[at % 2], *VARIANTS[at // 2 % 2])
            for at, node in enumerate([NACKING, PAUSED, *HEALTHY, "edge-stopped"])
        }
        cls.grpc = {node: lab.grpc_client(node, to) for node, to in zip(GRPC, cls.replicas)}
        cls.states = dict.fromkeys([*envoys, *GRPC], "latest")
        eventually(cls.check_states)
        # A rate needs a sample from before the update.
        lab.scrape(NACKING, HEALTHY[0])
        eventually(lambda: cls.query("count(envoy_control_plane_connected_state) == 2"))
        eventually(lambda: cls.query("count_over_time(envoy_server_live[1m]) > 2"))
        eventually(lambda: cls.query(f"sum(portolan_streams) == {len(cls.states)}"))

        cls.dump_of_paused = lab.dump(PAUSED)
        envoys[PAUSED].send_signal(signal.SIGSTOP)
        envoys["edge-stopped"].kill()
        cls.publish(edge=["web", "api"], grpc=["web", "api"], broken=["web", "invalid"])
        cls.states |= {NACKING: "nacking", PAUSED: "behind", "edge-stopped": "disconnected"}
        eventually(cls.check_states)
        cls.csds = {config.client_scope: config for config in client_status(cls.first.port)}

    @classmethod
    def publish(cls, **groups: list[str]) -> None:
        for group, clusters in groups.items():
            for replica in cls.replicas:
                replica.publish(group, *clusters)

    @classmethod
    def check_states(cls) -> None:
        nodes = fetch(f"{cls.first.address}api/v1/fleet")["nodes"]
        states = {node["id"]: node["state"] for node in nodes if node["types"] in (0, 4)}
        assert states == cls.states, states

    @classmethod
    def query(cls, expression: str) -> list[float]:
        result = fetch(f"{cls.prometheus}/query?{urlencode({'query': expression})}")
        values = [series["value"][1] for series in result["data"]["result"]]
        assert values and "NaN" not in values, f"no data: {expression}"
        return [float(value) for value in values]

    def compare(self, node: str, dump) -> dict:
        return fetch(f"{self.first.address}api/v1/nodes/{node}/compare", dump)

    def test_json_csds_and_the_dump_of_each_healthy_envoy_agree(self) -> None:
        for node in HEALTHY:
            with self.subTest(node):
                dump = self.lab.dump(node)
                ours = fetch(f"{self.first.address}config_dump?node_id={node}")
                self.assertEqual(resources(ours), resources(dump))
                self.assertEqual(set(with_status(self.csds[node], "ACKED")), resources(dump))
                equal = {"equal": 6, "missing_types": [], "differences": []}
                self.assertEqual(self.compare(node, dump), equal)

    def test_the_comparison_finds_an_outdated_dump(self) -> None:
        differences = self.compare(HEALTHY[0], self.dump_of_paused)["differences"]
        self.assertEqual([entry["name"] for entry in differences], ["api", "api", "routes"])

    def test_json_and_csds_have_the_nack_of_the_cluster_that_envoy_lacks(self) -> None:
        nacked = with_status(self.csds[NACKING], "NACKED")
        self.assertEqual(list(nacked), [(CLUSTER, "invalid")])
        types = fetch(f"{self.first.address}api/v1/nodes/{NACKING}")["streams"][0]["types"]
        [nack] = [entry["nack"] for entry in types if entry["nack"]]
        self.assertEqual(nack["resources"], ["invalid"])
        self.assertEqual(nack["message"], nacked[CLUSTER, "invalid"].error_state.details)
        dump = self.lab.dump(NACKING)
        self.assertEqual(set(with_status(self.csds[NACKING], "ACKED")), resources(dump))
        self.assertEqual(self.compare(NACKING, dump)["differences"], [])

    def test_the_history_counts_the_acks_and_nacks_of_both_replicas(self) -> None:
        def check(group: str, **expected: int) -> None:
            newest = fetch(f"{self.first.address}api/v1/groups/{group}/history")["entries"][0]
            self.assertEqual(newest["nodes"], expected)

        eventually(lambda: check("broken", assigned=1, acked=0, nacking=1))
        eventually(lambda: check("edge", assigned=19, acked=18, nacking=0))
        eventually(lambda: check("grpc", assigned=2, acked=2, nacking=0))

    def test_a_paused_envoy_has_acked_only_its_previous_resources(self) -> None:
        self.assertIn((CLUSTER, "api"), with_status(self.csds[PAUSED], "REQUESTED"))
        acked = set(with_status(self.csds[PAUSED], "ACKED"))
        self.assertEqual(acked, resources(self.dump_of_paused))
        self.assertEqual(self.compare(PAUSED, self.dump_of_paused)["differences"], [])

    def test_csds_has_the_same_bytes_as_the_csds_of_each_grpc_client(self) -> None:
        def contents(config) -> dict:
            acked = with_status(config, "ACKED")
            return {key: resource.xds_config.value for key, resource in acked.items()}

        for node, port in self.grpc.items():
            [own] = client_status(port)
            self.assertEqual(len(contents(own)), 6)
            self.assertEqual(contents(self.csds[node]), contents(own))

    def test_grpcurl_reads_the_same_csds_as_grpcio(self) -> None:
        method = "envoy.service.status.v3.ClientStatusDiscoveryService/FetchClientStatus"
        command = [os.environ["GRPCURL"], "-plaintext", f"localhost:{self.first.port}", method]
        output = subprocess.check_output(command, text=True)
        self.assertNotIn("@error", output)
        configs = {config["clientScope"]: config for config in json.loads(output)["config"]}
        self.assertEqual(set(configs), {NACKING, PAUSED, *HEALTHY, *GRPC})
        # The delay of the paused Envoy's routes can end between the two reads.
        for node in set(configs) - {PAUSED}:
            for entry in configs[node]["genericXdsConfigs"]:
                same = with_status(self.csds[node], entry["clientStatus"])
                self.assertEqual(same[entry["typeUrl"], entry["name"]].version_info, entry["versionInfo"])

    def test_prometheus_has_data_for_each_query_of_the_dashboard(self) -> None:
        for panel in json.loads((MONITORING / "dashboard.json").read_text())["panels"]:
            for target in panel["targets"]:
                query = target["expr"].replace("$__rate_interval", "5m").replace("$job", "portolan").replace("$namespace", "")
                eventually(lambda: self.query(query))

    def test_prometheus_has_data_for_each_alert_and_notices_both_problems(self) -> None:
        subprocess.check_output(["promtool", "check", "rules", MONITORING / "alerts.yaml"])
        for group in fetch(f"{self.prometheus}/rules")["data"]["groups"]:
            for rule in group["rules"]:
                query = re.sub(r" (>|==) ", r" \1 bool ", rule["query"])
                eventually(lambda: self.query(query))
        for alert in ["PortolanNodesNack", "PortolanNodesBehind", "EnvoyRejectsUpdates"]:
            eventually(lambda: self.query(f'ALERTS{{alertname="{alert}"}}'))
        self.assertEqual(self.query("sum(portolan_rejecting_streams)"), [1])


if __name__ == "__main__":
    unittest.main()
