"""`swarm-cli cluster versions` and `finalize`."""

import click
from swarm_api.naming import node_name
from swarm_api.releases import cluster_version, node_version
from swarm_api.states import has_left

from swarm_cli.flags.common import reading_options
from swarm_cli.local import consent
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table
from swarm_cli.session import current


@click.command()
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


@click.command()
@consent.yes_option
def finalize(yes: bool) -> None:
    """Finalize an upgrade and enable the new release's features.

    All nodes must run the new release. Afterwards, nodes cannot be downgraded.
    """
    consent.ask("Afterwards no node can go back to the previous release.", yes=yes)
    echo(f"The cluster is at version {current().client.upgrade.finalize()}.")
