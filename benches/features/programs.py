"""Runs the measured programs, and reads their CPU time and peak memory. Needs Linux and GNU time."""

import json
import os
import socket
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))
TIMEOUT = 300


class Cost(NamedTuple):
    seconds: float
    mebibytes: float


def write(path: Path, content: object) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(".new")
    new.write_text(json.dumps(content))
    new.rename(path)


def run(*command: str | Path, codes: tuple[int, ...] = (0,)) -> Cost:
    """The cost of a command, which must end with one of the codes."""
    # A child of this process would start with its peak memory, so the small `time` starts the command.
    with tempfile.NamedTemporaryFile("r") as peak, tempfile.TemporaryFile("w+") as output:
        timed = ["time", "--quiet", "--format=%M", f"--output={peak.name}", *map(str, command)]
        with subprocess.Popen(timed, stdout=output, stderr=output) as child:
            _, status, usage = os.wait4(child.pid, 0)
        if os.waitstatus_to_exitcode(status) not in codes:
            output.seek(0)
            raise RuntimeError(f"{command} has failed: {output.read()[-1000:]}")
        return Cost(usage.ru_utime + usage.ru_stime, int(peak.read()) / 1024)


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        try:
            if condition():
                return
        except urllib.error.URLError:
            # The server is starting, or has not published the group yet.
            pass
        time.sleep(0.3)
    raise TimeoutError("the server has not published the files")


class Server:
    """`portolan serve` with a store, so that the folder `edge` has a history without a node."""

    def __init__(self, portolan: str, directory: Path) -> None:
        xds, admin = free_port(), free_port()
        self.url = f"http://127.0.0.1:{admin}"
        self._rest = f"http://127.0.0.1:{xds}/v3/discovery:"
        flags = ["--listen", f"127.0.0.1:{xds}", "--admin", str(admin), "--rest", "--store", str(directory / ".store")]
        command = [portolan, "serve", str(directory), *flags]
        self._child = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def close(self) -> None:
        self._child.kill()
        self._child.wait()

    def get(self, path: str) -> Any:
        with OPENER.open(f"{self.url}/api/v1/{path}", timeout=TIMEOUT) as response:
            return json.load(response)

    def poll(self, kind: str, *names: str) -> None:
        request = {"node": {"id": "bench", "cluster": "edge"}, "resource_names": names}
        with OPENER.open(self._rest + kind, json.dumps(request).encode(), timeout=TIMEOUT) as response:
            response.read()

    def await_configurations(self, count: int) -> None:
        until(lambda: len(self.get("groups/edge/history")["entries"]) >= count)

    def total(self) -> Cost:
        """The CPU time since the start, and the peak memory since the start or the last measurement."""
        peak = Path(f"/proc/{self._child.pid}/status").read_text().partition("VmHWM:")[2].split()[0]
        # This is the ID that clock_getcpuclockid(3) returns. The times in /proc only have a resolution of 10 ms.
        return Cost(time.clock_gettime(~self._child.pid << 3 | 2), int(peak) / 1024)

    def cost_of(self, action: Callable[[], object]) -> Cost:
        # This resets the peak to the current size.
        Path(f"/proc/{self._child.pid}/clear_refs").write_text("5")
        before = self.total()
        action()
        after = self.total()
        return Cost(after.seconds - before.seconds, after.mebibytes)
