"""Starts and connects a container that has left the network in which it was created.

The engine keeps that network's name as the container's `NetworkMode` for good, and newer engines refuse both calls when
no network has this name. A node has a network only while a task is in it, so a placeholder takes the name for the call.
"""

import contextlib
import re
import threading
from collections.abc import Callable

import docker
import docker.errors
from swarm_api import naming

from swarm_worker.engine.api import LONG_TIMEOUT_S

_LOST = re.compile(r"could not find a network matching network mode (\S+):")
#: With this label, one that a crash leaves behind is removed like any network that is not assigned to the node.
_LABELS = {naming.NETWORK_ID_LABEL: "placeholder"}
_lock = threading.Lock()  # several containers may need the same name


def despite_lost_first_network(client: docker.APIClient, container_id: str, call: Callable[[], object]) -> None:
    """Make the call, and repeat it with a placeholder if the engine misses the container's first network."""
    try:
        call()
    except docker.errors.APIError as error:
        if (lost := _LOST.search(str(error))) is None:
            raise
        if lost[1] in (client.inspect_container(container_id)["NetworkSettings"]["Networks"] or ()):
            raise  # it has not left that network, and has to wait for the real one
        body = {"Name": lost[1], "ConfigOnly": True, "Labels": _LABELS}  # it has no device and no subnet
        url = f"{client.base_url}/v{client.api_version}/networks/create"
        with _lock:
            created = client.post(url, json=body, timeout=LONG_TIMEOUT_S)  # the library's method lacks ConfigOnly
            try:
                call()
            finally:
                if created.ok:
                    with contextlib.suppress(docker.errors.NotFound):
                        client.remove_network(created.json()["Id"])
