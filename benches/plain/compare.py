"""Compares a plain Portolan translator with a straightforward go-control-plane program.

`cargo xtask plain` builds the three programs and passes their paths. benches/README.md describes the method.
"""

import argparse
import subprocess
import sys
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass

from fleet import BURST_EDITS_PER_SECOND, EDITS, Cost, Fleet
from process import BenchmarkError
from table import Results

DEFAULT_ROWS = "go,go+reuse,go+varying,portolan,portolan+varying"
ROWS_HELP = """
go[+reuse][+varying] or portolan[+endpoints][+hosts][+varying|+direct], optionally followed by @PATH for another build
of the server; ratios refer to the first row
"""


@dataclass(frozen=True)
class Row:
    name: str
    is_go: bool
    variants: list[str]
    program: str  # empty for the default build


@dataclass(frozen=True)
class Options:
    server: str
    go_server: str
    go_proxies: str
    rows: list[Row]
    services: list[int]
    proxies: int
    sotw: bool
    starts: int
    edits: int
    burst_seconds: int
    timeout: int


def main() -> None:
    options = parse_options()
    protocol = "SotW" if options.sotw else "delta"
    with tempfile.TemporaryDirectory() as directory:
        write_certificate(directory)
        for services in options.services:
            results = Results([row.name for row in options.rows])
            for start in range(options.starts):
                print(f"{services:,} services: start {start + 1} of {options.starts}", file=sys.stderr)
                # Rotating the order keeps one row from always running first.
                first = start % len(options.rows)
                rows = options.rows[first:] + options.rows[:first]
                measure_start(options, rows, [str(services), directory], results)
            print(f"\nServices: {services:,}; {protocol} proxies: {options.proxies}; starts: {options.starts}")
            print(f"\n{results}\n", flush=True)


def measure_start(options: Options, rows: list[Row], server_arguments: list[str], results: Results) -> None:
    """Starts a server for each row, and runs all phases."""
    with ExitStack() as stack:
        fleets = []
        for row in rows:
            default_program = options.go_server if row.is_go else options.server
            command = [row.program or default_program, *server_arguments, *row.variants]
            fleet = Fleet(row.name, command, options.proxies, options.timeout)
            stack.callback(fleet.close)
            fleets.append(fleet)
            cost = fleet.measure_first([options.go_proxies, f"--sotw={options.sotw}"])
            results.add_costs(fleet.name, "first", [cost])
            results.memory.add(fleet.name, "first", fleet.server.mebibytes("VmRSS"))

        measure_edits(fleets, list(EDITS) * options.edits, results)
        if options.burst_seconds > 0:
            for fleet in fleets:
                cost = fleet.measure_burst(options.burst_seconds)
                results.add_costs(fleet.name, f"{BURST_EDITS_PER_SECOND}/s", [cost])


def measure_edits(fleets: list[Fleet], kinds: list[str], results: Results) -> None:
    costs: dict[tuple[str, str], list[Cost]] = defaultdict(list)
    for kind in kinds:
        # The servers take turns for each edit, so that drift in the machine's speed affects them equally.
        for fleet in fleets:
            costs[fleet.name, kind].append(fleet.measure_edit(kind))
    for (row, kind), repetitions in costs.items():
        results.add_costs(row, kind, repetitions)
    for fleet in fleets:
        results.memory.add(fleet.name, f"after {len(kinds)} edits", fleet.server.mebibytes("VmRSS"))
        results.memory.add(fleet.name, "peak", fleet.server.mebibytes("VmHWM"))


def write_certificate(directory: str) -> None:
    command = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "365"]
    command += ["-subj", "/CN=example.com", "-addext", "subjectAltName=DNS:*.example.com"]
    command += ["-keyout", "key.pem", "-out", "chain.pem"]
    result = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise BenchmarkError(f"openssl failed: {result.stderr}")


def parse_options() -> Options:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    add = parser.add_argument
    for flag, source in [
        ("--server", "benches/plain"),
        ("--go-server", "benches/peers/go/plain/server"),
        ("--go-proxies", "benches/peers/go/plain/proxies"),
    ]:
        add(flag, required=True, default=argparse.SUPPRESS, metavar="PATH", help=f"a build of {source}")
    add("--only", dest="rows", type=row_list, default=DEFAULT_ROWS, help=ROWS_HELP)
    add("--services", type=count_list, default="200,2000", help="the model sizes")
    add("--proxies", type=count, default=3, help="the number of proxies per server")
    add("--sotw", action="store_true", help="use SotW instead of delta")
    add("--starts", type=count, default=3, help="how often each server is started")
    add("--edits", type=count, default=12, help="the edits of each kind per start")
    add("--burst-seconds", type=int, default=5, help="how long to send 20 edits a second; 0 skips this phase")
    add("--timeout", type=count, default=120, help="the seconds to wait for a publication, or for its arrival")
    return Options(**vars(parser.parse_args()))


def row_list(text: str) -> list[Row]:
    rows: list[Row] = []
    for name in text.split(","):
        description, _, program = name.partition("@")
        library, *variants = description.split("+")
        if library not in ("go", "portolan"):
            raise argparse.ArgumentTypeError(f"{name!r} must start with go or portolan")
        if any(row.name == name for row in rows):
            raise argparse.ArgumentTypeError(f"{name!r} is listed twice")
        rows.append(Row(name, library == "go", variants, program))
    return rows


def count_list(text: str) -> list[int]:
    return [count(part) for part in text.split(",")]


def count(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


if __name__ == "__main__":
    try:
        main()
    except (BenchmarkError, OSError) as error:
        sys.exit(f"error: {error}")
