"""Gives the wrong and the right form of each case to `portolan check`, to grpcio and to grpc-go, and compares their verdicts.

All three must also accept the forms of unread.py.

One `portolan serve` has a node group for each form. gRPC reads its bootstrap once, so each form gets a new process.
Needs grpcio and openssl. All addresses are those of the loopback interface.
"""

import argparse
import contextlib
import hashlib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import parts
import probe
from cases import CASES, Case, Probe
from parts import Message
from unread import FORMS, Form

WORKS, NACKS, FAILS = "works", "NACKs", "ACKs and fails"

# In seconds. An expected event ends the wait at once, so only a failing run waits this long.
PATIENCE = 60.0
# The time after its ACK in which a server that should refuse calls could still start to answer them.
GRACE = 2.0


def until(condition: Callable[[], bool], seconds: float = PATIENCE) -> bool:
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            return False
        time.sleep(0.05)
    return True


def group_of(resources: list[Message]) -> str:
    return hashlib.sha256(json.dumps(resources).encode()).hexdigest()[:12]


def backend(name: str) -> Any:
    """`Flaky` fails the first attempt of a call, `Sick` always fails on "b", and `Slow` takes 3 s."""

    def handler(method: str) -> Any:
        def answer(request: bytes, context: Any) -> bytes:
            is_retry = "grpc-previous-rpc-attempts" in dict(context.invocation_metadata())
            if (method == "Flaky" and not is_retry) or (method == "Sick" and name == "b"):
                context.abort(grpc.StatusCode.UNAVAILABLE, "the backend fails")
            if method == "Slow":
                time.sleep(3)
            return probe.encoded(name)

        return grpc.unary_unary_rpc_method_handler(answer)

    methods = {method: handler(method) for method in ("Name", "Flaky", "Sick", "Slow")}
    return grpc.server(ThreadPoolExecutor(4), [grpc.method_handlers_generic_handler(probe.SERVICE, methods)])


class Bench:
    """The control plane, the backends, and one certificate that is its own authority."""

    def __init__(self, folder: pathlib.Path, portolan: str, programs: dict[str, list[str]]) -> None:
        self.folder = folder
        self.portolan = portolan
        self.programs = programs
        self.certificate = folder / "own.crt"
        self.key = folder / "own.key"
        self.log = folder / "serve.log"
        self.nodes = 0
        self.verdicts: dict[tuple[str, str, Probe], tuple[str, str]] = {}
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "365"]
        names = ["-subj", f"/CN={parts.CERTIFIED_NAME}", "-addext", f"subjectAltName=DNS:{parts.CERTIFIED_NAME}"]
        subprocess.run([*command, *names, "-out", str(self.certificate), "-keyout", str(self.key)], check=True, capture_output=True)

    def file_of(self, resources: list[Message]) -> pathlib.Path:
        return self.folder / "served" / group_of(resources) / "all.json"

    @contextlib.contextmanager
    def serving(self, forms: list[list[Message]]) -> Iterator[None]:
        for resources in forms:
            self.file_of(resources).parent.mkdir(parents=True, exist_ok=True)
            self.file_of(resources).write_text(json.dumps(resources, indent=1))
        first, second = backend("a"), backend("b")
        first.add_insecure_port(f"127.0.0.1:{parts.PORT_A}")
        first.add_secure_port(f"127.0.0.1:{parts.TLS_PORT}", grpc.ssl_server_credentials([(self.key.read_bytes(), self.certificate.read_bytes())]))
        second.add_insecure_port(f"127.0.0.1:{parts.PORT_B}")
        first.start()
        second.start()
        command = [self.portolan, "serve", str(self.folder / "served"), "--listen", f"127.0.0.1:{parts.XDS_PORT}"]
        # This field is an error, but the clients must receive it to show that they ignore it.
        command += ["--skip-check", "no-effect=match_typed_subject_alt_names"]
        try:
            with running(command, self.log, {"RUST_LOG": "info,portolan_server=debug"}) as process:
                until(lambda: f":{parts.XDS_PORT}" in self.log.read_text() or process.poll() is not None)
                if process.poll() is not None:
                    sys.exit(self.log.read_text())
                yield
        finally:
            first.stop(0)
            second.stop(0)

    def findings(self, resources: list[Message], kinds: tuple[str, ...] = ("no-effect",)) -> list[str]:
        """The messages of these kinds."""
        command = [self.portolan, "check", str(self.file_of(resources)), "--format", "json"]
        report = json.loads(subprocess.run(command, capture_output=True, text=True, check=False).stdout)
        return [finding["message"] for finding in report["findings"] if finding["kind"] in kinds]

    def verdict(self, implementation: str, resources: list[Message], calls: Probe, expected: str) -> tuple[str, str]:
        """The verdict of a real client or server, and the result of the last call. `expected` only decides how long to wait."""
        key = (implementation, group_of(resources), calls)
        if key not in self.verdicts:
            self.verdicts[key] = self.observe(implementation, group_of(resources), calls, expected)
        return self.verdicts[key]

    def observe(self, implementation: str, group: str, calls: Probe, expected: str) -> tuple[str, str]:
        self.nodes += 1
        node = f"node-{self.nodes:04}"
        output = self.folder / f"{node}.log"
        arguments = ["call", "xds:///" + calls.target, calls.method, str(calls.count)]
        if calls.is_for_server:
            arguments = ["serve", f"127.0.0.1:{parts.SERVER_PORT}"]
        results = [""]

        def has_logged(event: str) -> bool:
            return any(node in line and event in line for line in self.log.read_text().splitlines())

        def has_nacked() -> bool:
            return has_logged("client NACKed")

        def is_served() -> bool:
            results[:] = [self.call_server(calls)]
            return calls.is_met(results)

        with running([*self.programs[implementation], *arguments], output, {"GRPC_XDS_BOOTSTRAP_CONFIG": self.bootstrap(node, group, calls.template)}) as process:
            if not until(lambda: has_nacked() or has_logged("client ACKed")):
                return "does not answer", output.read_text()
            if expected == NACKS and until(has_nacked):
                return NACKS, ""
            if calls.is_for_server:
                until(lambda: has_nacked() or is_served(), PATIENCE if expected == WORKS else GRACE)
            elif until(lambda: has_nacked() or "end" in output.read_text().splitlines()):
                results = re.findall(r"^(?:answer|error) .*", output.read_text(), re.MULTILINE)
            else:
                return "hangs", output.read_text()
            if has_nacked():
                return NACKS, ""
            if process.poll() is not None:
                return "crashes", output.read_text()
        return WORKS if calls.is_met(results) else FAILS, results[-1]

    def call_server(self, calls: Probe) -> str:
        address = f"127.0.0.1:{parts.SERVER_PORT}"
        # Without a pool of its own, a new channel would inherit the back-off of the previous one.
        options: list[tuple[str, object]] = [("grpc.use_local_subchannel_pool", 1)]
        if calls.uses_tls:
            credentials = grpc.ssl_channel_credentials(self.certificate.read_bytes(), self.key.read_bytes(), self.certificate.read_bytes())
            channel = grpc.secure_channel(address, credentials, [*options, ("grpc.ssl_target_name_override", parts.CERTIFIED_NAME)])
        else:
            channel = grpc.insecure_channel(address, options)
        with channel:
            return probe.result(channel, calls.method, GRACE)

    def bootstrap(self, node: str, group: str, template: str) -> str:
        files = {"certificate_file": str(self.certificate), "private_key_file": str(self.key), "ca_certificate_file": str(self.certificate)}
        server = {"server_uri": f"127.0.0.1:{parts.XDS_PORT}", "channel_creds": [{"type": "insecure"}], "server_features": ["xds_v3"]}
        bootstrap = {
            "xds_servers": [server],
            "node": {"id": node, "cluster": group},
            "certificate_providers": {"default": {"plugin_name": "file_watcher", "config": files}},
            "server_listener_resource_name_template": template,
        }
        return json.dumps(bootstrap)


@contextlib.contextmanager
def running(command: list[str], log: pathlib.Path, environment: dict[str, str]) -> Iterator[subprocess.Popen[bytes]]:
    with log.open("w") as output, subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output, stderr=output, env={**os.environ, **environment}) as process:
        try:
            yield process
        finally:
            process.kill()


def last_field(message: str) -> str:
    path = message.partition(": ")[0]
    return re.split(r"[\[ ]", path.rpartition(" › ")[2])[0]


def disagreements(bench: Bench, case: Case) -> Iterator[str]:
    found = bench.findings(case.wrong)
    if not any(last_field(message) == case.field and "gRPC" in message for message in found):
        yield f"the checks do not report {case.field} of the wrong form: {found}"
    if found := bench.findings(case.right):
        yield f"the checks report the right form: {found}"
    for implementation in bench.programs:
        for_wrong = FAILS
        if implementation in case.nacked_by:
            for_wrong = NACKS
        elif implementation in case.tolerated_by:
            for_wrong = WORKS
        for form, resources, expected in (("wrong", case.wrong, for_wrong), ("right", case.right, WORKS)):
            verdict, result = bench.verdict(implementation, resources, case.probe, expected)
            if verdict != expected:
                yield f"{implementation} {verdict} with the {form} form, and the case has {expected!r}: {result}"


def objections(bench: Bench, form: Form) -> Iterator[str]:
    if found := bench.findings(form.resources, ("schema", "structure", "missing", "address-clash")):
        yield f"the checks report it: {found}"
        return
    for implementation in bench.programs:
        verdict, result = bench.verdict(implementation, form.resources, form.probe, WORKS)
        if verdict != WORKS:
            yield f"{implementation} {verdict}: {result}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--portolan", required=True)
    parser.add_argument("--go", required=True, help="the program of tests/real/clients/go/probe")
    parser.add_argument("--only", default="", help="the cases whose name has this text")
    arguments = parser.parse_args()
    cases = [case for case in CASES if arguments.only in case.name]
    forms = [form for form in FORMS if arguments.only in f"unread: {form.name}"]
    programs = {"python": [sys.executable, "-B", probe.__file__], "go": [arguments.go]}
    failed = 0
    with tempfile.TemporaryDirectory() as folder:
        bench = Bench(pathlib.Path(folder), arguments.portolan, programs)
        trials = [(case.name, disagreements(bench, case)) for case in cases]
        trials += [(f"unread: {form.name}", objections(bench, form)) for form in forms]
        with bench.serving([form for case in cases for form in (case.wrong, case.right)] + [form.resources for form in forms]):
            for name, trial in trials:
                problems = list(trial)
                print("\n    ".join([f"{'FAILED' if problems else 'ok':6} {name}", *problems]), flush=True)
                failed += bool(problems)
    print(f"{len(trials) - failed} of {len(trials)} cases agree")
    sys.exit(failed > 0 or not trials)


if __name__ == "__main__":
    main()
