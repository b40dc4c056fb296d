"""A gRPC client that calls without a pause until its standard input ends. See ../README.md."""

import os
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
import grpc.experimental

THREADS = 4
PAUSE = 0.004
DEADLINE = 5.0


def name(message: bytes) -> str:
    """The text of a google.protobuf.StringValue that is shorter than 128 bytes."""
    return message[2:].decode()


def call(method, ended: threading.Event, calls: list[int]) -> None:
    last = ""
    while not ended.is_set():
        try:
            result = "answer " + name(method(b"", timeout=DEADLINE))
        except grpc.RpcError as error:
            result = f"error {error.code().name} {error.details()}"
        calls.append(1)
        if result != last:
            # In one write, so that lines of different threads do not mix.
            print(f"{time.time():.6f} {result}".replace("\n", " ") + "\n", end="", flush=True)
            last = result
        time.sleep(PAUSE)


def connect(target: str) -> grpc.Channel:
    """With XDS_CREDENTIALS, the cluster decides about TLS."""
    if "XDS_CREDENTIALS" not in os.environ:
        return grpc.insecure_channel(target)
    fallback = grpc.experimental.insecure_channel_credentials()
    return grpc.secure_channel(target, grpc.xds_channel_credentials(fallback))


def main() -> None:
    ended = threading.Event()
    calls: list[int] = []
    channel = connect(sys.argv[1])
    # Old versions read from the control plane only while a thread waits for the channel, which failing calls do not.
    channel.subscribe(lambda state: None)
    method = channel.unary_unary("/portolan.test.Backend/Name")
    threads = [threading.Thread(target=call, args=(method, ended, calls)) for _ in range(THREADS)]
    for thread in threads:
        thread.start()
    sys.stdin.read()
    ended.set()
    for thread in threads:
        thread.join()
    print(f"end {len(calls)} calls", flush=True)


def start_server(address: str) -> grpc.Server:
    """With XDS_CREDENTIALS, the listener decides about TLS."""
    answer = bytes([0x0A, len(address)]) + address.encode()
    methods = {"Name": grpc.unary_unary_rpc_method_handler(lambda request, context: answer)}
    service = grpc.method_handlers_generic_handler("portolan.test.Backend", methods)
    server = grpc.server(ThreadPoolExecutor(THREADS), [service], xds=True)
    if "XDS_CREDENTIALS" in os.environ:
        fallback = grpc.insecure_server_credentials()
        server.add_secure_port(address, grpc.xds_server_credentials(fallback))
    else:
        server.add_insecure_port(address)
    server.start()
    return server


def serve(addresses: list[str]) -> None:
    servers = [start_server(address) for address in addresses]
    sys.stdin.read()
    for stopped in [server.stop(DEADLINE) for server in servers]:
        stopped.wait()


if sys.argv[1] == "--serve":
    serve(sys.argv[2:])
else:
    main()
