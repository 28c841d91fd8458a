"""A cluster on this computer: three nodes as privileged containers, each with an engine of its own.

It needs only the `docker` command and its socket. Nothing is mounted, and the client uses only ports that are published
on 127.0.0.1, because Docker Desktop hides the containers' addresses. The labels of Docker's objects hold the state, so
every step can look at what is there and add what is missing.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from swarm_api.client.client import Client

CONTEXT = "local-cluster"


def is_local_cluster(client: "Client") -> bool:
    """Say whether the client talks to the local cluster, by its context, by another user's or by a token."""
    address = client.connection.endpoints[0].address
    if not address.startswith("127.0.0.1:"):
        return False
    from swarm_cli.local_cluster.own_context import record  # commands for other clusters import none of this

    known = record()
    return known is not None and address in known.managers


def local_ports(client: "Client") -> dict[int, int] | None:
    """Publish the ports of the local cluster, and return the local port of each; None for another cluster."""
    if not is_local_cluster(client):
        return None
    from swarm_cli.local_cluster.ports import publish_or_warn

    return publish_or_warn()
