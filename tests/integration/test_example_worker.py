"""The example's Node.js server, against a stand-in for Redis."""

import http.client
import json
import os
import socket
import subprocess
from contextlib import closing

from testbed.layout import CHECKOUT
from tests.ports import free_port


def visit(port):
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    connection.request("GET", "/")
    return closing(connection)


def test_a_visit_between_two_connections_does_not_take_the_next_answer():
    port = free_port()
    with socket.create_server(("127.0.0.1", 0)) as redis:
        redis.settimeout(30)
        settings = {"PORT": str(port), "REDIS_HOST": "127.0.0.1", "REDIS_PORT": str(redis.getsockname()[1])}
        command = ["node", CHECKOUT / "examples/rnn/worker/server.js"]
        with subprocess.Popen(command, env=os.environ | settings, stdout=subprocess.PIPE) as server:
            try:
                server.stdout.readline()
                with visit(port) as cut:
                    with redis.accept()[0] as first:
                        first.recv(100)
                    assert cut.getresponse().status == 503
                with visit(port) as between:
                    assert between.getresponse().status == 503
                with next_open_connection(redis) as second, visit(port) as later:
                    second.recv(100)
                    second.sendall(b":1\r\n")
                    assert json.load(later.getresponse()).get("visits") == 1
            finally:
                server.kill()


def next_open_connection(redis):
    """Skip a connection that the server has given up: on a busy machine, the visit in between may have used it."""
    while True:
        connection = redis.accept()[0]
        try:
            connection.recv(100, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return connection
        connection.close()
