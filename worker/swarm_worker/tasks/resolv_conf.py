"""The /etc/resolv.conf of containers in overlay networks.

It names the resolvers of the nodes (net/dns), not the engine's 127.0.0.11, which answers only while the engine runs.
Names outside the cluster, and the servers that the user chose for them, are the resolvers' business.
"""

from collections.abc import Sequence
from ipaddress import ip_address
from pathlib import Path

from swarm_api.node_paths import RESOLV_CONF
from swarm_api.specs_pb2 import DnsConfig

PATH_IN_CONTAINER = "/etc/resolv.conf"
_NO_DOMAIN = "."  # as a search domain: none, not even the node's


def resolv_conf(resolvers: Sequence[str], wanted: DnsConfig, of_node: Sequence[str] | None = None) -> str:
    """The content of the file; `resolvers` are addresses of nodes, the container's own node's first.

    `of_node` is the result of `node_domains`, from a caller that writes many files.
    """
    if of_node is None:
        of_node = node_domains()
    inside = [server for server in wanted.nameservers if _is_loopback(server)]  # run by the container itself
    search = [domain for domain in wanted.search or of_node if domain != _NO_DOMAIN]
    options = list(wanted.options)
    if not any(option.startswith("ndots:") for option in options):
        options.append("ndots:0")  # `web` is a service first, and only then a host in a search domain
    lines = [*(f"nameserver {server}" for server in (*inside, *resolvers)), f"options {' '.join(options)}"]
    return "\n".join([*lines, *([f"search {' '.join(search)}"] if search else []), ""])


def node_domains() -> Sequence[str]:
    """Read the search domains of this machine."""
    return _search_domains(RESOLV_CONF)


def write_in_place(path: Path, text: str) -> None:
    """Change the file that a container sees: a mount shows one inode, so a new file would not reach it."""
    old = path.read_bytes() if path.exists() else b""
    if old.rstrip(b"\n") != text.encode().rstrip(b"\n"):
        with path.open("r+b" if old else "wb", buffering=0) as file:
            file.write(text.encode().ljust(len(old), b"\n"))  # one write, nothing to cut off: no one reads a half
            path.chmod(0o644)


def _is_loopback(server: str) -> bool:
    try:
        return ip_address(server).is_loopback
    except ValueError:
        return False


def _search_domains(path: Path) -> Sequence[str]:
    """Those of a resolv.conf: its last `search` or `domain` line counts."""
    found: list[str] = []
    for line in path.read_text(errors="replace").splitlines() if path.exists() else ():
        words = line.split()
        if words and words[0] in ("search", "domain"):
            found = words[1:]
    return found
