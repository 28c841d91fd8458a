"""Containers as `docker ps` and `docker inspect` show them."""

import json
from collections.abc import Mapping
from contextlib import suppress

from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Network
from swarm_api.specs_pb2 import ContainerSpec, TaskSpec
from swarm_api.standalone_pb2 import ClusterContainer

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate import container_config as config
from swarm_manager.http.docker.translate.container_mounts import mount_json, mounts_of
from swarm_manager.http.docker.translate.container_networks import bindings_json, networks_json, ports_json
from swarm_manager.http.docker.translate.container_state import STATES, state_json, status_text
from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.tables import show
from swarm_manager.http.docker.translate.times import format_ns

NODE_LABEL = "com.docker.swarm.node.name"


def spec_of(container: ClusterContainer) -> TaskSpec:
    """Return what the container is meant to be."""
    return container.service.spec.task if container.HasField("service") else container.task.spec


def created_ns(container: ClusterContainer) -> int:
    """Return when it was created."""
    return (container.service if container.HasField("service") else container.task).meta.created_at.ToNanoseconds()


def labels_of(container: ClusterContainer) -> dict[str, str]:
    """Return its labels. A task of a service also has those that Swarm mode gives it."""
    labels, task = dict(spec_of(container).container.labels), container.task
    if not container.HasField("service"):
        labels |= {
            "com.docker.swarm.service.id": task.service_id,
            "com.docker.swarm.service.name": task.service_annotations.name,
            "com.docker.swarm.task.id": task.id,
            "com.docker.swarm.task.name": container.name,
            "com.docker.swarm.node.id": task.node_id,
        }
        if stack := task.service_annotations.labels.get(STACK_LABEL):
            labels[STACK_LABEL] = stack
    return labels


def container_summary(container: ClusterContainer, networks: Mapping[str, Network], now_ns: int) -> Json:
    """Return an entry of the listing."""
    spec = spec_of(container)
    endpoints = networks_json(container, spec, networks)
    entrypoint, arguments = _command(spec.container, _echoed(spec)["Image"])
    return {
        "Id": container.id,
        "Names": [f"/{container.name}"],
        "Image": spec.container.image,
        "ImageID": _image_id(container),
        "Command": " ".join((*entrypoint, *arguments)),
        "Created": created_ns(container) // 10**9,
        "Ports": ports_json(container.ports),
        "Labels": labels_of(container) | {NODE_LABEL: container.node_name},
        "State": STATES[container.state],
        "Status": status_text(container, now_ns),
        "HostConfig": {"NetworkMode": next(iter(endpoints))},
        "NetworkSettings": {"Networks": endpoints},
        "Mounts": list(map(mount_json, mounts_of(container.task))),
    }


def container_json(container: ClusterContainer, networks: Mapping[str, Network]) -> Json:
    """Return all that is known of a container. `Node` is as in classic Swarm."""
    spec = spec_of(container)
    echoed, endpoints = _echoed(spec), networks_json(container, spec, networks)
    settings = _config_json(container, echoed["Image"]) | echoed["Config"]
    path, *arguments = [*(settings["Entrypoint"] or ()), *(settings["Cmd"] or ())] or [""]
    exposed = Fields(settings).child("ExposedPorts").data if container.state == container.STATE_RUNNING else {}
    host = {"NetworkMode": next(iter(endpoints)), "Binds": None, "PortBindings": bindings_json(container.ports)}
    return {
        "Id": container.id,
        "Name": f"/{container.name}",
        "Created": format_ns(created_ns(container)),
        "Path": path,
        "Args": arguments,
        "State": state_json(container),
        "Image": _image_id(container),
        "Node": {"ID": container.task.node_id, "Name": container.node_name},
        "RestartCount": container.task.status.container.run.restart_count,
        "Platform": "linux",
        "Config": settings,
        "HostConfig": host | _host_config_json(spec) | echoed["HostConfig"],
        "Mounts": list(map(mount_json, mounts_of(container.task))),
        "NetworkSettings": {
            "IPAddress": "",
            "Ports": dict.fromkeys(exposed) | bindings_json(container.ports),
            "Networks": endpoints,
        },
    }


def _config_json(container: ClusterContainer, image: Json) -> Json:
    spec = spec_of(container)
    entrypoint, arguments = _command(spec.container, image)
    named = {entry.partition("=")[0] for entry in spec.container.env}
    return show(config.CONFIG, spec.container) | {
        "Hostname": spec.container.hostname or container.id[:12],
        "User": spec.container.user or image.get("User", ""),
        "WorkingDir": spec.container.dir or image.get("WorkingDir", ""),
        "Entrypoint": entrypoint or None,
        "Cmd": arguments or None,
        "Env": [*spec.container.env, *(entry for entry in image["Env"] if entry.partition("=")[0] not in named)],
        "Labels": labels_of(container),
        "StdinOnce": spec.standalone.stdin_once,
        "AttachStdin": False,
        "AttachStdout": False,
        "AttachStderr": False,
    }


def _host_config_json(spec: TaskSpec) -> Json:
    return {
        **show(config.HOST_CONFIG, spec.container),
        **show(config.DNS, spec.container.dns_config),
        **config.show_limits(spec),
        "LogConfig": {"Type": spec.log_driver.name or "json-file", "Config": dict(spec.log_driver.options)},
        "AutoRemove": spec.standalone.auto_remove,
    }


def _command(spec: ContainerSpec, image: Json) -> tuple[list[str], list[str]]:
    if spec.command or spec.clear_command:
        return list(spec.command), list(spec.args)
    return image["Entrypoint"], list(spec.args) or image["Cmd"]


def _image_id(container: ClusterContainer) -> str:
    return spec_of(container).container.image_pin.rpartition("@")[2] or container.task.status.container.run.image_id


def _echoed(spec: TaskSpec) -> dict[str, Json]:
    """Return what was noted at the creation. A gRPC client may have put anything there."""
    lists = ("Entrypoint", "Cmd", "Env")
    with suppress(ValueError, RecursionError, BadRequestError):
        noted = Fields(json.loads(spec.standalone.client_data or "{}"))
        image = noted.child("Image")
        parts = {name: noted.child(name).data for name in ("Config", "HostConfig")}
        return parts | {"Image": image.data | {name: image.texts(name) for name in lists}}
    return {"Config": {}, "HostConfig": {}, "Image": {name: [] for name in lists}}
