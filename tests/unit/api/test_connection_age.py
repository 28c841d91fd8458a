"""A stream that ends because its connection is too old says so."""

import threading
from concurrent.futures import ThreadPoolExecutor

import grpc
import pytest
from swarm_api.client.channel import answers_of
from swarm_api.client.errors import StreamBrokenError


def silent(_request, context):
    ended = threading.Event()
    if context.add_callback(ended.set):
        ended.wait()
    yield b""


def test_the_limit_is_named():
    ages = [("grpc.max_connection_age_ms", 1000), ("grpc.max_connection_age_grace_ms", 200)]
    handler = grpc.method_handlers_generic_handler("Shell", {"Open": grpc.unary_stream_rpc_method_handler(silent)})
    server = grpc.server(ThreadPoolExecutor(1), [handler], options=ages)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    try:
        with grpc.insecure_channel(f"127.0.0.1:{port}") as channel:
            call = channel.unary_stream("/Shell/Open")(b"")
            with pytest.raises(StreamBrokenError, match="once an hour"):
                list(answers_of(call))
    finally:
        server.stop(0).wait()
