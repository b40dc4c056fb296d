"""Starts real clients and Prometheus, and reads their interfaces."""

import json
import os
import socket
import subprocess
import sys
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import grpc
from envoy.service.status.v3 import csds_pb2, csds_pb2_grpc
from fleet import Fleet

MONITORING = Path(__file__).parents[3] / "docs" / "operate" / "monitoring"


def eventually(check):
    """Repeats a function for a minute, until it returns without an error."""
    deadline = time.monotonic() + 60
    while True:
        try:
            return check()
        except (AssertionError, OSError):
            if time.monotonic() > deadline:
                raise
            time.sleep(0.3)


def fetch(url: str, body=None):
    """The JSON at an address. With a body, the request is a POST."""
    data = body and json.dumps(body).encode()
    with urllib.request.urlopen(url, data, timeout=30) as response:
        return json.load(response)


def client_status(port: int):
    """The entries of a CSDS, as grpcio reads them."""
    with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
        csds = csds_pb2_grpc.ClientStatusDiscoveryServiceStub(channel)
        return csds.FetchClientStatus(csds_pb2.ClientStatusRequest(), timeout=30).config


class Lab(ExitStack):
    """Ends all of its processes when it is closed."""

    def __init__(self) -> None:
        super().__init__()
        self.directory = Path(self.enter_context(TemporaryDirectory()))

    def replica(self) -> Fleet:
        replica = Fleet(options=("--guarded",))
        self.callback(replica.kill)
        return replica

    def envoy(self, node: str, replica: Fleet, *options: str) -> subprocess.Popen:
        bootstrap = self._bootstrap(node, replica, "--admin", "127.0.0.1:0", *options)
        command = [os.environ["ENVOY_BIN"], "--config-yaml", bootstrap, "--disable-hot-restart"]
        command += ["--concurrency", "1", "--admin-address-path", self.directory / node]
        return self._start(command)

    def dump(self, node: str):
        """The dump of an Envoy's own admin interface."""
        return fetch(f"http://{(self.directory / node).read_text()}/config_dump?include_eds")

    def grpc_client(self, node: str, replica: Fleet) -> int:
        """Starts a client and returns the port of its own CSDS."""
        client = self._start(
            [sys.executable, Path(__file__).with_name("grpc_client.py")],
            env={"GRPC_XDS_BOOTSTRAP_CONFIG": self._bootstrap(node, replica, "--grpc")},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
        )
        return int(client.stdout.readline())

    def prometheus(self, replicas: list[Fleet]) -> str:
        """Starts Prometheus with the alerts, and returns the address of its API."""
        targets = [{"targets": [replica.metrics for replica in replicas]}]
        config = {
            "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
            "rule_files": [str(MONITORING / "alerts.yaml")],
            "scrape_configs": [
                {"job_name": "portolan", "static_configs": targets},
                {
                    "job_name": "envoy",
                    "metrics_path": "/stats/prometheus",
                    "file_sd_configs": [{"files": ["envoys.json"], "refresh_interval": "1s"}],
                },
            ],
        }
        (self.directory / "prometheus.yml").write_text(json.dumps(config))
        with socket.create_server(("127.0.0.1", 0)) as free:
            address = f"127.0.0.1:{free.getsockname()[1]}"
        command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data"]
        self._start([*command, f"--web.listen-address={address}"], cwd=self.directory)
        return f"http://{address}/api/v1"

    def scrape(self, *nodes: str) -> None:
        """Lets Prometheus read the statistics of these Envoys."""
        targets = [(self.directory / node).read_text() for node in nodes]
        (self.directory / "envoys.json").write_text(json.dumps([{"targets": targets}]))

    def _bootstrap(self, node: str, replica: Fleet, *options: str) -> str:
        command = [os.environ["PORTOLAN"], "bootstrap", "--id", node, "--cluster", "test"]
        command += ["--port", replica.xds.rsplit(":", 1)[1], *options]
        return subprocess.check_output(command, text=True)

    def _start(self, command: list, **options) -> subprocess.Popen:
        process = self.enter_context(subprocess.Popen(command, stderr=subprocess.DEVNULL, **options))
        self.callback(process.kill)
        return process
