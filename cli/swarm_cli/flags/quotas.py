"""The options of `cluster update` for the limit of the state and the quotas of namespaces."""

from collections.abc import Callable
from typing import Any, TypeVar

import click
from swarm_api.defaults import MAX_STATE_BYTES
from swarm_api.specs_pb2 import ClusterSpec, NamespaceQuota

from swarm_cli.flags.param_type import SIZE, Number

F = TypeVar("F", bound=Callable[..., Any])

_COUNT = Number(0, 2**32 - 1)
#: By field of a quota: its flag, type and help.
_OPTIONS = {
    "max_services": ("--max-services", _COUNT, "Quota of services, jobs and containers in --namespace; 0 removes it."),
    "max_replicas": ("--max-replicas", _COUNT, "Quota of replicas in --namespace; 0 removes it."),
    "max_memory_bytes": ("--max-memory", SIZE, "Quota for the sum of memory limits in --namespace; 0 removes it."),
    "default_memory_bytes": (
        "--default-memory-limit",
        SIZE,
        "Memory limit for services in --namespace that set none; 0 removes it.",
    ),
    "max_state_bytes": (
        "--max-state-size",
        SIZE,
        f"Limit of the managers' state (0: the default, {MAX_STATE_BYTES >> 20}m), or quota of --namespace (0: none).",
    ),
}


def quota_options(command: F) -> F:
    """Add the options to a command."""
    for field, (flag, value_type, text) in reversed(_OPTIONS.items()):
        command = click.option(flag, field, type=value_type, help=text)(command)
    return command


def has_quota_flags(given: dict[str, Any]) -> bool:
    """Say whether any of the options is given."""
    return any(given[field] is not None for field in _OPTIONS)


def check_quota_flags(given: dict[str, Any]) -> None:
    """Raise a usage error for a quota without a namespace."""
    if given["namespace"] == "" and given["max_state_bytes"] is not None:  # such as a script's unset variable
        raise click.UsageError("--namespace is empty: name one, or leave it out to limit the whole cluster's state")
    for field, (flag, _, _) in _OPTIONS.items():
        if given[field] is not None and field != "max_state_bytes" and not given["namespace"]:
            raise click.UsageError(f"{flag} is for one namespace: name it with --namespace")


def apply_quotas(spec: ClusterSpec, given: dict[str, Any]) -> None:
    """Change the limits that are given, and keep the others."""
    if not has_quota_flags(given):
        return
    namespace = given["namespace"]
    if not namespace:
        spec.max_state_bytes = given["max_state_bytes"]
        return
    quotas = spec.namespace_quotas
    quota = next((quota for quota in quotas if quota.namespace == namespace), None) or quotas.add(namespace=namespace)
    for field in _OPTIONS:
        if given[field] is not None:
            setattr(quota, field, given[field])
    if quota == NamespaceQuota(namespace=namespace):
        quotas.remove(quota)
