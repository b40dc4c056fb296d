"""Prints the CPU time and the peak memory of each feature for three sizes, and their growth between the last two.

    cargo build --release -p portolan-cli -p portolan-load --bin portolan --bin edit-cost
    python3 benches/features/growth.py target/release --envoy PATH
"""

import argparse
import contextlib
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from programs import Cost, Server, run, write
from shapes import SHAPES, Shape, bootstrap, cluster, clusters, hosts

Costs = Iterator[tuple[str, Cost]]
# Measures some features for a size, in an empty directory.
Case = Callable[[argparse.Namespace, int, Path], Costs]

URL = "http://site-0.example:10000/login"


def of_shape(shape: Shape, args: argparse.Namespace, size: int, root: Path) -> Costs:
    portolan, old, new = args.programs / "portolan", root / "old", root / "new"
    write(old / "edge/all.json", shape(size, "5s"))
    write(new / "edge/all.json", shape(size, "9s"))
    if shape is SHAPES["aggregate ring"]:
        yield "`check`", run(portolan, "check", old, codes=(1,))
        return
    yield "`check`", run(portolan, "check", old)
    if args.envoy:
        write(root / "bootstrap.json", bootstrap(shape(size, "5s")))
        yield "`envoy --mode validate`", run(args.envoy, "--mode", "validate", "-c", root / "bootstrap.json")
    yield "`plan`", run(portolan, "plan", old, new, codes=(0, 1, 3))
    yield "`explain`", run(portolan, "explain", old, URL, "--group", "edge")
    yield "`export`", run(portolan, "export", old, "--group", "edge", "--to", root / "out")

    with contextlib.closing(Server(str(portolan), old)) as server:
        server.await_configurations(1)
        yield "`serve`: start", server.total()

        def edit() -> None:
            write(old / "edge/all.json", shape(size, "9s"))
            server.await_configurations(2)

        yield "`serve`: edit", server.cost_of(edit)
        yield "HTTP: diff", server.cost_of(lambda: server.get("groups/edge/history/diff"))
        yield "HTTP: explain", server.cost_of(lambda: server.get(f"groups/edge/explain?url={URL}"))
        yield "HTTP: group", server.cost_of(lambda: server.get("groups/edge"))

        def poll() -> None:
            server.poll("listeners")
            server.poll("clusters")
            server.poll("routes", "routes")

        yield "REST: all types", server.cost_of(poll)
        yield "`diff`", run(portolan, "diff", "edge", "--url", server.url)
        yield "`status`", run(portolan, "status", "edge", "--url", server.url, codes=(0, 1, 3))


def of_files(args: argparse.Namespace, size: int, root: Path) -> Costs:
    portolan = args.programs / "portolan"
    for at, resource in enumerate(clusters(size, "1s")):
        write(root / f"edge/{at}.json", resource)
    yield "`check`", run(portolan, "check", root)
    with contextlib.closing(Server(str(portolan), root)) as server:
        server.await_configurations(1)
        yield "`serve`: start", server.total()
        time.sleep(2)
        yield "`serve`: 5 idle seconds", server.cost_of(lambda: time.sleep(5))


def of_folders(args: argparse.Namespace, size: int, root: Path) -> Costs:
    for side, timeout in (("old", "5s"), ("new", "9s")):
        write(root / side / "shared.json", hosts(2_000, timeout))
        for at in range(max(1, size // 100)):
            write(root / side / f"region-{at}/own.json", cluster("collector", f"{at + 1}s"))
    yield "`check`", run(args.programs / "portolan", "check", root / "old")
    yield "`plan`", run(args.programs / "portolan", "plan", root / "old", root / "new", codes=(1,))


def of_library(translator: str, args: argparse.Namespace, size: int, _root: Path) -> Costs:
    command = [args.programs / "edit-cost", translator, str(size)]
    for line in subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines():
        feature, seconds, mebibytes = line.split("\t")
        yield f"library: {feature}", Cost(float(seconds), float(mebibytes))


CASES: dict[str, Case] = {
    **{name: partial(of_shape, shape) for name, shape in SHAPES.items()},
    "files": of_files,
    "hundredth as many folders": of_folders,
    **{f"translator {name}": partial(of_library, name) for name in ("hosts", "tracked-hosts", "header-routes")},
}


def ratio(larger: float, smaller: float) -> str:
    """A step can be shorter than a tick of the clock."""
    return f"{larger / smaller:.1f}×" if smaller else "?"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, help="the directory with portolan and edit-cost")
    parser.add_argument("--envoy", help="also measure the validation by this Envoy")
    parser.add_argument("--size", type=int, default=1_000, help="the large size")
    parser.add_argument("--only", action="append", choices=CASES, metavar="SHAPE", help="measure only these shapes")
    args = parser.parse_args()
    sizes = (10, args.size, 10 * args.size)
    print(f"| shape | feature | {' | '.join(f'{size:,}' for size in sizes)} | growth |\n|---|---|--:|--:|--:|--:|")
    for name in args.only or CASES:
        rows: dict[str, list[Cost]] = {}
        for size in sizes:
            with tempfile.TemporaryDirectory() as root:
                for feature, cost in CASES[name](args, size, Path(root)):
                    rows.setdefault(feature, []).append(cost)
        for feature, costs in rows.items():
            cells = " | ".join(f"{cost.seconds * 1000:,.1f} ms, {cost.mebibytes:.0f} MiB" for cost in costs)
            _, large, largest = costs
            growth = f"{ratio(largest.seconds, large.seconds)}, {ratio(largest.mebibytes, large.mebibytes)}"
            print(f"| {name} | {feature} | {cells} | {growth} |", flush=True)


if __name__ == "__main__":
    main()
