"""One running server with its simulated proxies, and the measurements that can be taken from it."""

import json
import statistics
import time
from collections import defaultdict
from dataclasses import dataclass

from process import BenchmarkError, Process

ENDPOINTS = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
LISTENERS = "type.googleapis.com/envoy.config.listener.v3.Listener"
ROUTES = "type.googleapis.com/envoy.config.route.v3.RouteConfiguration"

# The kinds of edits, and the types in which each must arrive. Proxies only request endpoints of clusters they have.
EDITS: dict[str, set[str]] = {
    "no-op": set(),
    "endpoint": {ENDPOINTS},
    "route": {ROUTES},
    "service": {ENDPOINTS, ROUTES},
    "tls-service": {ENDPOINTS, LISTENERS, ROUTES},
}
BURST_EDITS_PER_SECOND = 20
# The processes are idle once they have used less than 1 % of a core for this long.
IDLE_SECONDS = 0.15


@dataclass(frozen=True)
class Response:
    """A response, as reported by a simulated proxy."""

    time: float  # seconds since the Unix epoch
    proxy: str
    type_url: str
    size: int  # bytes in its resources
    edit: int  # the highest edit number in its endpoints or routes
    missing: int  # subscribed names, of any type, that the proxy still waits for


@dataclass(frozen=True)
class Cost:
    """The cost of one publication."""

    cpu_ms: float
    delay_ms: float | None  # `None` if no resource changed
    kilobytes_per_proxy: float


class Fleet:
    def __init__(self, name: str, server_command: list[str], proxy_count: int, timeout: float) -> None:
        self.name = name
        self.server = Process(f"server of {name}", server_command)
        self._proxies: Process | None = None
        self._proxy_count = proxy_count
        self._timeout = timeout
        # The time at which each edit was sent, indexed by its number.
        self._sent: list[float] = []
        # The responses during the current measurement.
        self._responses: list[Response] = []

    def close(self) -> None:
        # The proxies would log an error if the server exited first.
        if self._proxies is not None:
            self._proxies.close()
        self.server.close()

    def measure_first(self, proxies_command: list[str]) -> Cost:
        """Publishes the first model, and then connects the proxies. It must precede the other measurements."""
        address = self.server.read_line("its address", self._deadline())
        cpu_before = self.server.cpu_seconds()
        number = self._send("first")
        self._await_publication(number)
        command = [*proxies_command, f"--server={address}", f"--count={self._proxy_count}"]
        self._proxies = Process(f"proxies of {self.name}", command)
        return self._finish([number], {ENDPOINTS, LISTENERS, ROUTES}, cpu_before)

    def measure_edit(self, kind: str) -> Cost:
        cpu_before = self.server.cpu_seconds()
        number = self._send(kind)
        self._await_publication(number)
        return self._finish([number], EDITS[kind], cpu_before)

    def measure_burst(self, seconds: int) -> Cost:
        """Sends endpoint edits on a fixed schedule, so the delays include any backlog in front of the server."""
        cpu_before = self.server.cpu_seconds()
        start = time.monotonic()
        numbers = []
        for step in range(seconds * BURST_EDITS_PER_SECOND):
            time.sleep(max(0, start + step / BURST_EDITS_PER_SECOND - time.monotonic()))
            numbers.append(self._send("endpoint"))
        for number in numbers:
            self._await_publication(number)
        return self._finish(numbers, EDITS["endpoint"], cpu_before)

    def _send(self, kind: str) -> int:
        number = len(self._sent)
        self._sent.append(time.time())
        self.server.write_line(f"{kind} {number}")
        return number

    def _await_publication(self, number: int) -> None:
        answer = self.server.read_line(f"the publication of edit {number}", self._deadline())
        if answer != str(number):
            raise BenchmarkError(f"server of {self.name}: answered edit {number} with {answer!r}")

    def _finish(self, numbers: list[int], types: set[str], cpu_before: float) -> Cost:
        """Waits for these edits to arrive and for all work to end, and returns the cost per edit."""
        delay_ms = None
        if types:
            delays = [self._await_arrival(number, types) - self._sent[number] for number in numbers]
            delay_ms = 1000 * statistics.median(delays)
        self._await_idle()
        cpu_ms = 1000 * (self.server.cpu_seconds() - cpu_before)
        kilobytes = sum(response.size for response in self._responses) / 1000
        self._responses.clear()
        return Cost(cpu_ms / len(numbers), delay_ms, kilobytes / len(numbers) / self._proxy_count)

    def _await_arrival(self, number: int, types: set[str]) -> float:
        """Returns the time at which the last proxy had this edit or a later one, and all its subscribed resources."""
        deadline = self._deadline()
        updated_types: dict[str, set[str]] = defaultdict(set)
        arrivals: dict[str, float] = {}
        index = 0
        while len(arrivals) < self._proxy_count:
            if index == len(self._responses):
                self._read_response(f"the arrival of edit {number}", deadline)
            response = self._responses[index]
            index += 1
            # Listeners contain no edit number.
            if response.edit >= number or response.type_url == LISTENERS:
                updated_types[response.proxy].add(response.type_url)
            if response.missing == 0 and updated_types[response.proxy] >= types:
                arrivals.setdefault(response.proxy, response.time)
        return max(arrivals.values())

    def _await_idle(self) -> None:
        """Waits for the work that follows a publication, such as ACKs, further responses and garbage collection."""
        assert self._proxies is not None
        deadline = self._deadline()
        while not are_idle([self.server, self._proxies]):
            if time.monotonic() > deadline:
                raise BenchmarkError(f"{self.name}: the server and its proxies did not become idle")
        while self._proxies.has_output():
            self._read_response("the end of the measurement", deadline)

    def _read_response(self, awaited: str, deadline: float) -> None:
        assert self._proxies is not None
        self._responses.append(Response(**json.loads(self._proxies.read_line(awaited, deadline))))

    def _deadline(self) -> float:
        return time.monotonic() + self._timeout


def are_idle(processes: list[Process]) -> bool:
    before = sum(process.cpu_seconds() for process in processes)
    time.sleep(IDLE_SECONDS)
    used = sum(process.cpu_seconds() for process in processes) - before
    # On a loaded machine, a busy process may not have been scheduled at all.
    return used < IDLE_SECONDS / 100 and not any(process.is_runnable() for process in processes)
