"""The filters of `docker ps`."""

from swarm_api.images.image_names import listed_name
from swarm_api.standalone_pb2 import ClusterContainer

from swarm_manager.http.docker.translate.container_state import STATES, health_of
from swarm_manager.http.docker.translate.containers import NODE_LABEL, labels_of
from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.filters import Filters

SUMMARY_FILTERS = ("ancestor", "network", "volume", "publish", "expose")
FILTERS = ("id", "name", "label", "status", "exited", "health", "is-task", "node", "before", "since", *SUMMARY_FILTERS)


def own_labels(filters: Filters) -> dict[str, str]:
    """Return the wanted labels that the door can look for: it does not know those that this API adds."""
    pairs = (text.partition("=") for text in filters.values("label"))
    return {key: value for key, _, value in pairs if not key.startswith(("com.docker.swarm.", "com.docker.stack."))}


def container_passes(container: ClusterContainer, filters: Filters) -> bool:
    """Apply the filters that need no summary."""
    state, exit_code = STATES[container.state], container.task.status.container.exit_code
    return (
        filters.begins("id", container.id)
        and filters.searches("name", container.name, f"/{container.name}")
        and ("label" not in filters or filters.labels(labels_of(container) | {NODE_LABEL: container.node_name}))
        and filters.equals("status", state)
        and filters.matches("exited", lambda code: state == "exited" and code == str(exit_code))
        and filters.matches("health", lambda health: health == (health_of(container) or "none"))
        and filters.flag("is-task") in (None, not container.HasField("service"))
        and filters.equals("node", container.node_name, container.task.node_id)
    )


def summary_passes(summary: Json, filters: Filters) -> bool:
    """Apply the other filters, except `before` and `since`."""
    networks, mounts, ports = summary["NetworkSettings"]["Networks"], summary["Mounts"], summary["Ports"]

    def is_image(name: str) -> bool:
        return listed_name(name) == listed_name(summary["Image"]) or f":{name}" in f":{summary['ImageID']}"

    return (
        filters.matches("ancestor", is_image)
        and filters.equals("network", *networks, *(joined["NetworkID"] for joined in networks.values()))
        and filters.equals("volume", *(mount[part] for mount in mounts for part in ("Source", "Destination")))
        and filters.equals("publish", *_port_names(ports, "PublicPort"))
        and filters.equals("expose", *_port_names(ports, "PrivatePort"))
    )


def _port_names(ports: list[Json], side: str) -> list[str]:
    return [f"{port[side]}{end}" for port in ports if side in port for end in ("", f"/{port['Type']}")]
