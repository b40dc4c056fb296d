"""Measures the CPU time and peak memory of `portolan check`, of the start of `portolan serve`, and of one edit.

    cargo build --release -p portolan-cli
    python3 benches/files.py target/release/portolan

Each directory has 1,000 YAML files with EDS clusters and their endpoints. One client polls a resource over REST, so that an edit
is also translated and published. Needs Linux.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

FILES = 1_000
SERVICE = """\
- "@type": type.googleapis.com/envoy.config.cluster.v3.Cluster
  name: {name}
  type: EDS
  connect_timeout: 1s
  eds_cluster_config: {{eds_config: {{ads: {{}}}}}}
"""
ENDPOINTS = """\
- "@type": type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment
  cluster_name: {name}
  endpoints:
  - lb_endpoints:
    - endpoint:
        address:
          socket_address: {{address: 127.0.0.1, port_value: {port}}}
"""


def write(directory: Path, file: int, resources: int, port: int) -> None:
    """Replaces one file. A cluster and its endpoints follow each other, in the same file or in the next one."""
    numbers = range(file * resources // FILES, (file + 1) * resources // FILES)
    text = "".join((SERVICE if n % 2 else ENDPOINTS).format(name=f"s{n // 2}", port=port) for n in numbers)
    (directory / ".new").write_text(text)
    (directory / ".new").rename(directory / f"{file}.yaml")


def usage(pid: int) -> tuple[float, float]:
    """The CPU seconds and the peak MiB of a running process."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    peak = Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(peak) / 1024


def await_port(address: str, port: int) -> None:
    """Waits until the first endpoint has this port."""
    body = json.dumps({"node": {"id": "bench"}, "resource_names": ["s0"]}).encode()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    deadline = time.monotonic() + 120
    while time.monotonic() < deadline:
        try:
            with opener.open(f"http://{address}/v3/discovery:endpoints", body, timeout=120) as response:
                if f'"port_value":{port}' in response.read().decode():
                    return
        except urllib.error.HTTPError as error:
            # The first publication of the group can take longer than a request waits.
            if error.code != 503:
                raise
        time.sleep(0.2)
    raise TimeoutError(f"port {port} is not served")


def measure(portolan: str, directory: Path, resources: int) -> list[tuple[float, float]]:
    """The CPU seconds and peak MiB of the check, the start and the mean of five edits."""
    for file in range(FILES):
        write(directory, file, resources, 8000)
    with subprocess.Popen([portolan, "check", str(directory)], stdout=subprocess.DEVNULL) as check:
        _, status, used = os.wait4(check.pid, 0)
    if status:
        raise RuntimeError("the check fails")

    command = [portolan, "serve", str(directory), "--listen", "127.0.0.1:0", "--rest"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as serve:
        try:
            address = next(line for line in serve.stdout or [] if "serving xDS on" in line).split()[-1]
            await_port(address, 8000)
            start = usage(serve.pid)
            for port in range(8001, 8006):
                write(directory, 0, resources, port)
                await_port(address, port)
            end = usage(serve.pid)
        finally:
            serve.kill()
    return [(used.ru_utime + used.ru_stime, used.ru_maxrss / 1024), start, ((end[0] - start[0]) / 5, end[1])]


def main() -> None:
    print("| resources | check | start | one edit |\n|--:|--:|--:|--:|")
    for resources in (1_000, 10_000, 100_000):
        with tempfile.TemporaryDirectory() as directory:
            cells = [f"{cpu:.2f} s, {mib:.0f} MiB" for cpu, mib in measure(sys.argv[1], Path(directory), resources)]
        print(f"| {resources:,} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
