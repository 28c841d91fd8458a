"""Containers as `docker ps` and `docker inspect` show them."""

from collections.abc import Mapping

from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Network
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.types_pb2 import Mount

from swarm_manager.http.docker.translate.container_defaults import with_defaults
from swarm_manager.http.docker.translate.container_endpoints import WITH_ADDRESSES, endpoints_json, network_settings
from swarm_manager.http.docker.translate.container_image import command_line, with_image
from swarm_manager.http.docker.translate.container_mounts import mount_json, mounts_of
from swarm_manager.http.docker.translate.container_networks import bindings_json, ports_json, split_link
from swarm_manager.http.docker.translate.container_notes import Notes, notes_of
from swarm_manager.http.docker.translate.container_settings import bind_options, written_config, written_host_config
from swarm_manager.http.docker.translate.container_shapes import CONFIG
from swarm_manager.http.docker.translate.container_state import STATES, state_json, status_text
from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.shapes import shaped
from swarm_manager.http.docker.translate.times import format_ns
from swarm_manager.http.docker.translate.versions import NEWEST, Version

_OF_ENGINES: Json = {
    **dict.fromkeys(("ResolvConfPath", "HostnamePath", "HostsPath", "LogPath"), ""),
    **dict.fromkeys(("Driver", "MountLabel", "ProcessLabel", "AppArmorProfile"), ""),
    "GraphDriver": {"Name": "", "Data": None},
    "ExecIDs": None,
}
NODE_LABEL = "com.docker.swarm.node.name"


def spec_of(container: ClusterContainer) -> TaskSpec:
    """Return what the container is meant to be."""
    return container.service.spec.task if container.HasField("service") else container.task.spec


def created_ns(container: ClusterContainer) -> int:
    """Return when it was created."""
    return (container.service if container.HasField("service") else container.task).meta.created_at.ToNanoseconds()


def labels_of(container: ClusterContainer) -> dict[str, str]:
    """Return its labels and its image's. A task of a service also has those that Swarm mode gives it."""
    spec, task = spec_of(container), container.task
    labels = {**spec.standalone.image_labels, **spec.container.labels}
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
    notes = notes_of(spec)
    endpoints = endpoints_json(container, spec, notes, networks)
    path, *arguments = command_line(spec.container, notes.image) or [""]
    quoted = [f"'{argument}'" if " " in argument else argument for argument in arguments]
    for endpoint in endpoints.values():
        endpoint.update(Aliases=None, Links=None, DriverOpts=None)  # an engine lists none of these
    return {
        "Id": container.id,
        "Names": [f"/{container.name}"],
        "Image": notes.config.get("Image") or spec.container.image,
        "ImageID": _image_id(container),
        "Command": " ".join((path, *quoted)),
        "Created": created_ns(container) // 10**9,
        "Ports": _listed_ports(container, notes),
        "Labels": labels_of(container) | {NODE_LABEL: container.node_name},
        "State": STATES[container.state],
        "Status": status_text(container, now_ns),
        "HostConfig": {"NetworkMode": _network_mode(spec, notes, endpoints)},
        "NetworkSettings": {"Networks": endpoints},
        "Mounts": _mounts_json(container, notes),
    }


def container_json(container: ClusterContainer, networks: Mapping[str, Network], version: Version = NEWEST) -> Json:
    """Return all that is known of a container. `Node` is as in classic Swarm."""
    spec = spec_of(container)
    notes = notes_of(spec)
    endpoints, config = endpoints_json(container, spec, notes, networks), _config_json(container, notes)
    path, *arguments = command_line(spec.container, notes.image) or [""]
    ports = dict.fromkeys(_exposed(container, notes)) | bindings_json(container.ports)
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
        **_OF_ENGINES,
        "Config": config,
        "HostConfig": _host_config_json(container, notes) | {"NetworkMode": _network_mode(spec, notes, endpoints)},
        "Mounts": _mounts_json(container, notes),
        "NetworkSettings": network_settings(container, endpoints, config["Hostname"], version) | {"Ports": ports},
    }


def _config_json(container: ClusterContainer, notes: Notes) -> Json:
    spec = spec_of(container)
    config = with_image(written_config(spec, notes), notes.image)
    if not config["Hostname"]:
        is_on_host = any(wanted.target == "host" for wanted in spec.networks)
        config["Hostname"] = container.node_name if is_on_host else container.id[:12]
    return {**shaped(CONFIG, config), "Labels": labels_of(container)}


def _host_config_json(container: ClusterContainer, notes: Notes) -> Json:
    host = with_defaults(written_host_config(spec_of(container), notes), container.task.status.container.run.runtime)
    links = map(split_link, host["Links"] or ())
    host["Links"] = [f"/{name}:/{container.name}/{alias}" for name, alias in links] or None
    if not notes.config:  # it was not created through this API
        host["PortBindings"] = bindings_json(container.ports)
    return host


def _network_mode(spec: TaskSpec, notes: Notes, endpoints: Json) -> str:
    target = spec.networks[0].target if spec.networks else "bridge"
    return str(notes.host.get("NetworkMode") or next(iter(endpoints), target))


def _exposed(container: ClusterContainer, notes: Notes) -> list[str]:
    """Return the ports that a running container exposes, such as `80/tcp`."""
    if container.state not in WITH_ADDRESSES or notes.host.get("NetworkMode") in ("host", "none"):
        return []
    keys = (key for config in (notes.image, notes.config) for key in config.get("ExposedPorts") or ())
    return sorted({key if "/" in key else f"{key}/tcp" for key in keys})


def _listed_ports(container: ClusterContainer, notes: Notes) -> list[Json]:
    ports = ports_json(container.ports)
    published = {f"{port['PrivatePort']}/{port['Type']}" for port in ports}
    for key in _exposed(container, notes):
        number, _, protocol = key.partition("/")
        is_port = number.isdecimal() and len(number) <= 5 and int(number) < 2**16  # clients fail to read others
        if is_port and key not in published:
            ports.append({"PrivatePort": int(number), "Type": protocol})
    return ports


def _mounts_json(container: ClusterContainer, notes: Notes) -> list[Json]:
    """Return `Mounts`. As in an engine, it lacks those of `Tmpfs`, and `Mode` has the options as they were written."""
    options = bind_options(notes)
    options |= {mount.get("Target", "").rstrip("/"): "" for mount in notes.host.get("Mounts") or ()}
    shown = []
    for mount in mounts_of(container.task):
        mode = options.get(mount.target.rstrip("/"))
        if mode == "" and mount.type == Mount.TYPE_VOLUME:
            mode = "z"
        if mount.target not in (notes.host.get("Tmpfs") or ()):
            shown.append(mount_json(mount) | {"Mode": mode or ""})
    return shown


def _image_id(container: ClusterContainer) -> str:
    return spec_of(container).container.image_pin.rpartition("@")[2] or container.task.status.container.run.image_id
