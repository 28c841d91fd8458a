"""How the flags of `service create` and `service update` change a spec.

A flag that is not given leaves its part of the spec unchanged, so both commands apply the same functions.  `--env` of
create is `--env-add` of update, and so on.
"""

import itertools
import shlex
from collections.abc import Mapping, Sequence
from typing import Any

from swarm_api.files.bounded_file import ENV_FILE_BYTES, read_bounded
from swarm_api.files.user_text import setting_lines
from swarm_api.spec.affinities import affinity_text
from swarm_api.spec.constraints import parse_constraints, without_spacing
from swarm_api.specs_pb2 import Placement, ServiceSpec, TaskSpec
from swarm_api.syntax.placement import take_placement
from swarm_api.text.enums import from_label, label
from swarm_api.types_pb2 import (
    EndpointSpec,
    PortConfig,
    Resources,
    RestartPolicy,
    UpdateConfig,
)

from swarm_cli.flags.autoscale import apply_autoscale
from swarm_cli.flags.container import apply_container_flags, change_items, change_pairs, warn_of_absent
from swarm_cli.flags.routes import apply_routes
from swarm_cli.flags.schedule import apply_schedule
from swarm_cli.render.output import warn

Flags = Mapping[str, Any]


def apply_flags(spec: ServiceSpec, flags: Flags) -> None:
    """Apply the given flags to `spec`.  ValueError when two contradict each other."""
    for apply in (
        _apply_mode,
        apply_autoscale,
        apply_schedule,
        _apply_container,
        _apply_attachments,
        _apply_health,
        _apply_resources,
        _apply_restart,
        _apply_placement,
        _apply_endpoint,
        apply_routes,
    ):
        apply(spec, flags)
    _apply_update(spec.update, "update", flags, spec)
    _apply_update(spec.rollback, "rollback", flags, spec)


def _apply_mode(spec: ServiceSpec, flags: Flags) -> None:
    mode = flags.get("mode")
    if mode is not None:
        getattr(spec, mode.replace("-", "_")).SetInParent()
    chosen = spec.WhichOneof("mode") or "replicated"
    replicas, concurrent = flags.get("replicas"), flags.get("max_concurrent")
    if replicas is not None:
        if chosen == "replicated":
            spec.replicated.replicas = replicas
        elif chosen == "replicated_job":
            spec.replicated_job.total_completions = replicas
        else:
            raise ValueError("--replicas needs the mode replicated or replicated-job.")
    elif mode == "replicated":
        spec.replicated.replicas = 1
    elif mode == "replicated-job":
        spec.replicated_job.total_completions = 1
    if concurrent is not None:
        if chosen != "replicated_job":
            raise ValueError("--max-concurrent needs the mode replicated-job.")
        spec.replicated_job.max_concurrent = concurrent


def _apply_container(spec: ServiceSpec, flags: Flags) -> None:
    container = spec.task.container
    for flag, attribute in (
        ("image", "image"),
        ("hostname", "hostname"),
        ("user", "user"),
        ("workdir", "dir"),
        ("tty", "tty"),
        ("init", "init"),
        ("read_only", "read_only"),
        ("stop_signal", "stop_signal"),
    ):
        if flags.get(flag) is not None:
            setattr(container, attribute, flags[flag])
    if flags.get("stop_grace_period") is not None:
        container.stop_grace_period.CopyFrom(flags["stop_grace_period"])
    if flags.get("entrypoint") is not None:
        container.command[:] = shlex.split(flags["entrypoint"])
    if flags.get("args") is not None:
        container.args[:] = flags["args"] if not isinstance(flags["args"], str) else shlex.split(flags["args"])
    variables = [line for path in flags.get("env_file") or () for line in read_env_file(path)]
    variables += flags.get("env_add") or ()
    change_items(container.env, {**flags, "env_add": variables}, "env", lambda line: line.partition("=")[0])
    if variables:
        take_placement(spec.task)
    apply_container_flags(container, flags)
    if flags.get("log_driver") is not None:
        spec.task.log_driver.name = flags["log_driver"]
        spec.task.log_driver.options.clear()  # as in Docker: a driver refuses the options of another
    for key, value in flags.get("log_opt") or ():
        spec.task.log_driver.options[key] = value


def _apply_attachments(spec: ServiceSpec, flags: Flags) -> None:
    """Labels, mounts, secrets, configs and networks."""
    container = spec.task.container
    change_pairs(spec.annotations.labels, flags, "label")
    change_pairs(container.labels, flags, "container_label")
    change_items(container.mounts, flags, "mount", lambda mount: mount.target)
    change_items(container.secrets, flags, "secret", lambda secret: secret.secret_name)
    change_items(container.configs, flags, "config", lambda config: config.config_name)
    change_items(spec.task.networks, flags, "network", lambda network: network.target)


def _apply_health(spec: ServiceSpec, flags: Flags) -> None:
    container = spec.task.container
    timing = ("interval", "timeout", "start_period", "start_interval")
    given = [name for name in ("cmd", "retries", *timing) if flags.get(f"health_{name}") is not None]
    readiness = flags.get("health_readiness")
    if flags.get("no_healthcheck"):
        if given or readiness:
            raise ValueError("--no-healthcheck cannot be combined with other --health flags.")
        container.healthcheck.test[:] = ["NONE"]
        container.healthcheck.readiness = False
        return
    if readiness is not None and readiness != container.healthcheck.readiness:
        container.healthcheck.readiness = readiness
    if flags.get("health_cmd"):
        container.healthcheck.test[:] = ["CMD-SHELL", flags["health_cmd"]]
    elif "cmd" in given or (given and container.healthcheck.test[:1] == ["NONE"]):
        del container.healthcheck.test[:]  # as in Docker: the image's command applies again
    if "retries" in given:
        container.healthcheck.retries = flags["health_retries"]
    for name in timing:
        if name in given:
            getattr(container.healthcheck, name).CopyFrom(flags[f"health_{name}"])


def _apply_resources(spec: ServiceSpec, flags: Flags) -> None:
    resources = spec.task.resources

    def put(target: Resources, attribute: str, flag: str) -> None:
        if flags.get(flag) is not None:
            setattr(target, attribute, flags[flag])

    put(resources.limits, "nano_cpus", "limit_cpu")
    put(resources.limits, "memory_bytes", "limit_memory")
    put(resources.limits, "pids", "limit_pids")
    put(resources.reservations, "nano_cpus", "reserve_cpu")
    put(resources.reservations, "memory_bytes", "reserve_memory")
    for kind in flags.get("generic_resource_rm") or ():
        resources.reservations.generic.pop(kind, None)
    for kind, count in (pair for pairs in flags.get("generic_resource_add") or () for pair in pairs):
        resources.reservations.generic[kind] = count


def _apply_restart(spec: ServiceSpec, flags: Flags) -> None:
    if flags.get("restart_condition") is not None:
        spec.task.restart.condition = from_label(RestartPolicy.Condition, flags["restart_condition"])
    if flags.get("restart_delay") is not None:
        spec.task.restart.delay.CopyFrom(flags["restart_delay"])
    if flags.get("restart_max_attempts") is not None:
        spec.task.restart.max_attempts = flags["restart_max_attempts"]
    if flags.get("restart_window") is not None:
        spec.task.restart.window.CopyFrom(flags["restart_window"])


def _apply_update(config: UpdateConfig, prefix: str, flags: Flags, spec: ServiceSpec) -> None:
    """`config` is the spec's `prefix`: update or rollback."""
    given = {
        name: flags[f"{prefix}_{name}"]
        for name in config.DESCRIPTOR.fields_by_name
        if flags.get(f"{prefix}_{name}") is not None
    }
    if not given:
        return
    if not spec.HasField("update" if prefix == "update" else "rollback"):
        config.parallelism = 1  # the default, 0, means all at once
    for name, value in given.items():
        if name in ("delay", "monitor", "listen_timeout"):
            getattr(config, name).CopyFrom(value)
        elif name == "failure_action":
            config.failure_action = from_label(UpdateConfig.FailureAction, value)
            config.only_pauses = config.failure_action == UpdateConfig.FAILURE_ACTION_PAUSE
        elif name == "canary":
            config.canary.CopyFrom(value)
            if not value.WhichOneof("size"):
                config.ClearField("canary")
        elif name == "order":
            config.order = from_label(UpdateConfig.Order, value)
        else:
            setattr(config, name, value)


def _apply_constraints(placement: Placement, flags: Flags) -> None:
    removed = [without_spacing(text) for text in flags.get("constraint_rm") or ()]
    change_items(placement.constraints, {**flags, "constraint_rm": removed}, "constraint", without_spacing)
    for old, new in itertools.combinations(parse_constraints(placement.constraints, skip_unreadable=True), 2):
        if old.excludes(new) or new.excludes(old):
            warn(f"No node can meet both {old.text!r} and {new.text!r}; remove one: 'service update --constraint-rm'.")


def _apply_placement(spec: ServiceSpec, flags: Flags) -> None:
    placement = spec.task.placement
    _apply_constraints(placement, flags)
    change_items(placement.preferences, flags, "placement_pref", lambda preference: preference.descriptor)
    change_items(placement.affinities, flags, "affinity", affinity_text)
    if flags.get("replicas_max_per_node") is not None:
        placement.max_replicas = flags["replicas_max_per_node"]
    if flags.get("strategy") is not None:
        word = "cluster-default" if flags["strategy"] == "default" else flags["strategy"]
        placement.strategy = from_label(Placement.Strategy, word)
    if flags.get("platform"):
        del placement.platforms[:]
        placement.platforms.extend(flags["platform"])
    if flags.get("on_disconnect") is not None:
        spec.task.on_disconnect = from_label(TaskSpec.OnDisconnect, flags["on_disconnect"])
        if spec.task.on_disconnect != TaskSpec.ON_DISCONNECT_STOP:
            spec.task.ClearField("disconnect_timeout")
    if flags.get("disconnect_timeout") is not None:
        spec.task.disconnect_timeout.CopyFrom(flags["disconnect_timeout"])
    if flags.get("max_unavailable") is not None:
        spec.max_unavailable = flags["max_unavailable"]
    if flags.get("rebalance") is not None:
        spec.rebalance = flags["rebalance"]


def _warn_of_other_ports(removed: Sequence[PortConfig], endpoint: EndpointSpec) -> None:
    """Warn if --publish-rm closes a published port other than the one that it names."""
    for port in endpoint.ports:
        named = {other.published_port for other in removed if _target(other) == _target(port)}
        if named and port.published_port and named.isdisjoint({0, port.published_port}):
            pair = f"{port.published_port}:{_target(port)}"
            warn(f"--publish-rm goes by the container's port, so it closes {pair}; --publish-add opens that again.")


def _target(port: PortConfig) -> str:
    return f"{port.target_port}/{label(PortConfig.Protocol, port.protocol)}"


def _apply_endpoint(spec: ServiceSpec, flags: Flags) -> None:
    if flags.get("endpoint_mode") is not None:
        spec.endpoint.mode = from_label(spec.endpoint.ResolutionMode, flags["endpoint_mode"])
    if flags.get("session_affinity") is not None:
        spec.endpoint.session_affinity = from_label(EndpointSpec.SessionAffinity, flags["session_affinity"])
    added = [port for ports in flags.get("publish_add") or () for port in ports]
    gone = {_target(port) for ports in flags.get("publish_rm") or () for port in ports}
    warn_of_absent("publish", gone, map(_target, spec.endpoint.ports), "port with the target (the container's port)")
    _warn_of_other_ports([port for ports in flags.get("publish_rm") or () for port in ports], spec.endpoint)
    replaced = {(p.published_port, p.protocol) for p in added if p.published_port}
    if flags.get("force_port"):
        if not added:
            raise ValueError("--force-port needs a port to publish in the same command.")
        for port in added:
            port.force = True
    if not added and not gone:
        return
    kept = [
        port
        for port in spec.endpoint.ports
        if _target(port) not in gone and (port.published_port, port.protocol) not in replaced
    ]
    ports = EndpointSpec(ports=[*kept, *added]).ports
    del spec.endpoint.ports[:]
    spec.endpoint.ports.extend(ports)


def read_env_file(path: str) -> list[str]:
    """The NAME=value lines of an env file, without comments; ValueError when it cannot be read."""
    try:
        return [line.strip() for line in setting_lines(read_bounded(path, ENV_FILE_BYTES))]
    except OSError as error:
        raise ValueError(f"The env file {path} cannot be read: {error.strerror}.") from error
