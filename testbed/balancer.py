"""A load balancer in front of the nodes: an HAProxy with the manual's health check, which repeats no request."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Sequence

from testbed import haproxy
from testbed.host import Host
from testbed.layout import CHECKOUT
from testbed.process import wait_until

PORT = 8000
_MANUAL = CHECKOUT / "docs/operate/proxy.md"
_CONFIG = """
global
  maxconn 400
defaults
  mode http
  balance roundrobin
  retries 0
  timeout connect 3s
  timeout client 30s
  timeout server 30s
frontend clients
  bind {address}:{port}
  http-request set-header host {site}
  default_backend nodes
"""


@contextlib.contextmanager
def balancing(host: Host, nodes: Sequence[Host], site: str) -> Iterator[None]:
    """Send all requests for `PORT` of the host to a route of the nodes, as soon as each of them answers it."""
    (backend,) = re.findall(r"(?ms)^(backend nodes\n.*?)^ +server ", _MANUAL.read_text())
    servers = "".join(f"  server {node.name} {node.address}:80\n" for node in nodes)
    config = host.folder / "balancer.cfg"
    config.write_text(_CONFIG.format(address=host.address, port=PORT, site=site) + backend + servers)
    wait_for_site(host, [node.address for node in nodes], site)
    pid_file = host.folder / "balancer.pid"
    host.run([haproxy.program(haproxy.INSTALLED), "-D", "-q", "-f", config, "-p", pid_file])
    try:
        wait_for_site(host, [f"{host.address}:{PORT}"], site)
        yield
    finally:
        host.run(["kill", pid_file.read_text().strip()])


def wait_for_site(client: Host, addresses: Sequence[str], site: str) -> None:
    """Wait until the site answers at all these addresses."""
    curl = ["curl", "-fs", "--fail-early", "-m", "2", "-H", f"Host: {site}", *addresses]
    wait_until(lambda: client.run(curl, check=False).returncode == 0, f"an answer of {site}", 180, period_s=0.5)
