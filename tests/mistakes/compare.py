"""Compares `portolan check` with a real Envoy: its verdicts on everyday mistakes, and its sizes of regular expressions.

Needs PyYAML and openssl. Envoy only validates, or runs with listeners that bind no port.
"""

import argparse
import collections
import json
import pathlib
import random
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from typing import Any

import mutations
import patterns
import yaml  # type: ignore[import-untyped,unused-ignore]

EXTENSIONS = "type.googleapis.com/envoy.extensions."

# The aims. A false error has none: each one fails the run.
MIN_FOUND = 0.9
MIN_EXACT_SIZES = 0.95


def run(*command: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([str(part) for part in command], capture_output=True, text=True, errors="replace", timeout=300, check=False)


def gateway(folder: pathlib.Path) -> Any:
    text = (pathlib.Path(__file__).parent / "gateway.yaml").read_text().replace("EXT.", EXTENSIONS)
    for name, kind in {"RSA": ["rsa:2048"], "EC": ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"]}.items():
        key, certificate = folder / "key.pem", folder / "certificate.pem"
        run("openssl", "req", "-x509", "-nodes", "-subj", "/CN=a", "-newkey", *kind, "-keyout", key, "-out", certificate).check_returncode()
        text = text.replace(f"{name}_KEY", json.dumps(key.read_text())).replace(f"{name}_CERTIFICATE", json.dumps(certificate.read_text()))
    return yaml.safe_load(text)


def envoy_error(envoy: str, file: pathlib.Path) -> str | None:
    done = run(envoy, "--mode", "validate", "-l", "critical", "-c", file)
    return " ".join(done.stderr.split())[-160:] or "no message" if done.returncode else None


def our_errors(args: argparse.Namespace, directory: pathlib.Path) -> dict[str, str]:
    """The first error of each folder that has one. The proxies have Envoy's defaults, like the one that validates."""
    bootstrap = directory.parent / "proxies.yaml"
    bootstrap.write_text("node: {}")
    has_option = "--bootstrap" in run(args.portolan, "check", "--help").stdout
    done = run(args.portolan, "check", directory, "--format", "json", *(["--bootstrap", bootstrap] if has_option else []))
    errors = [it for it in json.loads(done.stdout)["findings"] if it["severity"] == "error"]
    return {pathlib.Path(it["file"]).parent.name: f"{it['kind']}: {it['message'][-160:]}" for it in reversed(errors)}


def verdicts(args: argparse.Namespace, folder: pathlib.Path) -> bool:
    valid = gateway(folder)
    mistakes = list(mutations.all_of(valid))
    random.Random(args.seed).shuffle(mistakes)
    chosen = mistakes[args.skip :][: args.mistakes]
    configurations = [mutations.replaced(valid, path, value) for _, path, value in chosen]
    files = [folder / "all" / str(at) / "envoy.json" for at in range(len(chosen) + 1)]
    for file, configuration in zip(files, [*configurations, valid], strict=True):
        file.parent.mkdir(parents=True)
        file.write_text(json.dumps(configuration))
    ours = our_errors(args, folder / "all")
    if error := envoy_error(args.envoy, files[-1]) or ours.get(str(len(chosen))):
        sys.exit(f"the valid configuration has an error: {error}")
    counts: collections.Counter[str] = collections.Counter()
    for at, (kind, path, value) in enumerate(chosen):
        theirs, found = envoy_error(args.envoy, files[at]), ours.get(str(at))
        if theirs:
            outcome = "found" if found else "missed"
        elif not found:
            outcome = "accepted"
        else:
            # Envoy starts with a missing cluster, and fails requests. It drops one of two equal names, and an unknown enum value.
            is_deliberate = found.startswith(("missing:", "duplicate:")) or (found.startswith("unreadable:") and "unknown value" in found)
            outcome = "stricter" if is_deliberate else "false error"
        counts[outcome] += 1
        if outcome in ("missed", "false error"):
            shown = "" if value is mutations.DELETED else repr(value)[:40]
            print(f"{outcome}: {kind} {'.'.join(map(str, path[-3:]))} {shown}: {theirs or found}", flush=True)
    rejected = counts["found"] + counts["missed"]
    print(
        f"{len(chosen)} of {len(mistakes)} mistakes: Envoy rejects {rejected}, and the checks find {counts['found']} of these;"
        f" of the {len(chosen) - rejected} others, {counts['false error']} get a false error, and {counts['stricter']} a deliberate one"
    )
    return counts["found"] >= MIN_FOUND * rejected > 0 and not counts["false error"]


def listener(at: int, pattern: str) -> Any:
    route = {"match": {"safe_regex": {"regex": pattern}}, "direct_response": {"status": 200}}
    manager = {
        "@type": EXTENSIONS + "filters.network.http_connection_manager.v3.HttpConnectionManager",
        "stat_prefix": "a",
        "route_config": {"virtual_hosts": [{"name": "a", "domains": ["*"], "routes": [route]}]},
    }
    return {
        "@type": "type.googleapis.com/envoy.config.listener.v3.Listener",
        "name": str(at),
        "bind_to_port": False,
        "address": {"socket_address": {"address": "127.0.0.1", "port_value": 1 + at}},
        "filter_chains": [{"filters": [{"name": "http", "typed_config": manager}]}],
    }


def envoy_sizes(envoy: str, bootstrap: pathlib.Path) -> dict[str, int]:
    """With a limit of 1, Envoy rejects each listener, and names its size."""
    address = bootstrap.with_name("admin-address")
    options = ["--concurrency", "1", "--disable-hot-restart", "-l", "off", "--admin-address-path", str(address)]
    with subprocess.Popen([envoy, "-c", str(bootstrap), *options]) as process:
        try:
            while process.poll() is None and not (address.exists() and address.read_text()):
                time.sleep(0.1)
            with urllib.request.urlopen(f"http://{address.read_text()}/config_dump?resource=dynamic_listeners", timeout=300) as response:
                states = [it["error_state"] for it in json.load(response)["configs"]]
        finally:
            process.kill()
    found = ((it["failed_configuration"]["name"], re.search(r"program size of (\d+)", it["details"])) for it in states)
    return {name: int(size[1]) for name, size in found if size}


def sizes(args: argparse.Namespace, folder: pathlib.Path) -> bool:
    dice = random.Random(args.seed)
    generated = [patterns.generate(dice) for _ in range(args.patterns)]
    listeners, bootstrap = folder / "listeners.json", folder / "bootstrap.json"
    listeners.write_text(json.dumps({"resources": [listener(at, pattern) for at, pattern in enumerate(generated)]}))
    sections = {
        "node": {"id": "a", "cluster": "a"},
        "admin": {"address": {"socket_address": {"address": "127.0.0.1", "port_value": 0}}},
        "dynamic_resources": {"lds_config": {"path_config_source": {"path": str(listeners)}}},
        "layered_runtime": {"layers": [{"name": "a", "static_layer": {"re2.max_program_size.error_level": 1}}]},
    }
    bootstrap.write_text(json.dumps(sections))
    theirs = envoy_sizes(args.envoy, bootstrap)
    output = run(args.portolan, "check", listeners, "--bootstrap", bootstrap).stdout
    ours = {name: int(size) for name, size in re.findall(r'Listener "(\d+)".* has (\d+) instructions', output)}
    pairs = [(ours.get(str(at), 0), theirs[str(at)], pattern) for at, pattern in enumerate(generated)]
    other = [pair for pair in pairs if pair[0] != pair[1]]
    for estimate, size, pattern in other:
        print(f"size {estimate} instead of {size}: {pattern}")
    too_large = sum(estimate > size for estimate, size, _ in other)
    print(f"{len(pairs)} patterns: {len(pairs) - len(other)} sizes are exact, {too_large} too large, {len(other) - too_large} too small")
    # Too large a size denies a valid expression near a limit.
    return len(other) <= (1 - MIN_EXACT_SIZES) * len(pairs) and not too_large


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--portolan", required=True)
    parser.add_argument("--envoy", required=True)
    parser.add_argument("--mistakes", type=int, default=10_000, help="how many to try; each one costs a run of Envoy")
    parser.add_argument("--skip", type=int, default=0, help="how many to leave out first")
    parser.add_argument("--patterns", type=int, default=2_000)
    parser.add_argument("--seed", type=int, default=0)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        parts = [part for part, count in ((verdicts, args.mistakes), (sizes, args.patterns)) if count]
        results = [part(args, pathlib.Path(folder)) for part in parts]
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
