"""`swarm-cli cluster local`: a cluster of three containers on this computer."""

import os
from collections.abc import Sequence
from pathlib import Path

import click
from swarm_api.client._polling import poll
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.errors import AccessError, ClientError
from swarm_api.client.probe import ProbeOutcome, probe
from swarm_api.client.readiness import what_is_missing
from swarm_api.kinds import name_of
from swarm_api.releases import VERSION, node_version
from swarm_api.states import has_engine, has_left

from swarm_cli.errors import CliError, NotReadyError
from swarm_cli.local.consent import ask, yes_option
from swarm_cli.local_cluster import CONTEXT, nodes, own_context, plan, ports
from swarm_cli.local_cluster.engine import Engine
from swarm_cli.packaging.installation import Installation
from swarm_cli.remote.packages import find_packages, with_own_packages
from swarm_cli.render.output import echo, note, warn
from swarm_cli.session import current

_READY_S = 120.0
_PROBE_S = 3.0
_NAMED_VOLUMES = 5
_PRIVILEGED = "The nodes are privileged containers: whatever you deploy can gain root on Docker's machine."
_NEXT = """The local cluster is ready. Next:

    swarm-cli up                    # in a folder with a compose file
    swarm-cli web                   # opens the web page
    docker kill raftswarm-n1        # a power loss, until 'docker start raftswarm-n1'
    swarm-cli cluster local down    # removes the cluster and its data"""


@click.group()
def local() -> None:
    """Run a cluster of three containers on this computer."""


@local.command()
@click.option(
    "--package",
    "paths",
    multiple=True,
    type=click.Path(exists=True, path_type=Path),
    help="Debian package of Raftswarm for new nodes, or a folder of packages. Default: this folder and dist/; else "
    "swarm-cli builds one of its own version.",
)
def up(paths: tuple[Path, ...]) -> None:
    """Create or start the local cluster, and make it the current context.

    Its three nodes are privileged containers of this computer's Docker. What the cluster publishes answers on
    127.0.0.1. Completed steps are skipped: run it again after a failure, or to publish the ports of a deploy from
    the web page or a program.
    """
    engine = Engine.find()
    record = own_context.claim(engine)
    echo(_PRIVILEGED, err=True)
    proxies, left_out = plan.proxy_variables(os.environ)
    if left_out:
        warn(f"The nodes go without {', '.join(left_out)}, because containers cannot reach a proxy on localhost.")
    image = nodes.image_in_use(engine)
    if image is None:
        architecture = engine.run("version", "--format={{.Server.Arch}}")
        image = nodes.provide_image(engine, architecture, _package(paths, architecture), proxies)
    elif paths:
        note("The nodes exist, and keep their package.")
    cluster = nodes.Nodes(engine, image, nodes.provide_network(engine), proxies)
    managers = cluster.bring_up()
    own_context.store(record, managers, _working_credentials(managers) or cluster.new_credentials())
    own_context.warn_if_outranked(current())
    with Client.connect(managers, context=CONTEXT) as client, client.connection.waiting():
        _await_nodes(client)
        published = ports.publish(engine, client)
    cluster.warn_of_full_disk()
    cluster.warn_of_missing_bridge_rules()
    for port, local_port in sorted(published.items()):
        echo(f"Port {port} of the cluster is at {plan.LOOPBACK}:{local_port}.")
    echo(_NEXT)


@local.command()
@yes_option
def down(*, yes: bool) -> None:
    """Remove the local cluster with all its data.

    Removes its containers, volumes, network, images and context, and nothing else. The context that was current before
    comes back. It asks first if the cluster has volumes, or does not answer.
    """
    engine = Engine.find()
    record = own_context.record_on(engine)
    if not yes and (loss := _what_is_lost(engine, record)):
        ask(loss, yes=False)
    was_there = nodes.remove_all(engine)
    echo("The local cluster is removed." if was_there or record else "There is no local cluster.")
    if record:
        own_context.remove(record)


def _what_is_lost(engine: Engine, record: own_context.Record | None) -> str | None:
    """Say which data the removal deletes. The nodes' disks outlast their containers."""
    if not engine.listed("volume", ".Name"):
        return None
    names = _volume_names() if record else None
    if names is None:
        return "The local cluster does not say whether it has volumes, and this deletes all its data."
    if not names:
        return None
    more = f" and {len(names) - _NAMED_VOLUMES} more" if len(names) > _NAMED_VOLUMES else ""
    return f"This deletes the local cluster with the data of its volumes: {', '.join(names[:_NAMED_VOLUMES])}{more}."


def _volume_names() -> list[str] | None:
    """Return the cluster's volumes and folders; None if it does not answer."""
    try:
        with Client.connect(own_context.context().managers, context=CONTEXT) as client:
            return [name_of(volume) for volume in client.volumes.list()]
    except ClientError:
        return None


def _package(paths: Sequence[Path], architecture: str) -> bytes:
    packages = find_packages(paths)
    if not paths and (installation := Installation.find()):
        packages = with_own_packages(packages, installation, click.get_current_context().find_root().command)
    for package in packages:
        if package.architecture == architecture:
            return package.content
    raise CliError(
        f"The nodes need a package raftswarm_VERSION_{architecture}.deb, and this swarm-cli cannot build it; name one "
        "with --package. In a clone, 'scripts/package deb' builds one."
    )


def _working_credentials(managers: Sequence[str]) -> Credentials | None:
    try:
        found = own_context.context().credentials()
    except AccessError:
        return None
    outcomes = (probe(Endpoint(address, found), _PROBE_S).outcome for address in managers)
    return found if ProbeOutcome.ANSWERS in outcomes else None


def _await_nodes(client: Client) -> None:
    """Wait until any one node may fail, and say if they are of another version than this client."""
    for found in poll(client.nodes.list, _READY_S):
        if lacks := next((node.description.kernel_error for node in found if has_engine(node)), ""):
            raise NotReadyError(f"The nodes cannot run tasks on Docker's kernel. {lacks}")
        reasons = (what_is_missing(client.connection, node.id) for node in found if not has_left(node))
        if not (reason := next(filter(None, reasons), "")):
            break
    else:
        raise NotReadyError(f"A node is not ready ({reason.rstrip('.')}); 'swarm-cli status' says more.")
    if others := sorted({node_version(node) for node in found} - {VERSION}):
        note(
            f"The nodes keep Raftswarm {others[0]} and their data; this swarm-cli is {VERSION}. For new nodes, run "
            "'swarm-cli cluster local down', which deletes the data, and then this command."
        )
