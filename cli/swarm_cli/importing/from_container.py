"""Containers of docker compose or `docker run` as a compose service.

The source is what runs, not the project's file: that may have changed, or need variables that are gone.
"""

from collections.abc import Iterator

from swarm_api.defaults import ENGINE_NETWORKS
from swarm_api.spec.port_reach import DATABASE_PORTS
from swarm_api.syntax.ports import is_any_address

from swarm_cli.importing.survey import Engine, Json
from swarm_cli.importing.workload import (
    PROCESS,
    PROJECT_LABEL,
    Fields,
    Replica,
    Table,
    Workload,
    add_mount,
    cpus,
    put,
    stack_name,
    ulimits,
)

_DEVICE: Table = {"PathOnHost": "source", "PathInContainer": "target", "CgroupPermissions": "permissions"}
_DEVICE_REQUEST: Table = {
    "Driver": "driver",
    "Count": "count",
    "DeviceIDs": "device_ids",
    "Capabilities": ("capabilities", lambda alternatives: alternatives[0]),
    "Options": "options",
}
_CONFIG: Table = {
    **PROCESS,
    "Entrypoint": "entrypoint",
    "Cmd": "command",
    "WorkingDir": "working_dir",
    "Domainname": "domainname",
    "Tty": "tty",
    "ExposedPorts": ("expose", sorted),
    "StopTimeout": ("stop_grace_period", "{}s".format),
}
_HOST: Table = {
    "Annotations": "annotations", "CapAdd": "cap_add", "CapDrop": "cap_drop", "CgroupParent": "cgroup_parent",
    "CgroupnsMode": "cgroup", "CpuPeriod": "cpu_period", "CpuQuota": "cpu_quota", "CpuShares": "cpu_shares",
    "CpusetCpus": "cpuset", "DeviceCgroupRules": "device_cgroup_rules", "Dns": "dns", "DnsOptions": "dns_opt",
    "DnsSearch": "dns_search", "ExtraHosts": "extra_hosts", "GroupAdd": "group_add", "Init": "init", "IpcMode": "ipc",
    "LogConfig.Type": "logging.driver", "LogConfig.Config": "logging.options", "Memory": "mem_limit",
    "MemoryReservation": "mem_reservation", "MemorySwap": "memswap_limit", "MemorySwappiness": "mem_swappiness",
    "NanoCpus": ("cpus", cpus), "OomKillDisable": "oom_kill_disable", "OomScoreAdj": "oom_score_adj", "PidMode": "pid",
    "PidsLimit": "pids_limit", "Privileged": "privileged", "ReadonlyRootfs": "read_only", "Runtime": "runtime",
    "SecurityOpt": "security_opt", "ShmSize": "shm_size", "StorageOpt": "storage_opt", "Sysctls": "sysctls",
    "UTSMode": "uts", "Ulimits": ("ulimits", ulimits), "UsernsMode": "userns_mode",
    "Tmpfs": ("tmpfs", lambda mounts: [f"{path}:{options}".rstrip(":") for path, options in mounts.items()]),
    "Devices": ("devices", lambda devices: [Fields(device).translate(_DEVICE) for device in devices]),
    "DeviceRequests": ("gpus", lambda requests: [Fields(request).translate(_DEVICE_REQUEST) for request in requests]),
}  # fmt: skip
#: Set by the engine or the client, or repeated in the container's `Mounts`.
_DERIVED = (
    "Config.AttachStdin", "Config.AttachStdout", "Config.AttachStderr", "Config.StdinOnce", "Config.ArgsEscaped",
    "Config.Volumes", "HostConfig.Binds", "HostConfig.VolumesFrom", "HostConfig.VolumeDriver", "HostConfig.ConsoleSize",
    "HostConfig.MaskedPaths", "HostConfig.ReadonlyPaths", "HostConfig.ContainerIDFile",
)  # fmt: skip
#: What the engine gives a container in a network. A MAC address that was asked for is also in `Config`.
_ASSIGNED = (
    "NetworkID", "EndpointID", "Gateway", "IPAddress", "IPPrefixLen", "IPv6Gateway", "GlobalIPv6Address",
    "GlobalIPv6PrefixLen", "MacAddress", "DNSNames",
)  # fmt: skip


def labels_of(container: Json) -> dict[str, str]:
    """Return a container's labels."""
    return container["Config"].get("Labels") or {}


def service_of(container: Json) -> tuple[str, str]:
    """Return the stack and service of a container. One outside any project is a stack of its own."""
    labels, name = labels_of(container), container["Name"].lstrip("/")
    if "com.docker.compose.config-hash" not in labels:  # an image that compose built has the other labels, too
        return stack_name(name), name
    return stack_name(labels.get(PROJECT_LABEL, name)), labels.get("com.docker.compose.service", name)


def from_containers(containers: list[Json], engine: Engine) -> Workload:
    """Translate the containers of one service."""
    newest = max(containers, key=lambda container: container["Created"])
    workload = _translate(newest, containers, engine)
    for container in containers:
        if container is not newest:
            workload.notes += _replica_notes(container, newest)
    workload.notes += _lost_circumstances(newest, engine)
    return workload


def _replica_notes(container: Json, newest: Json) -> Iterator[str]:
    name = container["Name"].lstrip("/")
    yield f"no longer answers to the name {name}."
    if _settings(container) != _settings(newest):
        yield f"{name} has other settings than {newest['Name'].lstrip('/')}, which the file describes."


def _settings(container: Json) -> tuple[object, ...]:
    """Return what equal replicas have in common. The hash covers compose's file, and `docker update` sets numbers."""
    host = container["HostConfig"]
    numbers = {key: value for key, value in host.items() if isinstance(value, int) and value}
    file_hash = labels_of(container).get("com.docker.compose.config-hash")
    return container["Image"], file_hash, numbers, host.get("RestartPolicy"), host.get("CpusetCpus")


def _lost_circumstances(container: Json, engine: Engine) -> Iterator[str]:
    """Name the settings that show only by what is absent, or in comparison with the image."""
    config, host = container["Config"], container["HostConfig"]
    image = engine.images.get(container["Image"], {})
    if container["State"].get("Paused"):
        yield "is paused, and runs after the move."
    if host.get("MaskedPaths") == [] and not host.get("Privileged"):
        yield "systempaths=unconfined has no equivalent and is left out."
    for entry in (image.get("Config") or {}).get("Env") or ():
        variable = entry.partition("=")[0]
        if variable in (config.get("Env") or ()):
            yield f"unsets the image's variable {variable}, which is set after the move."
    if image and not _is_name_of(config["Image"], container["Image"], image.get("RepoTags") or []):
        yield f"its image no longer has the name {config['Image']}, so another version would run; tag the one you want."


def _is_name_of(name: str, image_id: str, tags: list[str]) -> bool:
    if "@" in name or image_id.removeprefix("sha256:").startswith(name.removeprefix("sha256:")):
        return True
    short = name.removeprefix("docker.io/").removeprefix("library/")
    return short in tags or f"{short}:latest" in tags


def _translate(newest: Json, containers: list[Json], engine: Engine) -> Workload:
    fields = Fields({"Config": _own_config(newest, engine), "HostConfig": newest["HostConfig"]})
    keys = fields.translate(_CONFIG, "Config.") | fields.translate(_HOST, "HostConfig.")
    defaults = {
        "hostname": newest["Id"][:12],
        "shm_size": 64 * 2**20,
        "ipc": "private",
        "runtime": engine.info.get("DefaultRuntime"),
        "logging": {"driver": engine.info.get("LoggingDriver")},
        "cgroup": "private" if engine.info.get("CgroupVersion") == "2" else "host",
    }
    keys = {key: value for key, value in keys.items() if value != defaults.get(key)}
    image = engine.images.get(newest["Image"], {}).get("Config") or {}
    if image.get("Entrypoint") and not any(newest["Config"].get("Entrypoint") or ()):
        keys["entrypoint"] = []
    if newest["HostConfig"].get("Init") is False:
        keys["init"] = False
    restart = fields.take("HostConfig.RestartPolicy") or {}
    keys["restart"] = f"{restart.get('Name') or 'no'}:{restart.get('MaximumRetryCount', 0)}".removesuffix(":0")
    replicas = [Replica(engine.info["Name"], slot, container) for slot, container in enumerate(containers, 1)]
    workload = Workload(*service_of(newest), keys, replicas)
    put(keys, "deploy.replicas", sum(container["State"]["Running"] for container in containers))
    if not keys["deploy"]["replicas"]:
        workload.notes.append("does not run, so it has 0 replicas.")
    _add_ports(workload, fields.take("HostConfig.PortBindings") or {})
    workload.note_database_ports()
    _add_mounts(workload, newest, fields.take("HostConfig.Mounts") or [])
    _add_networks(workload, newest, fields.take("HostConfig.NetworkMode"), engine)
    for entry in filter(None, labels_of(newest).get("com.docker.compose.depends_on", "").split(",")):
        name, condition, *restarts = (*entry.split(":"), "service_started")
        keys.setdefault("depends_on", {})[name] = {"condition": condition}
        if "true" in restarts:
            keys["depends_on"][name]["restart"] = True
    for path in _DERIVED:
        fields.take(path)
    workload.notes += fields.notes()
    return workload


def _own_config(container: Json, engine: Engine) -> Json:
    """Return the Config without what it has from its image, so that a newer image can change that."""
    config, image = container["Config"], engine.images.get(container["Image"], {}).get("Config") or {}
    own = {key: value for key, value in config.items() if value != image.get(key)}
    own["Image"] = config["Image"]
    own["Env"] = [entry for entry in config.get("Env") or () if entry not in (image.get("Env") or ())]
    own["Labels"] = dict(sorted(labels_of(container).items() - (image.get("Labels") or {}).items()))
    if "Entrypoint" in own:  # it resets the image's command
        own["Cmd"] = config.get("Cmd")
    return own


def _add_ports(workload: Workload, bindings: Json) -> None:
    for inner, outers in bindings.items():
        target, _, protocol = inner.partition("/")
        for outer in outers or ():
            port = {"target": int(target), "protocol": protocol or "tcp"}
            if outer.get("HostPort"):
                port["published"] = outer["HostPort"]
            if outer.get("HostIp") and not is_any_address(outer["HostIp"]):
                port |= {"host_ip": outer["HostIp"], "mode": "host"}
            elif outer.get("HostIp") and int(target) in DATABASE_PORTS:  # its owner has opened it on purpose
                port["host_ip"] = outer["HostIp"]
            workload.keys.setdefault("ports", []).append(port)


def _add_mounts(workload: Workload, container: Json, asked: list[Json]) -> None:
    mounts = {mount["Target"].rstrip("/"): mount for mount in asked}
    for found in container["Mounts"]:
        if found["Type"] in ("bind", "volume"):
            mount = {"Type": found["Type"], "Target": found["Destination"], "ReadOnly": not found["RW"]}
            if found.get("Propagation") not in (None, "", "rprivate"):
                mount["BindOptions"] = {"Propagation": found["Propagation"]}
            for option in found.get("Mode", "").split(","):
                if option == "nocopy":
                    put(mount, "VolumeOptions.NoCopy", value=True)
                elif option in ("z", "Z") and found["Type"] == "bind":
                    put(mount, "BindOptions.SELinux", option)
            mounts.setdefault(found["Destination"], mount | {"Source": found.get("Name") or found["Source"]})
    for target in sorted(mounts):
        add_mount(workload, mounts[target])


def _add_networks(workload: Workload, container: Json, mode: str, engine: Engine) -> None:
    if mode.startswith("container:"):
        partner = engine.containers.get(mode.removeprefix("container:"))
        workload.keys["network_mode"] = f"service:{service_of(partner)[1]}" if partner else mode
        workload.keys.pop("hostname", None)  # the partner's
        return
    for name, endpoint in container["NetworkSettings"]["Networks"].items():
        if name not in ENGINE_NETWORKS:
            aliases = {container["Name"].lstrip("/"), *(endpoint.get("Aliases") or ())}
            aliases -= {container["Id"][:12], workload.name}
            workload.networks[name] = engine.networks.get(name, {})
            workload.keys.setdefault("networks", {})[name] = {"aliases": sorted(aliases)}
        fields = Fields(endpoint)
        for address in filter(None, (fields.take("IPAMConfig.IPv4Address"), fields.take("IPAMConfig.IPv6Address"))):
            workload.notes.append(f"its fixed address {address} in {name} is left out; use the service's name.")
        for link in fields.take("Links") or ():
            _add_link(workload, link, engine)
        for path in ("Aliases", *_ASSIGNED):
            fields.take(path)
        workload.notes += [f"in {name}, {note}" for note in fields.notes()]
    if not workload.networks:
        workload.keys["network_mode"] = mode if mode in ENGINE_NETWORKS else "bridge"


def _add_link(workload: Workload, link: str, engine: Engine) -> None:
    """Keep a link's alias. As in Docker, only this service knows a name of `external_links`."""
    target, _, alias = link.partition(":")
    linked = next((found for found in engine.containers.values() if found["Name"] == f"/{target}"), None)
    new_target = target
    if linked and service_of(linked)[0] == workload.stack:
        new_target = service_of(linked)[1]
    entry = f"{new_target}:{alias}"
    if alias not in ("", target, new_target) and entry not in workload.keys.get("external_links", ()):
        workload.keys.setdefault("external_links", []).append(entry)
