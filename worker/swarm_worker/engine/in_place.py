"""Changes the networks and limits of a container that exists."""

from collections.abc import Mapping
from functools import partial
from itertools import count

import docker
import docker.errors

from swarm_worker.engine import spec
from swarm_worker.engine.api import LONG_TIMEOUT_S, DockerApi
from swarm_worker.engine.first_network import despite_lost_first_network
from swarm_worker.tasks.runtime import CreateOrder, RefusedError

_LIMITS = ("NanoCpus", "Memory", "MemoryReservation", "MemorySwap", "PidsLimit", "CpuShares", "CpusetCpus")


def update_limits(api: DockerApi, inspected: spec.Json, wanted: spec.Json) -> None:
    """Give the container the limits of the host configuration `wanted`."""
    limits = {key: wanted[key] for key in _LIMITS if key in wanted}
    if limits.items() <= inspected["HostConfig"].items():
        return
    with api.call(LONG_TIMEOUT_S) as client:  # the library's own method lacks two of the limits
        url = f"{client.base_url}/v{client.api_version}/containers/{inspected['Id']}/update"
        answer = client.post(url, json=limits, timeout=LONG_TIMEOUT_S)
    if not answer.ok:
        raise RefusedError(answer.json()["message"])


def network_changes(inspected: spec.Json, order: CreateOrder, names: Mapping[str, str]) -> tuple[list[str], list[int]]:
    """Return the names of the networks to leave, and the indexes of the task's attachments to join."""
    joined = (inspected["NetworkSettings"].get("Networks") or {}).items()
    present = [(name, address) for name, one in joined if (address := (one.get("IPAMConfig") or {}).get("IPv4Address"))]
    wanted = [(names[attachment.network_id], attachment.address) for attachment in order.task.networks]
    leaving = [name for name, address in present if (name, address) not in wanted]
    if "none" in dict(joined) and (wanted or spec.engine_network(order.task) != "none"):
        leaving.append("none")
    return leaving, [index for index, place in enumerate(wanted) if place not in present]


def update_networks(api: DockerApi, inspected: spec.Json, order: CreateOrder, names: Mapping[str, str]) -> None:
    """Connect the container to its task's networks, and to no other of the cluster's."""
    container_id = inspected["Id"]
    leaving, joining = network_changes(inspected, order, names)
    settings = spec.endpoints(order, names, api.version)
    present = inspected["NetworkSettings"].get("Networks") or {}
    is_running = inspected["State"]["Running"]
    for index, attachment in enumerate(order.task.networks):
        name = names[attachment.network_id]
        if index in joining:
            continue
        is_misnamed = not is_running and _interface(present[name]) != _interface(settings[name])
        if is_misnamed or _was_replaced(api, inspected, name):
            leaving.append(name)
            joining.append(index)
    if is_running:
        staying = [endpoint for name, endpoint in present.items() if name not in leaving]
        _take_free_interfaces([settings[names[order.task.networks[index].network_id]] for index in joining], staying)
    with api.call(LONG_TIMEOUT_S) as client:
        for name in leaving:
            client.disconnect_container_from_network(container_id, name, force=True)
        for index in joining:
            name = names[order.task.networks[index].network_id]
            connect = partial(_connect, client, container_id, name, settings[name])
            despite_lost_first_network(client, container_id, connect)
        remaining = set(present) - set(leaving)
        if leaving and not remaining and not order.task.networks:
            # At its next start, an engine puts a container without any network into its first one again.
            name = spec.engine_network(order.task) if "none" in leaving else "none"
            connect = partial(client.connect_container_to_network, container_id, name)
            despite_lost_first_network(client, container_id, connect)


def _interface(endpoint: spec.Json) -> str:
    """Return the name that the engine was asked to give to the interface; empty if it chooses."""
    return str((endpoint.get("DriverOpts") or {}).get(spec.INTERFACE_OPTION, ""))


def _take_free_interfaces(joining: list[spec.Json], staying: list[spec.Json]) -> None:
    """Rename the new interfaces of a running container, whose others keep their names."""
    taken = set(map(_interface, staying))
    free = (name for number in count() if (name := f"eth{number}") not in taken)
    for endpoint in filter(_interface, joining):
        if "" in taken:  # the engine may give any name to such an interface, at each start
            del endpoint["DriverOpts"]
        else:
            endpoint["DriverOpts"] = {spec.INTERFACE_OPTION: next(free)}


def _was_replaced(api: DockerApi, inspected: spec.Json, name: str) -> bool:
    """Say whether a network was made again since the container last ran in it, which then looks for the old id."""
    known_id = inspected["NetworkSettings"]["Networks"][name].get("NetworkID")
    with api.call(LONG_TIMEOUT_S) as client:
        return bool(known_id) and client.inspect_network(name)["Id"] != known_id


def _connect(client: docker.APIClient, container_id: str, name: str, settings: spec.Json) -> None:
    """The library's own method lacks the priority of the default route."""
    url = f"{client.base_url}/v{client.api_version}/networks/{name}/connect"
    answer = client.post(url, json={"Container": container_id, "EndpointConfig": settings}, timeout=LONG_TIMEOUT_S)
    if not answer.ok:
        raise docker.errors.APIError(answer.reason, answer, answer.json()["message"])
