"""No client hangs when its server is withdrawn while HAProxy is still connecting to it.

With `shutdown-sessions`, HAProxy 3.0 leaves such a client open. This checks our proxy and the database example.
"""

import contextlib
import os
import socket
import subprocess

import pytest
from swarm_worker.proxy.aborting import abort_connections

from testbed.postgres_ha import EXAMPLE
from tests.integration.proxy_config.harness import ADDRESS, DEADLINE, Application, receive, route, send, wait_until

pytestmark = pytest.mark.integration


@pytest.fixture
def server():
    """It has room for one connection that it has not accepted, and is silent to further ones."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as listener:
        listener.settimeout(DEADLINE)
        yield listener


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_request_moves_on_from_a_task_that_leaves_its_route(proxy, app, server, is_lost):
    port = server.getsockname()[1]
    proxy.serve(route("a", port))
    with socket.create_connection(("127.0.0.1", port)), proxy.connect() as client:
        send(client, "a.test", body=b"order")
        wait_until(lambda: f"srv=t{port}" in proxy.ask("show sess"))
        proxy.serve(route("a", app))
        if is_lost:
            abort_connections(proxy.processes[-1].pid, f"127.0.0.1:{port}")
        assert receive(client).seen["port"] == app


def test_the_database_example_closes_all_clients_of_a_former_primary(each_haproxy, server, tmp_path):
    with contextlib.ExitStack() as stack:
        patroni = stack.enter_context(Application())
        with socket.create_server((ADDRESS, 0)) as reserved:
            front = reserved.getsockname()
        changes = {
            "bind :5432": f"bind {ADDRESS}:{front[1]}",
            "OPTIONS /primary": "GET /primary",
            "port 8008": f"port {patroni.port}",
            "parse-resolv-conf": f"nameserver none {ADDRESS}:53",
            "timeout check 3s": f"timeout check {DEADLINE}s",
            "abns@": f"abns@{os.getpid()}",
            "maxconn 2000": "maxconn 100",
            "maxconn 1000": "maxconn 50",
            **{f"{slot}.db:5432": f"127.0.0.1:{server.getsockname()[1]}" for slot in (1, 2, 3)},
        }
        config = (EXAMPLE / "image" / "haproxy.cfg").read_text()
        for old, new in changes.items():
            config = config.replace(old, new)
        (tmp_path / "haproxy.cfg").write_text(config)
        haproxy = stack.enter_context(subprocess.Popen([each_haproxy, "-f", tmp_path / "haproxy.cfg"]))
        stack.callback(haproxy.kill)
        wait_until(lambda: patroni.methods)

        clients = [stack.enter_context(socket.create_connection(front, DEADLINE))]
        stack.enter_context(server.accept()[0])
        clients += [stack.enter_context(socket.create_connection(front, DEADLINE)) for _ in range(5)]
        patroni.drops_requests = True
        for client in clients:
            with contextlib.suppress(ConnectionResetError):
                assert client.recv(1) == b""
