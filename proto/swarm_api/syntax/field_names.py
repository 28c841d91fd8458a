"""What users call the fields of a service: the flags of swarm-cli, and the keys of compose files.

Validation names the API's fields (`task.placement.constraints`).  Its readers wrote a flag or a key, so these names
are replaced before they see them.
"""

import re
from collections.abc import Callable
from functools import cache

#: For each field, the flag of `service create`, and the key below the service in a compose file.
NAMES = {
    "autoscale.max_replicas": ("--autoscale-max", "deploy.x-autoscale.max"),
    "autoscale.min_replicas": ("--autoscale-min", "deploy.x-autoscale.min"),
    "autoscale.nano_cpus": ("--autoscale-cpu", "deploy.x-autoscale.cpu"),
    "autoscale.requests": ("--autoscale-requests", "deploy.x-autoscale.requests"),
    "endpoint.ports": ("--publish", "ports"),
    "endpoint.session_affinity": ("--session-affinity", "deploy.x-session-affinity"),
    "replicated.replicas": ("--replicas", "deploy.replicas"),
    "replicated_job.max_concurrent": ("--max-concurrent", "deploy.x-max-concurrent"),
    "replicated_job.total_completions": ("--replicas", "deploy.replicas"),
    "schedule.concurrency": ("--concurrency", "deploy.x-schedule.concurrency"),
    "schedule.expression": ("--schedule", "deploy.x-schedule"),
    "schedule.history_limit": ("--keep-runs", "deploy.x-schedule.keep_runs"),
    "schedule.starting_deadline": ("--starting-deadline", "deploy.x-schedule.starting_deadline"),
    "schedule.time_zone": ("--time-zone", "deploy.x-schedule.time_zone"),
    "task.container.args": ("The command", "command"),
    "task.container.command": ("--entrypoint", "entrypoint"),
    "task.container.configs": ("--config", "configs"),
    "task.container.dir": ("--workdir", "working_dir"),
    "task.container.env": ("--env", "environment"),
    "task.container.healthcheck.interval": ("--health-interval", "healthcheck.interval"),
    "task.container.healthcheck.readiness": ("--health-readiness", "healthcheck.x-readiness"),
    "task.container.healthcheck.start_interval": ("--health-start-interval", "healthcheck.start_interval"),
    "task.container.healthcheck.start_period": ("--health-start-period", "healthcheck.start_period"),
    "task.container.healthcheck.test": ("--health-cmd", "healthcheck.test"),
    "task.container.healthcheck.timeout": ("--health-timeout", "healthcheck.timeout"),
    "task.container.hostname": ("--hostname", "hostname"),
    "task.container.hosts": ("--host", "extra_hosts"),
    "task.container.image": ("The image", "image"),
    "task.container.ipc_mode": ("--ipc", "ipc"),
    "task.container.labels": ("--container-label", "labels"),
    "task.container.mounts": ("--mount", "volumes"),
    "task.container.pid_mode": ("--pid", "pid"),
    "task.container.secrets": ("--secret", "secrets"),
    "task.container.stop_grace_period": ("--stop-grace-period", "stop_grace_period"),
    "task.container.stop_signal": ("--stop-signal", "stop_signal"),
    "task.container.ulimits": ("--ulimit", "ulimits"),
    "task.container.user": ("--user", "user"),
    "task.disconnect_timeout": ("--disconnect-timeout", "deploy.x-disconnect-timeout"),
    "task.on_disconnect": ("--on-disconnect", "deploy.x-on-disconnect"),
    "task.placement.affinities": ("--affinity", "deploy.placement.x-affinities"),
    "task.placement.constraints": ("--constraint", "deploy.placement.constraints"),
    "task.placement.preferences": ("--placement-pref", "deploy.placement.preferences"),
    "task.placement.strategy": ("--strategy", "deploy.placement.x-strategy"),
    "task.resources.limits.memory_bytes": ("--limit-memory", "deploy.resources.limits.memory"),
    "task.resources.limits.nano_cpus": ("--limit-cpu", "deploy.resources.limits.cpus"),
    "task.resources.limits.pids": ("--limit-pids", "deploy.resources.limits.pids"),
    "task.resources.reservations.generic": ("--generic-resource", "deploy.resources.reservations.generic_resources"),
    "task.resources.reservations.memory_bytes": ("--reserve-memory", "deploy.resources.reservations.memory"),
    "task.resources.reservations.nano_cpus": ("--reserve-cpu", "deploy.resources.reservations.cpus"),
    "task.restart.condition": ("--restart-condition", "deploy.restart_policy.condition"),
    "task.restart.delay": ("--restart-delay", "deploy.restart_policy.delay"),
    "task.restart.window": ("--restart-window", "deploy.restart_policy.window"),
    **{
        f"{what}.{field}": (f"--{what}-{flag}", f"deploy.{what}_config.{key}")
        for what in ("update", "rollback")
        for field, flag, key in (
            ("allow_overlap", "allow-overlap", "x-allow-overlap"),
            ("canary", "canary", "x-canary"),
            ("delay", "delay", "delay"),
            ("failure_action", "failure-action", "failure_action"),
            ("listen_timeout", "listen-timeout", "x-listen-timeout"),
            ("max_failure_ratio", "max-failure-ratio", "max_failure_ratio"),
            ("monitor", "monitor", "monitor"),
            ("order", "order", "order"),
            ("parallelism", "parallelism", "parallelism"),
        )
    },
}
#: The keys of the other fields, unless they are a container's and have the key's name.
_KEYS = {
    "annotations.labels": "deploy.labels",
    "annotations.name": "name",
    "backups": "x-backup",
    "endpoint.mode": "deploy.endpoint_mode",
    "exposed_port": "expose",
    "global.stopped": "stopped",
    "max_unavailable": "deploy.x-max-unavailable",
    "rebalance": "deploy.x-rebalance",
    "recreations": "x-recreate-after",
    "replicated.stopped_replicas": "stopped replicas",
    "routes": "x-routes",
    "schedule.suspended": "stopped",
    "task.container.cgroupns_mode": "cgroup",
    "task.container.clear_args": "empty command",
    "task.container.clear_command": "empty entrypoint",
    "task.container.cpuset_cpus": "cpuset",
    "task.container.device_requests": "gpus",
    "task.container.dns_config.aliases": "external_links",
    "task.container.dns_config.nameservers": "dns",
    "task.container.dns_config.options": "dns_opt",
    "task.container.dns_config.search": "dns_search",
    "task.container.groups": "group_add",
    "task.container.memory_swap_bytes": "memswap_limit",
    "task.container.memory_swappiness": "mem_swappiness",
    "task.container.open_stdin": "stdin_open",
    "task.container.shm_size_bytes": "shm_size",
    "task.container.uts_mode": "uts",
    "task.log_driver.name": "logging.driver",
    "task.log_driver.options": "logging.options",
    "task.networks": "networks",
    "task.placement.max_replicas": "deploy.placement.max_replicas_per_node",
    "task.placement.platforms": "platform",
    "task.restart.max_attempts": "deploy.restart_policy.max_attempts",
}
#: Settings of the cluster, and the flags of `cluster update`.
_SETTINGS = {
    "spec.certificate_validity": ("--cert-expiry", ""),
    "spec.orphan_after": ("--orphan-after", ""),
    "spec.remove_dead_managers_after": ("--autopilot", ""),
}
_ANY = "|".join(map(re.escape, sorted([*NAMES, *_SETTINGS], reverse=True)))
_FIELD = re.compile(rf"(?<![\w.-])(?:{_ANY})(?!\w)", re.IGNORECASE)  # managers begin a sentence with a capital


def in_flags(sentence: str) -> str:
    """The sentence with flags in place of fields: `--constraint has ...`."""
    return _FIELD.sub(lambda found: {**NAMES, **_SETTINGS}[found[0].lower()][0], sentence)


@cache
def key_of(field: str) -> str:
    """The key in a compose file that sets this field of a service; a few words where no key does."""
    return _KEYS.get(field) or in_keys(field, str)[0].removeprefix("task.container.")


def in_keys(sentence: str, shown: Callable[[str], str]) -> tuple[str, str]:
    """The sentence with the keys of a compose file in place of fields, as `shown` writes them, and the first key."""
    found = _FIELD.search(sentence)
    text = _FIELD.sub(lambda field: shown(NAMES[field[0].lower()][1]), sentence)
    return text, NAMES[found[0].lower()][1] if found else ""
