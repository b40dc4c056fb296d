"""Compares `portolan check` with a real Envoy: its verdicts on everyday mistakes, on an example of each rule and on unusual
variations, and its sizes of regular expressions.

Needs PyYAML, protobuf and openssl. Envoy only validates, or runs with listeners that bind no port.
"""

import argparse
import collections
import functools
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

import bootstraps
import mutations
import patterns
import variations
import yaml  # type: ignore[import-untyped,unused-ignore]

EXTENSIONS = bootstraps.EXTENSIONS
HERE = pathlib.Path(__file__).parent
DESCRIPTORS = HERE / "../../../crates/portolan-types/src/generated/descriptors.bin"

KEY_TYPES = {
    "RSA": ["rsa:2048"],
    "WEAK": ["rsa:1024"],
    "EC": ["ec", "-pkeyopt", "ec_paramgen_curve:P-256"],
    "P224": ["ec", "-pkeyopt", "ec_paramgen_curve:P-224"],
}

# Certificates without a common name, each with the options for its alternative name.
NAMELESS = {
    "NAMELESS": [],
    "EMAIL": ["-addext", "subjectAltName=email:a@a.example"],
    "URI": ["-addext", "subjectAltName=URI:spiffe://a.example/a"],
}

# The keys of `rules.yaml` have a field directly before its problem.
NAMES_AROUND_FIELD = re.compile(r' \((filter chain|filter|virtual host|route) ".*?"\)(?=: )')

# The aims. A false error has none: each one fails the run.
MIN_FOUND = 0.9
MIN_EXACT_SIZES = 0.95


def run(*command: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([str(part) for part in command], capture_output=True, text=True, errors="replace", timeout=300, check=False)


@functools.cache
def pems(folder: pathlib.Path) -> dict[str, str]:
    """The texts for the placeholders in the YAML files."""
    texts: dict[str, str] = {}
    options = {name: [*kind, "-subj", "/CN=a"] for name, kind in KEY_TYPES.items()}
    options |= {name: [*KEY_TYPES["EC"], "-subj", "/O=a", *names] for name, names in NAMELESS.items()}
    for name, kind in options.items():
        key, certificate = folder / f"{name}.key", folder / f"{name}.crt"
        run("openssl", "req", "-x509", "-nodes", "-newkey", *kind, "-keyout", key, "-out", certificate).check_returncode()
        texts |= {f"{name}_KEY": key.read_text(), f"{name}_CERTIFICATE": certificate.read_text()}
    texts["ENCRYPTED_KEY"] = run("openssl", "pkcs8", "-topk8", "-in", folder / "EC.key", "-passout", "pass:test").stdout
    texts["JOINED_CERTIFICATES"] = texts["RSA_CERTIFICATE"].rstrip() + texts["EC_CERTIFICATE"]
    texts["KEY_AND_CERT"] = texts["EC_KEY"] + texts["EC_CERTIFICATE"]
    return texts


def load(name: str, folder: pathlib.Path) -> Any:
    text = (HERE / name).read_text().replace("EXT.", EXTENSIONS)
    for placeholder, pem in pems(folder).items():
        text = text.replace(placeholder, json.dumps(pem))
    return yaml.safe_load(text)


def write_all(directory: pathlib.Path, configurations: list[Any]) -> list[pathlib.Path]:
    """Gives each configuration a folder that is named after its position."""
    files = [directory / str(at) / "envoy.json" for at in range(len(configurations))]
    for file, configuration in zip(files, configurations, strict=True):
        file.parent.mkdir(parents=True)
        file.write_text(json.dumps(configuration))
    return files


def envoy_error(envoy: str, file: pathlib.Path) -> str | None:
    done = run(envoy, "--mode", "validate", "-l", "critical", "-c", file)
    return " ".join(done.stderr.split())[-160:] or "no message" if done.returncode else None


def our_errors(args: argparse.Namespace, directory: pathlib.Path) -> dict[int, list[str]]:
    """The errors of each folder. The proxies have Envoy's defaults, like the one that validates."""
    bootstrap = directory.parent / "proxies.yaml"
    bootstrap.write_text("node: {}")
    done = run(args.portolan, "check", directory, "--format", "json", "--bootstrap", bootstrap)
    errors = collections.defaultdict(list)
    for finding in json.loads(done.stdout)["findings"]:
        if finding["severity"] == "error":
            message = NAMES_AROUND_FIELD.sub("", finding["message"])
            errors[int(pathlib.Path(finding["file"]).parent.name)].append(f"{finding['kind']}: {message[-160:]}")
    return errors


def is_deliberate(error: str) -> bool:
    """Envoy starts with a missing cluster, and fails requests. It drops one of two equal names, and an unknown enum value.

    It also starts with a JWT rule that matches nothing, or with client certificates that it cannot verify, and admits everyone.
    """
    if error.startswith("no-effect:"):
        return "its paths are open" in error or "without a trusted CA" in error
    return error.startswith(("missing:", "duplicate:")) or (error.startswith("unreadable:") and "unknown value" in error)


def rules(args: argparse.Namespace, folder: pathlib.Path) -> bool:
    """Envoy rejects an example of each rule, and accepts the unusual configurations next to the rules."""
    invalid, valid = load("rules.yaml", folder), load("unusual.yaml", folder)
    entries = [*invalid.items(), *valid.items()]
    files = write_all(folder / "rules", [bootstraps.bootstrap(example) for _, example in entries])
    ours = our_errors(args, folder / "rules")
    faults = []
    for at, (title, _) in enumerate(entries):
        rejection = envoy_error(args.envoy, files[at])
        if title in valid:
            if rejection:
                faults.append(f"Envoy rejects the valid example '{title}': {rejection}")
            elif ours[at]:
                faults.append(f"false error for '{title}': {ours[at][0]}")
        elif not rejection:
            faults.append(f"Envoy accepts the example of the rule '{title}'")
        elif not any(title.split(" # ")[0] in error for error in ours[at]):
            faults.append(f"the example of the rule '{title}' gets {ours[at]}; Envoy: {rejection}")
    print(*faults, f"{len(invalid)} examples of rules and {len(valid)} unusual ones: {len(faults)} faults", sep="\n", flush=True)
    return not faults


def unusual(args: argparse.Namespace, folder: pathlib.Path) -> bool:
    """Envoy rejects each variation for which the checks report an error."""
    valid = load("gateway.yaml", folder)
    everything = list(variations.all_of(variations.load_schema(DESCRIPTORS), valid))
    random.Random(args.seed).shuffle(everything)
    chosen = everything[: args.variations]
    files = write_all(folder / "variations", [mutations.replaced(valid, path, value) for _, path, value in chosen])
    ours = our_errors(args, folder / "variations")
    counts: collections.Counter[str] = collections.Counter()
    for at, (kind, path, value) in enumerate(chosen):
        errors = [error for error in ours[at] if not is_deliberate(error)]
        if not errors:
            counts["passed"] += 1
        elif envoy_error(args.envoy, files[at]):
            counts["rejected"] += 1
        else:
            counts["false error"] += 1
            print(f"false error: {kind} {'.'.join(map(str, path[-3:]))} {repr(value)[:40]}: {errors[0]}", flush=True)
    print(
        f"{len(chosen)} of {len(everything)} variations: {counts['passed']} pass the checks or get a deliberate error,"
        f" Envoy rejects {counts['rejected']} too, and {counts['false error']} get a false error"
    )
    return counts["passed"] > 0 and not counts["false error"]


def verdicts(args: argparse.Namespace, folder: pathlib.Path) -> bool:
    valid = load("gateway.yaml", folder)
    mistakes = list(mutations.all_of(valid))
    random.Random(args.seed).shuffle(mistakes)
    chosen = mistakes[args.skip :][: args.mistakes]
    configurations = [mutations.replaced(valid, path, value) for _, path, value in chosen]
    files = write_all(folder / "mistakes", [*configurations, valid])
    ours = our_errors(args, folder / "mistakes")
    if error := envoy_error(args.envoy, files[-1]) or ours[len(chosen)]:
        sys.exit(f"the valid configuration has an error: {error}")
    counts: collections.Counter[str] = collections.Counter()
    for at, (kind, path, value) in enumerate(chosen):
        theirs, found = envoy_error(args.envoy, files[at]), next(iter(ours[at]), None)
        if theirs:
            outcome = "found" if found else "missed"
        elif not found:
            outcome = "accepted"
        else:
            outcome = "stricter" if is_deliberate(found) else "false error"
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


def config_dump(envoy: str, bootstrap: pathlib.Path, query: str = "") -> Any:
    address = bootstrap.with_suffix(".address")
    options = ["--concurrency", "1", "--disable-hot-restart", "-l", "off", "--admin-address-path", str(address)]
    with subprocess.Popen([envoy, "-c", str(bootstrap), *options]) as process:
        try:
            while process.poll() is None and not (address.exists() and address.read_text()):
                time.sleep(0.1)
            with urllib.request.urlopen(f"http://{address.read_text()}/config_dump{query}", timeout=300) as response:
                return json.load(response)["configs"]
        finally:
            process.kill()


def extensions(args: argparse.Namespace, folder: pathlib.Path) -> bool:
    """Each type that Envoy registers for a kind of extension passes as that kind."""
    bootstrap = folder / "only-admin.yaml"
    bootstrap.write_text("admin: { address: { socket_address: { address: 127.0.0.1, port_value: 0 } } }")
    examples = []
    for extension in config_dump(args.envoy, bootstrap)[0]["bootstrap"]["node"]["extensions"]:
        for message in extension.get("type_urls", []):
            if example := bootstraps.with_extension(extension["category"], message):
                examples.append(bootstraps.bootstrap(example))
    write_all(folder / "extensions", examples)
    errors = [error for errors in our_errors(args, folder / "extensions").values() for error in errors]
    faults = [error for error in errors if re.search("belongs to|no such configuration|only a part|only wraps|only works on", error)]
    print(*faults, f"{len(examples)} types of Envoy's extensions: {len(faults)} get a false error", sep="\n", flush=True)
    return bool(examples) and not faults


def envoy_sizes(envoy: str, bootstrap: pathlib.Path) -> dict[str, int]:
    """With a limit of 1, Envoy rejects each listener, and names its size."""
    states = [it["error_state"] for it in config_dump(envoy, bootstrap, "?resource=dynamic_listeners")]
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
    parser.add_argument("--variations", type=int, default=10_000, help="how many to try; each error costs a run of Envoy")
    parser.add_argument("--patterns", type=int, default=2_000)
    parser.add_argument("--seed", type=int, default=0)
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        parts = [part for part, count in ((verdicts, args.mistakes), (unusual, args.variations), (sizes, args.patterns)) if count]
        results = [part(args, pathlib.Path(folder)) for part in [rules, extensions, *parts]]
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
