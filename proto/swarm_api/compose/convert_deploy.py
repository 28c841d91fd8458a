"""`deploy`, and the older keys for the same settings: mode, replicas, placement, resources, restart, updates."""

import re
from collections.abc import Callable, Mapping
from typing import Any

from swarm_api.compose._autoscale import apply_autoscale
from swarm_api.compose.section import Section, scalar_text, texts, texts_by_key
from swarm_api.defaults import MAX_REPLICAS
from swarm_api.spec.affinities import affinity_from_text
from swarm_api.spec.crontab import parse_crontab
from swarm_api.spec.modes import MODES
from swarm_api.spec.written_data import describe_data, prevents_start_first
from swarm_api.specs_pb2 import (
    Affinity,
    CronSchedule,
    DeviceRequest,
    Placement,
    ServiceSpec,
    SpreadPreference,
    TaskSpec,
)
from swarm_api.syntax.placement import parse_platform
from swarm_api.syntax.quantities import (
    parse_duration,
    parse_nano_cpus,
    parse_share,
    parse_size,
    parse_wait,
    parse_whole,
)
from swarm_api.syntax.schedules import fill_schedule
from swarm_api.text.enums import label, parse_choice
from swarm_api.types_pb2 import (
    RESTART_ORIGIN_DEFAULT,
    RESTART_ORIGIN_RESTART_KEY,
    RESTART_ORIGIN_SPEC,
    EndpointSpec,
    Resources,
    RestartOrigin,
    RestartPolicy,
    UpdateConfig,
)

_CPU_PERIOD_US = 100_000  # the kernel's default
_BEFORE_AFFINITY = re.compile(r",(?=\s*[\w./-]+\s*[=!]=)")  # other commas belong to a pattern


def apply_deploy(spec: ServiceSpec, service: Section) -> None:
    """Apply mode, placement, resources, restart and update settings to the spec."""
    deploy = service.section("deploy")
    deploy.warnings.attempt(lambda: _mode(spec, service, deploy))
    if spec.WhichOneof("mode"):  # else it would only complain about the mode again
        deploy.warnings.attempt(lambda: _schedule(spec, deploy))
    spec.annotations.labels.update(texts_by_key(deploy.take("labels")))
    mode = deploy.parse("endpoint_mode", _choice(EndpointSpec.ResolutionMode, "endpoint mode"))
    spec.endpoint.mode = mode or EndpointSpec.RESOLUTION_MODE_VIP
    affinity = deploy.parse("x-session-affinity", _choice(EndpointSpec.SessionAffinity, "session affinity"))
    spec.endpoint.session_affinity = affinity or EndpointSpec.SESSION_AFFINITY_NONE
    _placement(spec.task.placement, deploy.section("placement"), service)
    _resources(spec, deploy.section("resources"), service)
    _restart(spec, deploy, service)
    for key, config in (("update_config", spec.update), ("rollback_config", spec.rollback)):
        if key in deploy:
            _update(config, deploy.section(key))
    apply_autoscale(spec, deploy)
    spec.max_unavailable = deploy.parse("x-max-unavailable", _budget) or 0
    spec.rebalance = bool(deploy.take("x-rebalance", False))
    policy = deploy.parse("x-on-disconnect", _choice(TaskSpec.OnDisconnect, "policy"))
    spec.task.on_disconnect = policy or TaskSpec.ON_DISCONNECT_REPLACE
    if (timeout := deploy.parse("x-disconnect-timeout", lambda value: parse_duration(str(value)))) is not None:
        spec.task.disconnect_timeout.CopyFrom(timeout)
    if "x-max-concurrent" in deploy:
        deploy.warnings.add((*deploy.position, "x-max-concurrent"), "has no effect without 'mode: replicated-job'.")
    deploy.finish()


def _choice(enum: Any, what: str) -> Callable[[Any], Any]:
    """A parser for the values of an enum."""
    return lambda value: parse_choice(enum, value, what)


def _budget(value: object) -> int:
    tasks = parse_whole(str(value), "number of tasks")
    if not tasks:
        raise ValueError("0 would block every update and drain; write 1 or more, or remove the key")
    if tasks > MAX_REPLICAS:
        raise ValueError(f"a service has at most {MAX_REPLICAS} tasks")
    return tasks


def _mode(spec: ServiceSpec, service: Section, deploy: Section) -> None:
    mode = str(deploy.take("mode", "replicated"))
    if mode not in MODES:
        raise deploy.error(f"{mode!r} is not a valid mode; use {', '.join(MODES)}", (*deploy.position, "mode"))
    replicas = deploy.parse("replicas", lambda value: parse_whole(str(value), "number of replicas"))
    scale = service.parse("scale", lambda value: parse_whole(str(value), "number of replicas"))
    if replicas is not None and scale is not None and replicas != scale:
        raise service.error("'scale' and 'deploy.replicas' differ; use one of them")
    count = scale if replicas is None else replicas
    if mode in ("global", "global-job"):
        if count is not None:
            raise service.error(f"the mode {mode!r} runs one task on each node, so it cannot have replicas")
        (spec.global_job if mode == "global-job" else getattr(spec, "global")).SetInParent()
    elif mode == "replicated":
        spec.replicated.replicas = 1 if count is None else count
    else:
        spec.replicated_job.total_completions = spec.replicated_job.max_concurrent = 1 if count is None else count
        at_once = deploy.parse("x-max-concurrent", lambda value: parse_whole(str(value), "number of tasks"))
        if at_once is not None:
            spec.replicated_job.max_concurrent = at_once


def has_number(service: Mapping[str, Any]) -> bool:
    """Whether the file says how many tasks the service has."""
    return service.get("scale") is not None or (service.get("deploy") or {}).get("replicas") is not None


def _schedule(spec: ServiceSpec, deploy: Section) -> None:
    """`x-schedule: "*/5 * * * *"`, or a mapping with expression, time_zone, concurrency, ..."""
    value = deploy.take("x-schedule")
    if value is None:
        return
    if not isinstance(value, dict):
        value = {"expression": str(value)}
    section = Section(value, (*deploy.position, "x-schedule"), deploy.warnings)
    spec.schedule.expression = section.parse("expression", _cron_expression) or ""
    given = {
        "time_zone": section.parse("time_zone" if "time_zone" in section else "timezone", _time_zone),
        "concurrency": section.parse("concurrency", _parse_concurrency),
        "starting_deadline": section.parse("starting_deadline", parse_duration),
        "keep_runs": section.parse("keep_runs", lambda number: parse_whole(str(number), "number of runs")),
        "suspend": section.take("suspend") if isinstance(section.get("suspend"), int) else section.switch("suspend"),
    }
    fill_schedule(spec.schedule, {name: one for name, one in given.items() if one is not None})
    section.finish(dict.fromkeys(section.remaining_keys(), f"the keys are expression, {', '.join(given)}"))


def _time_zone(value: Any) -> str:
    if isinstance(value, str):
        return value
    raise ValueError(f"{value!r:.60} is not a time zone; write a name such as Europe/Berlin")


def _parse_concurrency(value: Any) -> str:
    return label(CronSchedule.Concurrency, parse_choice(CronSchedule.Concurrency, value, "concurrency policy"))


def _cron_expression(value: Any) -> str:
    parse_crontab(str(value))
    return str(value)


def _placement(placement: Placement, section: Section, service: Section) -> None:
    placement.constraints.extend(texts(section.take("constraints")))
    for item, position in section.items("preferences"):
        preference = Section(item, position, section.warnings)
        placement.preferences.append(SpreadPreference(descriptor=str(preference.take("spread", ""))))
        preference.finish()
    placement.max_replicas = (
        section.parse("max_replicas_per_node", lambda value: parse_whole(str(value), "number of tasks")) or 0
    )
    strategy = section.parse("x-strategy", _choice(Placement.Strategy, "strategy"))
    placement.strategy = strategy or Placement.STRATEGY_CLUSTER_DEFAULT
    for affinities in section.parse_each("x-affinities", _affinities):
        placement.affinities.extend(affinities)
    section.finish()
    platform = service.take("platform")
    if platform:
        placement.platforms.append(parse_platform(str(platform)))


def _affinities(value: Any) -> list[Affinity]:
    return list(map(affinity_from_text, _BEFORE_AFFINITY.split(str(value))))


def _resources(spec: ServiceSpec, section: Section, service: Section) -> None:
    limits, reservations = section.section("limits"), section.section("reservations")
    resources = spec.task.resources
    _amounts(resources.limits, limits)
    _amounts(resources.reservations, reservations)
    older_keys = (
        ("cpus", "nano_cpus", parse_nano_cpus, resources.limits),
        ("mem_limit", "memory_bytes", parse_size, resources.limits),
        ("pids_limit", "pids", _pids, resources.limits),
        ("mem_reservation", "memory_bytes", parse_size, resources.reservations),
    )
    for key, attribute, parser, target in older_keys:
        value = service.parse(key, parser)
        if value is not None and not getattr(target, attribute):
            setattr(target, attribute, value)
    quota, period = service.integer("cpu_quota"), service.integer("cpu_period", _CPU_PERIOD_US)
    if quota > 0 and period > 0 and not resources.limits.nano_cpus:
        resources.limits.nano_cpus = quota * 10**9 // period
    for item, position in reservations.items("generic_resources"):
        discrete = Section(item, position, section.warnings).section("discrete_resource_spec")
        resources.reservations.generic[str(discrete.take("kind", ""))] = discrete.integer("value")
        discrete.finish()
    _devices(spec, reservations, "devices")
    _devices(spec, service, "gpus")
    for rest in (limits, reservations, section):
        rest.finish()


def _amounts(target: Resources, section: Section) -> None:
    cpus = section.parse("cpus", parse_nano_cpus)
    memory = section.parse("memory", parse_size)
    pids = section.parse("pids", _pids)
    target.nano_cpus, target.memory_bytes, target.pids = cpus or 0, memory or 0, pids or 0


def _pids(value: Any) -> int:
    return 0 if str(value) == "-1" else parse_whole(str(value), "number of processes")


def _devices(spec: ServiceSpec, section: Section, key: str) -> None:
    if part_value := section.take(key):
        items = [{"count": "all"}] if part_value == "all" else part_value
        for number, item in enumerate(items):
            device = Section(item, (*section.position, key, number), section.warnings)
            spec.task.container.device_requests.append(_device_request(device, is_gpu=key == "gpus"))


def _device_request(device: Section, *, is_gpu: bool) -> DeviceRequest:
    count = device.take("count")
    request = DeviceRequest(
        driver=str(device.take("driver", "")),
        device_ids=texts(device.take("device_ids")),
        capabilities=texts(device.take("capabilities")) or (["gpu"] if is_gpu else []),
    )
    if count is None:
        request.count = 0 if request.device_ids else -1
    else:
        place = (*device.position, "count")
        number = device.parsed(
            str(count), lambda text: -1 if text in ("all", "-1") else parse_whole(text, "count"), place
        )
        request.count = number
    request.options.update(texts_by_key(device.take("options")))
    device.finish()
    return request


def _restart(spec: ServiceSpec, deploy: Section, service: Section) -> None:
    """`deploy.restart_policy`, or else the older `restart`.

    Without either, compose starts a container once.  On a cluster it also has to survive its machine: what ends by
    itself with 0 has finished, and everything else is started again, unless the manager takes it for a one-shot.
    """
    older = service.take("restart")
    if "restart_policy" not in deploy:
        text = "on-failure" if older in (None, "") else str(older)
        spec.task.restart.CopyFrom(service.parsed(text, parse_restart, (*service.position, "restart")))
        return
    section = deploy.section("restart_policy")
    restart = spec.task.restart
    condition = section.parse("condition", _restart_condition)
    restart.condition = condition or RestartPolicy.CONDITION_ANY
    for key in ("delay", "window"):
        duration = section.parse(key, parse_duration)
        if duration is not None:
            getattr(restart, key).CopyFrom(duration)
    restart.max_attempts = section.parse("max_attempts", lambda value: parse_whole(str(value), "number")) or 0
    section.finish()


def restart_origin(service: Mapping[str, Any]) -> RestartOrigin.ValueType:
    """Return which key of the file gives the service its restart policy."""
    if (service.get("deploy") or {}).get("restart_policy") is not None:
        return RESTART_ORIGIN_SPEC
    return RESTART_ORIGIN_DEFAULT if service.get("restart") in (None, "") else RESTART_ORIGIN_RESTART_KEY


def _restart_condition(text: str) -> "RestartPolicy.Condition.ValueType":
    """Compose takes the words of `restart` here, too."""
    if text in ("always", "unless-stopped", "no"):
        return parse_restart(text).condition
    return parse_choice(RestartPolicy.Condition, text, "restart condition")


def parse_restart(text: str) -> RestartPolicy:
    """`no`, `always`, `unless-stopped`, `on-failure` or `on-failure:3`."""
    name, colon, attempts = text.partition(":")
    if name == "on-failure":
        return RestartPolicy(
            condition=RestartPolicy.CONDITION_ON_FAILURE,
            max_attempts=parse_whole(attempts, "number of attempts") if colon else 0,
        )
    if text in ("always", "unless-stopped", "any"):
        return RestartPolicy(condition=RestartPolicy.CONDITION_ANY)
    if text in ("no", "none", "false", "False"):
        return RestartPolicy(condition=RestartPolicy.CONDITION_NONE)
    raise ValueError(f"{text!r} is not a restart policy; use no, always, on-failure[:N] or unless-stopped")


def warn_of_stop_first(spec: ServiceSpec, section: Section) -> None:
    """Warn if the service asks for start-first and its mounts rule that out."""
    mounts = spec.task.container.mounts
    has_own_copies = spec.recreations or any(mount.per_replica or ".Task." in mount.source for mount in mounts)
    if spec.replicated.replicas > 1 and not has_own_copies:  # they write one copy anyway
        return
    for key, config in (("update_config", spec.update), ("rollback_config", spec.rollback)):
        if data := prevents_start_first(config, spec.task, spec.task):
            section.warnings.add(
                (*section.position, "deploy", key, "order"),
                f"becomes stop-first, because two tasks would write {describe_data(data)}; if that is safe, add "
                "'x-allow-overlap: true' next to it.",
            )


def _update(config: UpdateConfig, section: Section) -> None:
    parallelism = section.parse("parallelism", lambda value: parse_whole(scalar_text(value), "number of tasks"))
    config.parallelism = 1 if parallelism is None else parallelism  # 0 is: all at once
    for key in ("delay", "monitor"):
        duration = section.parse(key, parse_duration)
        if duration is not None and (key == "monitor" or duration.ToNanoseconds()):  # no delay is the default
            getattr(config, key).CopyFrom(duration)
    action = section.parse("failure_action", _choice(UpdateConfig.FailureAction, "failure action"))
    config.failure_action = action or UpdateConfig.FAILURE_ACTION_PAUSE
    config.only_pauses = action == UpdateConfig.FAILURE_ACTION_PAUSE
    config.order = section.parse("order", _choice(UpdateConfig.Order, "order")) or UpdateConfig.ORDER_STOP_FIRST
    ratio = section.parse("max_failure_ratio", float) or 0.0
    if not 0 <= ratio <= 1:
        raise section.error("max_failure_ratio is between 0 and 1", (*section.position, "max_failure_ratio"))
    config.max_failure_ratio = ratio
    config.allow_overlap = section.switch("x-allow-overlap")
    if (listen_timeout := section.parse("x-listen-timeout", parse_wait)) is not None:
        config.listen_timeout.CopyFrom(listen_timeout)
    canary = section.parse("x-canary", lambda value: parse_share(str(value)))
    if canary is not None:
        config.canary.CopyFrom(canary)
    section.finish()
