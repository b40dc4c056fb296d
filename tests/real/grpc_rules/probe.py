"""The gRPC client and server of compare.py, with grpcio. tests/real/clients/go/probe has the same commands.

    probe.py call TARGET METHOD COUNT   prints `answer NAME` or `error CODE TEXT` for each call, and then `end`
    probe.py serve ADDRESS              answers the method Name with "a"

Both run until their standard input ends, so that their ACKs and NACKs arrive. Both obey the control plane's settings for TLS.
"""

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
import grpc.experimental

SERVICE = "portolan.test.Backend"
PAUSE = 0.02
DEADLINE = 60.0


def encoded(name: str) -> bytes:
    """A short google.protobuf.StringValue."""
    return bytes([0x0A, len(name)]) + name.encode()


def result(channel: Any, method: str, deadline: float = DEADLINE) -> str:
    try:
        answer: bytes = channel.unary_unary(f"/{SERVICE}/{method}")(b"", timeout=deadline)
    except grpc.RpcError as error:
        return f"error {error.code().value[0]} {error.details()}".replace("\n", " ")
    return "answer " + answer[2:].decode()


def call(target: str, method: str, count: int) -> None:
    credentials = grpc.xds_channel_credentials(grpc.experimental.insecure_channel_credentials())
    with grpc.secure_channel(target, credentials) as channel:
        for _ in range(count):
            print(result(channel, method), flush=True)
            time.sleep(PAUSE)
        print("end", flush=True)
        sys.stdin.read()


def serve(address: str) -> None:
    methods = {"Name": grpc.unary_unary_rpc_method_handler(lambda request, context: encoded("a"))}
    server = grpc.server(ThreadPoolExecutor(2), [grpc.method_handlers_generic_handler(SERVICE, methods)], xds=True)
    server.add_secure_port(address, grpc.xds_server_credentials(grpc.insecure_server_credentials()))
    server.start()
    sys.stdin.read()


if __name__ == "__main__":
    if sys.argv[1] == "serve":
        serve(sys.argv[2])
    else:
        call(sys.argv[2], sys.argv[3], int(sys.argv[4]))
