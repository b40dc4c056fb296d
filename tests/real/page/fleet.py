"""Starts the program `fleet-server`, a control plane with clients that the tests direct."""

import json
import os
import subprocess


class Fleet:
    """A control plane with its page at `address`."""

    def __init__(self, port: int = 0, options: tuple[str, ...] = ()) -> None:
        program = [os.environ["FLEET"], "--port", str(port), *options]
        self.process = subprocess.Popen(
            program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        self.address, self.xds, self.metrics = self.process.stdout.readline().split()

    @property
    def port(self) -> int:
        return int(self.address.rstrip("/").rsplit(":", 1)[1])

    def publish(self, group: str, *clusters: str) -> None:
        """Replaces the clusters of a group."""
        self.send("publish", group, *clusters)

    def connect(self, *nodes: str) -> None:
        """Connects nodes. The group of a node is its id up to the last `-`."""
        self.send("connect", *nodes)

    def add_replica(self, name: str, other: "Fleet") -> None:
        """Adds the nodes of another control plane to the page."""
        self.send("replica", name, other.address)

    def send(self, *command: str) -> None:
        """Runs a command. The documentation of the program lists them."""
        print(json.dumps(command), file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        assert answer == "done\n", f"{command[0]} failed"

    def kill(self) -> None:
        self.process.kill()
        self.process.communicate()
