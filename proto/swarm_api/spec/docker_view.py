"""How a container asks for the read-only socket with Docker's API, and where it finds it."""

from collections.abc import Iterator

from swarm_api.specs_pb2 import ContainerSpec

SOCKET_LABEL = "swarm.docker.socket"
# A folder is mounted, because a mounted socket would be dead after a restart of the node's daemon.
SOCKET_FOLDER = "/run/raftswarm"
SOCKET_NAME = "docker.sock"


def has_docker_view(spec: ContainerSpec) -> bool:
    """Return whether the container gets the socket."""
    return spec.labels.get(SOCKET_LABEL) == "true"


def docker_view_env(spec: ContainerSpec) -> Iterator[str]:
    """Yield the variable that leads Docker's clients to the socket, unless the container has its own."""
    if has_docker_view(spec) and all(entry.partition("=")[0] != "DOCKER_HOST" for entry in spec.env):
        yield f"DOCKER_HOST=unix://{SOCKET_FOLDER}/{SOCKET_NAME}"
