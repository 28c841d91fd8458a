"""`swarm-cli cluster`: the cluster's own settings and its version."""

from typing import Any

import click
from google.protobuf.duration_pb2 import Duration
from swarm_api.defaults import KEPT_LOGS_BYTES, KEPT_LOGS_DAYS, MAINTENANCE_GRACE_S, NODE_DOWN_AFTER_S, RESTART_GRACE_S
from swarm_api.images.image_names import DOCKER_HUB, registry_host
from swarm_api.naming import node_name
from swarm_api.releases import cluster_version, node_version
from swarm_api.specs_pb2 import ClusterSpec, NamespacePolicy, Placement, PrivilegePolicy, RegistryMirror
from swarm_api.states import has_left
from swarm_api.syntax.quantities import parse_age, parse_duration
from swarm_api.text.enums import from_label

from swarm_cli.actions.implied_backups import announce_implied_backups
from swarm_cli.commands import machines
from swarm_cli.commands.backup import backup, restore
from swarm_cli.commands.log_drain import log_drain
from swarm_cli.commands.simulate import simulate
from swarm_cli.commands.unlocking import unlock_text
from swarm_cli.errors import InputError
from swarm_cli.flags.common import reading_options
from swarm_cli.flags.param_type import DURATION, SIZE, Number, ParamType
from swarm_cli.flags.quotas import apply_quotas, check_quota_flags, has_quota_flags, quota_options
from swarm_cli.flags.service import STRATEGIES
from swarm_cli.flags.web import apply_web, certificate_option, web_options
from swarm_cli.lazy import PartlyLazyGroup
from swarm_cli.local import consent
from swarm_cli.render.document import print_document
from swarm_cli.render.inspect import show_objects
from swarm_cli.render.output import echo, warn
from swarm_cli.render.text import Column, Table
from swarm_cli.session import current

_DURATIONS = (
    ("cert_expiry", "certificate_validity"),
    ("orphan_after", "orphan_after"),
    ("node_down_after", "node_down_after"),
    ("restart_grace", "restart_grace"),
    ("maintenance_grace", "maintenance_grace"),
    ("autopilot", "remove_dead_managers_after"),
)
_AUTOPILOT_ON = "24h"
_POLICIES = ("baseline", "restricted", "privileged")
_INHERIT = "inherit"
_DEFAULT = "default"


def parse_autopilot(text: str) -> Duration:
    """`on`, `off`, or after how long; off is 0."""
    if text.strip().lower() == "off":
        return Duration()
    return parse_duration(_AUTOPILOT_ON if text.strip().lower() == "on" else text)


def _parse_mirror(text: str) -> RegistryMirror:
    registry, _, mirror = text.rpartition("=")
    if "/" in mirror.rpartition("://")[2].rstrip("/"):
        raise ValueError(f"{mirror!r} has a path; a mirror is HOST[:PORT]")
    return RegistryMirror(registry=registry_host(registry or DOCKER_HUB), mirror=registry_host(mirror))


_MIRROR = ParamType("[registry=]mirror", _parse_mirror)
_REGISTRY = ParamType("registry", registry_host)


@click.group(
    cls=PartlyLazyGroup,
    targets={"local": "swarm_cli.commands.local_cluster:local"},
    commands=[
        machines.up,
        machines.add,
        machines.remove,
        machines.down,
        machines.upgrade,
        machines.reboot,
        simulate,
        backup,
        restore,
        log_drain,
    ],
)
def cluster() -> None:
    """Set up a cluster over ssh, and manage its settings."""


@cluster.command("inspect")
@reading_options
def inspect() -> None:
    """Show the cluster's settings."""
    session = current()
    found = session.client.cluster()
    if session.format == "table":
        show_objects([found], session.format)
    else:
        print_document(found, session.format)


@cluster.command("update")
@click.option(
    "--policy",
    type=click.Choice([*_POLICIES, _DEFAULT, _INHERIT]),
    help="Privilege policy for containers. The 'default' is baseline, and restricted for users who are limited to "
    "namespaces. With --namespace, 'inherit' uses the cluster's policy.",
)
@click.option(
    "--namespace", metavar="NAME", help="Set the policy or quota of this namespace: a stack, or a prefix of names."
)
@click.option(
    "--bind-root",
    "bind_roots",
    multiple=True,
    metavar="PATH",
    help="Host folder that services may mount under --policy restricted; repeatable.",
)
@quota_options
@click.option("--task-history-limit", type=Number(min=1, max=1000), help="Number of past tasks to keep for each slot.")
@click.option(
    "--kept-logs-age",
    type=ParamType("duration", parse_age),
    help=f"Time that nodes keep the logs of removed containers. Default: {KEPT_LOGS_DAYS}d.",
)
@click.option(
    "--kept-logs-size",
    type=SIZE,
    help=f"Disk space for these logs on each node; 0 deletes them and keeps none. Default: {KEPT_LOGS_BYTES >> 30}g.",
)
@click.option("--cert-expiry", type=DURATION, help="Validity period for certificates, such as 2160h.")
@click.option(
    "--orphan-after", type=DURATION, help="Time after which tasks of an unreachable node are orphaned, such as 24h."
)
@click.option(
    "--node-down-after",
    type=DURATION,
    help=f"Time without a heartbeat before a node is marked down. Default: {NODE_DOWN_AFTER_S:g}s.",
)
@click.option(
    "--restart-grace",
    type=DURATION,
    help=f"Time that a node keeps its tasks while its daemon is stopped. Default: {RESTART_GRACE_S:g}s.",
)
@click.option(
    "--maintenance-grace",
    type=DURATION,
    help=f"Time that tasks wait for a node that is down for maintenance. Default: {MAINTENANCE_GRACE_S / 60:g}m.",
)
@click.option(
    "--autopilot",
    type=ParamType("on|off|duration", parse_autopilot),
    help="Demote managers that have been unreachable for this long (on: 24h), if the quorum stays safe. Default: off.",
)
@click.option(
    "--autolock",
    type=click.Choice(["on", "off"]),
    help="Require the unlock key when a manager starts. 'on' prints the key.",
)
@click.option(
    "--overlay-encryption",
    type=click.Choice(["on", "off"]),
    help="Encrypt all overlay network traffic between nodes.",
)
@click.option(
    "--registry-mirror-add", multiple=True, type=_MIRROR, help="Add a registry mirror. Default REGISTRY: Docker Hub."
)
@click.option("--registry-mirror-rm", multiple=True, type=_MIRROR, help="Remove a registry mirror.")
@click.option(
    "--insecure-registry-add",
    multiple=True,
    type=_REGISTRY,
    help="Allow HTTP or an untrusted certificate for a registry.",
)
@click.option("--insecure-registry-rm", multiple=True, type=_REGISTRY, help="Remove an insecure registry.")
@click.option(
    "--image-checks",
    type=click.Choice(["on", "off"]),
    help="Ask registries once a day whether they have newer images for the services. Default: on.",
)
@click.option(
    "--address-pool",
    "address_pools",
    multiple=True,
    metavar="CIDR",
    help="Take the subnets of new networks from this range; repeatable. Existing networks keep theirs.",
)
@click.option("--strategy", type=click.Choice(STRATEGIES), help="Default placement strategy.")
@click.option(
    "--docker-port",
    type=Number(0, 65535),
    help="Serve Docker's API with mutual TLS on this port of every manager, usually 2376. Default: 0, which is off.",
)
@web_options
@certificate_option
def update(**given: Any) -> None:
    """Update the cluster's settings."""
    if all(value in (None, ()) for value in given.values()):
        raise click.UsageError("Nothing to change: give a setting, such as --policy.")
    check_quota_flags(given)
    if given["policy"] is None and not has_quota_flags(given) and (given["namespace"] or given["bind_roots"]):
        raise click.UsageError("--namespace and --bind-root go with --policy; --namespace also with a quota")
    if given["bind_roots"] and given["policy"] != "restricted":
        raise click.UsageError("--bind-root goes with --policy restricted; the others allow most folders")
    if given["policy"] == _INHERIT and not given["namespace"]:
        raise click.UsageError("--policy inherit is for one namespace: name it with --namespace")
    if given["policy"] == _DEFAULT and given["namespace"]:
        raise click.UsageError("--policy default is for the cluster: give a namespace --policy inherit")
    client = current().client
    client.edit_cluster(lambda spec: _apply(spec, given))
    echo("Cluster settings updated.")
    if given["autolock"] == "on":
        echo(unlock_text(client.unlock_key()))


def _apply(spec: ClusterSpec, given: dict[str, Any]) -> None:
    if given["policy"] is not None:
        _set_policy(spec, given["policy"], given["namespace"], given["bind_roots"])
    if given["task_history_limit"] is not None:
        spec.task_history_limit = given["task_history_limit"]
    _set_kept_logs(spec, given["kept_logs_age"], given["kept_logs_size"])
    for flag, attribute in _DURATIONS:
        if given[flag] is not None:
            getattr(spec, attribute).CopyFrom(given[flag])
    for flag, listed in (("registry_mirror", spec.registry_mirrors), ("insecure_registry", spec.insecure_registries)):
        _edit_list(listed, given[f"{flag}_add"], given[f"{flag}_rm"])
    if given["image_checks"] == "off":
        spec.skips_image_checks = True
    elif given["image_checks"] == "on":
        spec.ClearField("skips_image_checks")
    apply_quotas(spec, given)
    apply_web(spec.web, given)
    if given["docker_port"] is not None:
        spec.docker_port = given["docker_port"]
    if given["autolock"] is not None:
        spec.autolock = given["autolock"] == "on"
    if given["overlay_encryption"] is not None:
        spec.encrypted_overlays = given["overlay_encryption"] == "on"
        spec.allows_plain_overlays = not spec.encrypted_overlays
    if given["address_pools"]:
        spec.address_pools[:] = given["address_pools"]
    if given["strategy"] is not None:
        spec.default_strategy = from_label(Placement.Strategy, given["strategy"])


def _set_kept_logs(spec: ClusterSpec, age: Duration | None, size_bytes: int | None) -> None:
    if age is not None:
        spec.kept_logs.max_age.CopyFrom(age)
    if size_bytes is not None:
        spec.kept_logs.max_bytes = size_bytes


def _edit_list(listed: Any, added: tuple[object, ...], removed: tuple[object, ...]) -> None:
    for one in removed:
        if one not in listed:
            raise InputError("There is no such mirror or insecure registry; 'swarm-cli registry ls' lists them.")
        listed.remove(one)
    listed.extend([one for one in added if one not in listed])


def _set_policy(spec: ClusterSpec, policy: str, namespace: str | None, bind_roots: tuple[str, ...]) -> None:
    if not namespace:
        spec.policy = from_label(PrivilegePolicy, "baseline" if policy == _DEFAULT else policy)
        spec.ClearField("policy_is_chosen")
        if policy == "baseline":  # the other values cannot be mistaken for the default
            spec.policy_is_chosen = True
        spec.bind_roots[:] = bind_roots
        return
    others = [one for one in spec.namespace_policies if one.namespace != namespace]
    del spec.namespace_policies[:]
    spec.namespace_policies.extend(others)
    if policy != _INHERIT:
        own = NamespacePolicy(namespace=namespace, policy=from_label(PrivilegePolicy, policy), bind_roots=bind_roots)
        spec.namespace_policies.append(own)


@cluster.command()
@reading_options
def versions() -> None:
    """Show the cluster and node versions."""
    session = current()
    cluster = str(cluster_version(session.client.cluster()))
    nodes = sorted((node_name(one), node_version(one)) for one in session.client.nodes.list() if not has_left(one))
    table = Table([Column("NODE"), Column("RUNS"), Column("CLUSTER VERSION")])
    for name, version in nodes:
        table.add(name, version or "-", cluster)
    session.show({"cluster": cluster, "nodes": dict(nodes)}, lambda: table)


@cluster.command("go-live")
@consent.yes_option
def go_live(yes: bool) -> None:
    """Turn a rehearsal into the real cluster.

    Turn the original off first. Both would delete backups in the same targets, and claim the same addresses.
    Refuses while the targets have newer backups than the rehearsal's data.
    """
    consent.ask("This cluster will take the place of the original, which must be off for good.", yes=yes)
    for warning in current().client.go_live():
        warn(warning)
    echo(
        "The cluster is live: its tasks reach outside, and it takes backups, orders certificates, sends alerts and "
        "holds its floating addresses."
    )


@cluster.command()
@consent.yes_option
def finalize(yes: bool) -> None:
    """Finalize an upgrade and enable the new release's features.

    All nodes must run the new release. Afterwards, nodes cannot be downgraded.
    """
    consent.ask("Afterwards no node can go back to the previous release.", yes=yes)
    echo(f"The cluster is at version {current().client.upgrade.finalize()}.")
    announce_implied_backups()
