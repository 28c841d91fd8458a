"""`doctor`: whether machines have what a node needs."""

import os
import subprocess

import click
from swarm_api.client.errors import AccessError, ClientError
from swarm_api.doctor_pb2 import Check, CheckList
from swarm_api.node_pb2 import JoinRequest
from swarm_api.text.plain_data import to_data

from swarm_cli.commands.cluster import config_option, data_path_option, listen_option, refuse_second, with_port
from swarm_cli.commands.join_token import read_token, token_options
from swarm_cli.errors import EXIT_FAILED, CliError, DaemonError, InputError
from swarm_cli.flags.common import format_option
from swarm_cli.flags.object_names import NODE
from swarm_cli.local.daemon import Daemon, local_node_id, node_paths
from swarm_cli.render.checks import print_checks
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.session import Session, current


@click.command()
@click.option("--node", "nodes", multiple=True, type=NODE, metavar="NODE", help="Check only this node; repeatable.")
@click.option(
    "--before-join",
    "manager",
    metavar="HOST[:PORT]",
    help="Check whether this machine can join the cluster of the manager at HOST.",
)
@token_options
@click.option(
    "--advertise-address",
    "--advertise-addr",
    metavar="HOST[:PORT]",
    default="",
    help="Address to advertise, as for 'join'.",
)
@listen_option
@data_path_option
@config_option
@format_option
def doctor(
    nodes: tuple[str, ...],
    manager: str | None,
    token: str | None,
    token_file: str | None,
    config_file: str | None,
    advertise_address: str,
    listen_address: str,
    data_path_address: str,
) -> None:
    """Check that machines meet the requirements for a node, and print remedies.

    Checks all nodes, which also probe each other's ports. On a worker, on a machine that is not a node yet, and when no
    manager answers, it checks this machine. Nothing is changed. The exit code is 1 if a check fails.

    With --before-join, specify the same token and addresses as for 'join'.
    """
    session = current()
    has_token = token is not None or token_file is not None
    if manager is not None and nodes:
        raise click.UsageError("--before-join checks this machine, --node one of the cluster: give one of them")
    if manager is None and (has_token or advertise_address or listen_address or data_path_address):
        raise click.UsageError("a token and addresses are for --before-join HOST")
    if manager is not None:
        refuse_second(local_node_id(session))
        request = JoinRequest(
            remote_addresses=[with_port(manager)],
            token=read_token(token, token_file) if has_token else "",
            advertise_address=advertise_address,
            listen_address=listen_address,
            data_path_address=data_path_address,
        )
        checks = _of_this_machine(session, config_file, request)
    else:
        try:
            checks = [check for answer in session.client.check_nodes(nodes) for check in answer.checks]
            checks.sort(key=lambda check: check.node)
        except ClientError as error:
            has_cluster = not isinstance(error, AccessError)
            if nodes or session.managers or session.context or (has_cluster and not local_node_id(session)):
                raise
            if has_cluster:
                echo(f"Only this machine is checked. {error}", err=True)
            checks = _of_this_machine(session, config_file, JoinRequest())
    works = all(check.result != Check.RESULT_FAILURE for check in checks)
    if session.format == "table":
        print_checks(checks)
    else:
        print_document({"ok": works, "checks": to_data(checks)}, session.format)
    if not works:
        raise click.exceptions.Exit(EXIT_FAILED)


def _of_this_machine(session: Session, config_file: str | None, request: JoinRequest) -> list[Check]:
    if os.geteuid() != 0:
        if request.remote_addresses:
            raise InputError("--before-join checks the machine that it runs on: run it with sudo on the new machine.")
        raise CliError("Checking this machine needs root: use sudo, or give a --context to check a cluster.")
    command = [*Daemon(node_paths(session), config_file).command(), "--check"]
    done = subprocess.run(command, input=request.SerializeToString(), capture_output=True, check=False)
    if done.returncode:
        said = done.stderr.decode(errors="replace").strip().rpartition("\n")[2].removeprefix("swarm-worker: ")
        raise DaemonError(said or f"The checks ended with exit code {done.returncode}.")
    return list(CheckList.FromString(done.stdout).checks)
