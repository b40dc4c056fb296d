"""A proxyless gRPC client. It prints the port of its own CSDS, and runs until its standard input ends."""

import sys
from concurrent.futures import ThreadPoolExecutor

import grpc
import grpc_csds

server = grpc.server(ThreadPoolExecutor(1))
grpc_csds.add_csds_servicer(server)
port = server.add_insecure_port("127.0.0.1:0")
server.start()
with grpc.insecure_channel("xds:///ingress") as channel:
    channel.subscribe(lambda state: None, try_to_connect=True)
    print(port, flush=True)
    sys.stdin.read()
