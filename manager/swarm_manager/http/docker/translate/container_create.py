"""The request that creates a container, as the spec of a service with one task."""

import re
from collections.abc import Mapping
from dataclasses import replace

from swarm_api.images.image_names import make_pin
from swarm_api.kinds import name_of
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.syntax.placement import take_placement

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate import container_config as config
from swarm_manager.http.docker.translate.container_defaults import allow_default_paths
from swarm_manager.http.docker.translate.container_endpoints import BRIDGE, noted_endpoints
from swarm_manager.http.docker.translate.container_image import inherited_labels, inherited_settings
from swarm_manager.http.docker.translate.container_mounts import add_mounts
from swarm_manager.http.docker.translate.container_networks import (
    DEFAULT_MODES,
    SHARED_NETWORK,
    add_networks,
    published_ports,
)
from swarm_manager.http.docker.translate.container_notes import Notes
from swarm_manager.http.docker.translate.container_settings import noted_settings
from swarm_manager.http.docker.translate.container_shapes import CONFIG, HOST_CONFIG
from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.shapes import shaped
from swarm_manager.http.docker.translate.tables import read

_AFFINITY_BY_ID = re.compile("affinity:container==([0-9a-f]{64})")  # docker-compose 1 sends it to keep volumes


def referenced_containers(body: Fields) -> set[str]:
    """Return the names and ids of the containers that `container_spec` has to know."""
    host = body.child("HostConfig")
    names = {entry.partition(":")[0] for entry in host.texts("VolumesFrom")}
    names.update(found[1] for entry in body.texts("Env") if (found := _AFFINITY_BY_ID.fullmatch(entry)))
    if host.text("NetworkMode").startswith(SHARED_NETWORK):
        names.add(host.text("NetworkMode").removeprefix(SHARED_NETWORK))
    return names


def container_spec(body: Fields, image: Json, others: Mapping[str, ClusterContainer]) -> tuple[ServiceSpec, list[str]]:
    """Return the spec without its name, and warnings. `image` is the engine's description of the container's."""
    spec, host, defaults = ServiceSpec(), body.child("HostConfig"), Fields(image).child("Config")
    task, container = spec.task, spec.task.container
    task.standalone.image_labels.update(inherited_labels(defaults))
    _read_settings(body, task)
    if container.image.removeprefix("sha256:").startswith(image["Id"].removeprefix("sha256:")[:12]):
        container.image = image["Id"]
    elif "@" not in container.image:
        container.image_pin = make_pin(container.image, image["Id"])
    task.standalone.has_image_volumes = bool(defaults.named_children("Volumes"))
    exposed = _keys(body, defaults, "ExposedPorts")
    try:
        warnings = add_mounts(body, container, others)
        add_networks(body, task, others)
        if host.text("NetworkMode") not in ("host", "none"):
            spec.endpoint.ports.extend(published_ports(host, exposed))
        _read_placement(task, others)
    except ValueError as error:
        raise BadRequestError(str(error)) from error
    task.standalone.client_data = _notes(body, task, defaults, others).text()
    return spec, [*warnings, *body.warnings()]


def _read_settings(body: Fields, task: TaskSpec) -> None:
    host, container = body.child("HostConfig"), task.container
    read(config.CONFIG, body, container)
    read(config.HOST_CONFIG, host, container)
    read(config.DNS, host, container.dns_config)
    read(config.LOG_CONFIG, host, task)
    config.read_resources(host, task.resources)
    task.restart.CopyFrom(config.read_restart(host.child("RestartPolicy")))
    if body.has("Entrypoint") and not any(container.command):
        container.ClearField("command")
        container.clear_command = True
    if container.memory_swappiness < 0:
        container.ClearField("memory_swappiness")
    if body.has("StopTimeout"):
        container.stop_grace_period.CopyFrom(config.grace_period(body.integer("StopTimeout", -1)))
    task.standalone.auto_remove, task.standalone.stdin_once = host.flag("AutoRemove"), body.flag("StdinOnce")
    group = [container.labels.get(f"com.docker.compose.{part}", "") for part in ("project", "service")]
    # An image that compose has built names a service too, and an updater copies its labels.
    is_of_image = "com.docker.compose.service" in task.standalone.image_labels
    if all(group) and container.labels.get("com.docker.compose.oneoff", str(is_of_image)) != "True":
        task.standalone.port_group = "/".join(group)
    # Clients act on these themselves.
    body.ignore("AttachStdin", "AttachStdout", "AttachStderr")
    host.ignore("ConsoleSize", "ContainerIDFile")
    body.ignore("ArgsEscaped", "OnBuild")  # they are for Windows, and for builds
    allow_default_paths(host)


def _read_placement(task: TaskSpec, others: Mapping[str, ClusterContainer]) -> None:
    for position, entry in enumerate(task.container.env):
        if found := _AFFINITY_BY_ID.fullmatch(entry):
            task.container.env[position] = (
                f"affinity:container=={name_of(others[found[1]].service) or others[found[1]].name}"
            )
    take_placement(task)


def _keys(body: Fields, defaults: Fields, name: str) -> Json:
    """Return one of Docker's sets, which are objects of empty objects, with the image's members."""
    return {key: {} for fields in (defaults, body) for key in fields.named_children(name)}


def _notes(body: Fields, task: TaskSpec, image: Fields, others: Mapping[str, ClusterContainer]) -> Notes:
    settings, host = shaped(CONFIG, body.data), shaped(HOST_CONFIG, body.raw("HostConfig"), "HostConfig")
    # The container of such an affinity is about to be removed, so no later one could be created with it.
    settings["Env"] = [entry for entry in settings["Env"] or () if not _AFFINITY_BY_ID.fullmatch(entry)] or None
    if host["NetworkMode"] in DEFAULT_MODES:
        host["NetworkMode"] = BRIDGE
    elif host["NetworkMode"].startswith(SHARED_NETWORK):
        host["NetworkMode"] = SHARED_NETWORK + others[host["NetworkMode"].removeprefix(SHARED_NETWORK)].id
    notes = noted_settings(task, settings, host)
    return replace(notes, image=inherited_settings(image), endpoints=noted_endpoints(body, task))
