"""A container's `Config` and `HostConfig` as they were written: its spec, with its notes laid over it."""

from dataclasses import replace

from swarm_api.specs_pb2 import TaskSpec
from swarm_api.standalone_pb2 import UpdateContainerRequest

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate import container_config as tables
from swarm_manager.http.docker.translate.container_notes import Notes, notes_of
from swarm_manager.http.docker.translate.container_shapes import CONFIG, HOST_CONFIG, UPDATE
from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.shapes import difference, shaped
from swarm_manager.http.docker.translate.tables import show


def written_config(spec: TaskSpec, notes: Notes) -> Json:
    """Return `Config`, without the image's settings."""
    shown = _without_empty(show(tables.CONFIG, spec.container))
    shown["StdinOnce"] = spec.standalone.stdin_once
    if spec.container.clear_command:
        shown["Entrypoint"] = []
    return dict(shaped(CONFIG, shown | notes.config))


def written_host_config(spec: TaskSpec, notes: Notes) -> Json:
    """Return `HostConfig`, without an engine's defaults."""
    shown = {
        **show(tables.HOST_CONFIG, spec.container),
        **show(tables.DNS, spec.container.dns_config),
        **show(tables.LOG_CONFIG, spec),
        **tables.show_limits(spec),
        "AutoRemove": spec.standalone.auto_remove,
    }
    # The notes of release 0.3 do not say which mounts were written as `Mounts`.
    others = {*bind_options(notes), *(target.rstrip("/") for target in notes.host.get("Tmpfs") or ())}
    shown["Mounts"] = [mount for mount in shown.get("Mounts", ()) if mount.get("Target", "").rstrip("/") not in others]
    host = _without_empty(shown) | notes.host
    if not _has_limits_of(Fields(host), spec):  # a gRPC client has changed them, and left the notes
        host |= {name: shown.get(name) for name in UPDATE}
    return dict(shaped(HOST_CONFIG, host))


def _has_limits_of(host: Fields, spec: TaskSpec) -> bool:
    meant = TaskSpec()
    try:
        tables.read_resources(host, meant.resources)
        meant.restart.CopyFrom(tables.read_restart(host.child("RestartPolicy")))
    except BadRequestError:
        return False
    return (
        tables.show_limits(meant) == tables.show_limits(spec)
        and host.raw("CpuShares") == spec.container.cpu_shares
        and host.text("CpusetCpus") == spec.container.cpuset_cpus
    )


def bind_options(notes: Notes) -> dict[str, str]:
    """Return the options of each of `Binds`, by its target."""
    options = {}
    for text in notes.host.get("Binds") or ():
        source, _, rest = text.partition(":")
        target, _, mode = rest.partition(":")
        options[(target or source).rstrip("/")] = mode
    return options


def noted_settings(spec: TaskSpec, config: Json, host: Json) -> Notes:
    """Return the notes with which a new container's spec reads back as these settings."""
    noted_config = difference(config, written_config(spec, Notes()))
    noted_host = difference(host, written_host_config(spec, Notes()))
    # The manager may still change these in the spec.
    noted_config["Image"] = config["Image"]
    noted_host |= {name: host.get(name) for name in ("Mounts", "CgroupnsMode")}
    return Notes(noted_config, noted_host)


def update_request(body: Fields, before: TaskSpec) -> UpdateContainerRequest:
    """Return the change of a container's limits and restart policy. As in an engine, zero changes nothing."""
    notes, restart = notes_of(before), body.child("RestartPolicy")
    old = written_host_config(before, notes)
    changes = {name: value for name, value in shaped(UPDATE, body.data).items() if value}
    if not restart.text("Name"):
        del changes["RestartPolicy"]
    if "NanoCpus" in changes:
        changes |= {"CpuQuota": 0, "CpuPeriod": 0}
    elif "CpuQuota" in changes:
        changes["NanoCpus"] = 0
    if "Memory" in changes:  # the default that followed from the first limit stays
        changes.setdefault("MemorySwap", old["MemorySwap"] or 2 * old["Memory"])
    request = UpdateContainerRequest(
        resources=before.resources,
        restart=tables.read_restart(restart) if restart.text("Name") else None,
        cpu_shares=body.integer("CpuShares") or None,
        cpuset_cpus=body.text("CpusetCpus") or None,
        memory_swap_bytes=body.integer("MemorySwap", -1) or None,
        client_data=replace(notes, host=notes.host | changes).text(),
    )
    tables.read_resources(body, request.resources)
    if body.integer("CpuPeriod") or "CpuQuota" in changes:  # either is relative to the other, which may be older
        tables.read_resources(Fields(old | changes), request.resources)
    return request


def _without_empty(shown: Json) -> Json:
    return {name: value for name, value in shown.items() if value not in ([], {})}
