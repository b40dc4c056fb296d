"""Runs `portolan serve`, etcd and a TCP forwarder for the browser tests."""

import contextlib
import itertools
import json
import os
import random
import signal
import socket
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.request
from pathlib import Path

from fleet import Fleet
from playwright.sync_api import expect, sync_playwright

COMMAND_TOKEN = "the-token-of-the-operators"
TYPES = "type.googleapis.com/envoy"
# Only a test that fails waits so long.
PATIENCE = 25
# A restarted server needs its port again, so the ports are below the range that the system assigns.
PORTS = itertools.count(random.randrange(20_000, 30_000))

expect.set_options(timeout=PATIENCE * 1000)


def free_port():
    for port in PORTS:
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port


def wait_until(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.1)


def get(url):
    """The JSON at a URL, or `None` while the server does not answer."""
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {COMMAND_TOKEN}"})
    try:
        with urllib.request.urlopen(request, timeout=PATIENCE) as response:
            return json.load(response)
    except OSError:
        return None


def portolan(address: str, *arguments: str) -> str:
    """The output of a command of the CLI that must succeed."""
    command = [os.environ["PORTOLAN_BIN"], *arguments, f"--url={address}"]
    return subprocess.check_output(command, text=True, env={"PORTOLAN_TOKEN": COMMAND_TOKEN})


class Server:
    """A `portolan serve` that keeps its addresses and its store when it restarts."""

    def __init__(self, directory):
        self.port = free_port()
        self.address = f"http://127.0.0.1:{self.port}/"
        self.xds = f"127.0.0.1:{free_port()}"
        self.process = None
        self.arguments = [
            os.environ["PORTOLAN_BIN"],
            "serve",
            directory / "resources",
            f"--listen={self.xds}",
            f"--admin={self.port}",
        ]
        self.steering_flags = [
            f"--command-token-file={directory / 'command-token'}",
            f"--store={directory / f'{self.port}.db'}",
        ]

    def start(self, *flags):
        self.start_without_steering(*self.steering_flags, *flags)
        # Steering follows each folder, also without nodes.
        wait_until(lambda: self.get("groups/edge/history"))

    def start_without_steering(self, *flags):
        quiet = subprocess.DEVNULL
        self.process = subprocess.Popen([*self.arguments, *flags], stdout=quiet, stderr=quiet)
        wait_until(lambda: self.get("fleet"))

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)

    def get(self, path):
        return get(f"{self.address}api/v1/{path}")

    def entries(self):
        return self.get("groups/edge/history")["entries"]

    def roll_back(self, reason="errors"):
        body = json.dumps({"group": "edge", "author": "ada", "reason": reason}).encode()
        headers = {"Authorization": f"Bearer {COMMAND_TOKEN}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{self.address}api/v1/commands/rollback", body, headers)
        urllib.request.urlopen(request, timeout=PATIENCE).close()


class Etcd:
    def __init__(self, directory):
        self.url = f"http://127.0.0.1:{free_port()}"
        peer = f"http://127.0.0.1:{free_port()}"
        flags = [
            f"--data-dir={directory / 'etcd'}",
            f"--listen-client-urls={self.url}",
            f"--advertise-client-urls={self.url}",
            f"--listen-peer-urls={peer}",
            f"--initial-advertise-peer-urls={peer}",
            f"--initial-cluster=default={peer}",
        ]
        self.process = subprocess.Popen(["etcd", *flags], stderr=subprocess.DEVNULL)

    def is_healthy(self):
        return get(f"{self.url}/health")

    def kill(self):
        self.process.kill()
        self.process.wait()


class Forwarder:
    """Forwards TCP connections to a port, like an SSH tunnel."""

    def __init__(self, target):
        self.target = target
        self.is_cut = False
        self.sockets = []
        self.swallowed: set[socket.socket] = set()
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"http://127.0.0.1:{self.listener.getsockname()[1]}/"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self.listener.accept()
                if self.is_cut:
                    client.close()
                    continue
                server = socket.create_connection(("127.0.0.1", self.target))
                self.sockets += [client, server]
                for ends in [(client, server), (server, client)]:
                    threading.Thread(target=self.copy, args=ends, daemon=True).start()

    def copy(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if source not in self.swallowed:
                    sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    def swallow(self) -> None:
        """Drops the data of the open connections, like a NAT that has forgotten them. New connections work."""
        self.swallowed.update(self.sockets)

    def cut(self):
        self.is_cut = True
        while self.sockets:
            with self.sockets.pop() as end, contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.cut()
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()


class ServeTest(unittest.TestCase):
    """Each test has a browser window, and a directory whose group `edge` has the cluster `web`."""

    @classmethod
    def setUpClass(cls):
        playwright = sync_playwright().start()
        cls.addClassCleanup(playwright.stop)
        cls.browser = playwright.chromium.launch(
            executable_path=os.environ["CHROMIUM_BIN"], args=["--disable-background-networking"]
        )
        cls.addClassCleanup(cls.browser.close)

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        (self.directory / "command-token").write_text(COMMAND_TOKEN)
        self.write_clusters("web")
        self.page = self.new_page()
        self.connection = self.page.locator("#connection")
        self.cards = self.page.locator(".cards")

    def new_page(self, **options):
        context = self.browser.new_context(viewport={"width": 1400, "height": 800}, **options)
        self.addCleanup(context.close)
        page = context.new_page()
        errors = []
        page.on("pageerror", lambda error: errors.append(str(error)))
        self.addCleanup(lambda: self.assertEqual(errors, []))
        return page

    def new_server(self):
        server = Server(self.directory)
        self.addCleanup(server.kill)
        return server

    def start(self, *flags):
        self.server = self.new_server()
        self.server.start(*flags)

    def join(self, *nodes, server=None):
        """Connects nodes from a new process, and returns it. The group of a node is its id up to the last `-`."""
        clients = Fleet()
        self.addCleanup(clients.kill)
        clients.send("join", (server or self.server).xds, *nodes)
        return clients

    def write(self, name, text):
        path = self.directory / "resources" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        (self.directory / "new").write_text(text)
        (self.directory / "new").rename(path)

    def write_clusters(self, *names, group="edge", port=9):
        resources = []
        for name in names:
            source = {"eds_config": {"ads": {}, "resource_api_version": "V3"}}
            cluster = {"name": name, "type": "EDS", "eds_cluster_config": source}
            address = {"socket_address": {"address": "127.0.0.1", "port_value": port}}
            endpoints = [{"lb_endpoints": [{"endpoint": {"address": address}}]}]
            assignment = {"cluster_name": name, "endpoints": endpoints}
            resources.append({"@type": f"{TYPES}.config.cluster.v3.Cluster", **cluster})
            resources.append({"@type": f"{TYPES}.config.endpoint.v3.ClusterLoadAssignment", **assignment})
        self.write(f"{group}/clusters.json", json.dumps(resources))

    def publish(self, *names):
        """Replaces the clusters of `edge`, and waits until the server has read them."""
        before = self.server.entries()[0]["id"]
        self.write_clusters(*names)
        wait_until(lambda: self.server.entries()[0]["id"] != before)

    def wait_for_acks(self, nodes):
        wait_until(lambda: self.server.entries()[0]["nodes"]["acked"] == nodes)

    def open(self, fragment="", address=None):
        self.page.goto((address or self.server.address) + fragment)
        expect(self.connection).to_contain_text("Live")

    def open_group(self):
        self.open("#view=group&name=edge")

    def go_to(self, view):
        self.page.locator("body > header").get_by_role("link", name=view).click()
