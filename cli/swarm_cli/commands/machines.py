"""`swarm-cli cluster up`, `add`, `remove`, `down`, `upgrade` and `reboot`: whole machines, over ssh."""

import os
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, TypeVar

import click
from swarm_api.checks import ESSENTIAL, SNAP_FINDING, old_engine_finding
from swarm_api.client.access import CONTEXT_VARIABLE, current_context
from swarm_api.defaults import SUBNET_PREFIX_LENGTH
from swarm_api.naming import node_name
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.quorum_warning import cost_of_demotion, warning_of_promotion
from swarm_api.spec.validation_network import cluster_network_problems
from swarm_api.specs_pb2 import ClusterSpec

from swarm_cli.actions.node_changes import check_budgets, set_drain, show_moves, warn_of
from swarm_cli.commands.cluster import ignore_check_option
from swarm_cli.errors import EXIT_NOT_CONVERGED, CliError, InputError, MachinesError
from swarm_cli.flags.budget import ignore_budget_option
from swarm_cli.flags.common import DEFAULT_TIMEOUT_S
from swarm_cli.flags.param_type import SECONDS, Number, ParamType
from swarm_cli.local import contexts
from swarm_cli.local.consent import ask, yes_option
from swarm_cli.local.password import read_password
from swarm_cli.packaging.installation import Installation
from swarm_cli.remote.addresses import GivenAddress, addresses_by_machine, parse_address
from swarm_cli.remote.grow import Growth, Settings, choose_cluster, choose_managers
from swarm_cli.remote.inventory import Inventory
from swarm_cli.remote.machine import Machine, Machines
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.own_context import context_commands, write_context
from swarm_cli.remote.packages import Package, find_packages, with_own_packages
from swarm_cli.remote.plan import Plan
from swarm_cli.remote.probes import PROBES, measure
from swarm_cli.remote.reboot import RollingReboot
from swarm_cli.remote.reboot_turn import RebootSettings
from swarm_cli.remote.shrink import plan_down, plan_removal
from swarm_cli.remote.ssh import parse_destination
from swarm_cli.remote.upgrade import RollingUpgrade
from swarm_cli.render.nodes import node_table
from swarm_cli.render.output import echo, note, one_line, warn
from swarm_cli.render.text import print_table, without
from swarm_cli.session import current

_Command = TypeVar("_Command", bound=Callable[..., Any])
_MACHINE = ParamType("machine", parse_destination)
_DEFAULT_NAME = "default"
_BALANCER_WAIT_S = 15
_PLAIN_REBOOTS = "# Unlike 'cluster reboot', this script moves no tasks or traffic away, and waits for no service."
_READY = "The cluster is ready"
_DOUBTFUL = "The cluster is set up with the warnings above"
_NOT_READY = (
    "The machines are nodes, but traffic between them is lost; repair the network and run the same command again, or "
    "accept that with --ignore-check reachable or --ignore-check mtu."
)
_NEXT = """
{state}, and {name!r} is the current context. Next:

    swarm-cli up                       # in a folder with a compose file
    swarm-cli doctor                   # checks the machines and the network between them
    swarm-cli cluster add USER@HOST    # one more machine"""

_machines_argument = click.argument("names", nargs=-1, required=True, type=_MACHINE, metavar="[USER@]HOST...")
_package_option = click.option(
    "--package",
    "paths",
    multiple=True,
    type=click.Path(exists=True, path_type=Path),
    help="Debian package of Raftswarm, or a folder of packages; repeatable. Default: this folder, dist/, and the last "
    "used location; else swarm-cli builds one of its own version.",
)
_timeout_option = click.option(
    "--timeout",
    "timeout_s",
    type=SECONDS,
    default=DEFAULT_TIMEOUT_S,
    show_default=True,
    help="Time to wait for each node before exiting with code 4; 0 for no limit.",
)
_address_option = click.option(
    "--advertise-address",
    "--advertise-addr",
    "addresses",
    multiple=True,
    type=ParamType("address", parse_address),
    metavar="[HOST=]IP[:PORT]",
    help="Address that HOST, or the first machine, advertises to other nodes, such as its public one behind one-to-one "
    "NAT; repeatable. Default: an address of its own.",
)


def _check_pools(ctx: click.Context, param: click.Parameter, pools: tuple[str, ...]) -> tuple[str, ...]:
    """Refuse what `init` would, before anything is installed."""
    del param
    spec = ClusterSpec(address_pools=pools, subnet_prefix_length=SUBNET_PREFIX_LENGTH)
    if problem := next(cluster_network_problems(spec), None):
        raise click.UsageError(problem.replace("address_pools", "--address-pool", 1), ctx)
    return pools


def _ssh_options(command: _Command) -> _Command:
    """`--print`, and `--sudo-password-stdin`, for which the command receives its `connections`."""

    def connections(ctx: click.Context, param: click.Parameter, value: bool) -> Machines:
        del param
        is_given = value and not ctx.resilient_parsing
        return ctx.with_resource(Machines(read_password(from_stdin=True) if is_given else None))

    command = click.option(
        "--sudo-password-stdin",
        "connections",
        is_flag=True,
        callback=connections,
        help="Read the password for sudo from standard input.",
    )(command)
    text = "Check the machines and print the commands, but change nothing."
    return click.option("--print", "only_print", is_flag=True, help=text)(command)


def _install_options(command: _Command) -> _Command:
    """The options for `_settings`."""
    command = ignore_check_option((*ESSENTIAL, *PROBES))(_timeout_option(command))
    return click.option(
        "--engine",
        type=click.Choice(["install", "present"]),
        default="install",
        show_default=True,
        help="Install and start Docker if needed, or require a running Docker engine.",
    )(_package_option(command))


@click.command()
@_machines_argument
@click.option(
    "--managers",
    type=Number(min=1),
    help="Number of managers; must be odd. Default: 3, or 1 with fewer machines.",
)
@click.option("--name", metavar="NAME", help=f"Name of the cluster and of its context. Default: {_DEFAULT_NAME}.")
@_address_option
@click.option(
    "--address-pool",
    "--default-addr-pool",
    "address_pools",
    multiple=True,
    callback=_check_pools,
    metavar="CIDR",
    help="Subnets for overlay networks; repeatable. Choose addresses that your own network does not use.",
)
@click.option(
    "--overlay-encryption",
    type=click.Choice(["on", "off"]),
    help="Encrypt overlay network traffic between nodes, with WireGuard. Default for a new cluster: on.",
)
@_install_options
@_ssh_options
def up(
    names: tuple[str, ...],
    managers: int | None,
    name: str | None,
    addresses: tuple[GivenAddress, ...],
    connections: Machines,
    only_print: bool,
    **given: Any,
) -> None:
    """Create a cluster on remote machines, over ssh.

    Installs Docker and Raftswarm where they are missing, creates the cluster on the first machine, joins the others,
    makes it the current context, and probes the network between the machines. The first machines become managers.
    Completed steps are skipped: run it again after a failure, or with more machines.
    """
    if managers is not None and managers % 2 == 0:
        raise click.UsageError(f"{managers} managers tolerate no more failures than {managers - 1}: use an odd number")
    inventory = Inventory.load(name or _named_context() or Inventory.name_for(names) or _DEFAULT_NAME)
    first_address = dict(addresses).get("")
    named = addresses_by_machine([address for address in addresses if address.machine], names)
    settings = _settings(inventory, advertise_address=first_address, addresses=named, **given)
    machines = connections.reach_all(names)
    _warn_of_snaps(machines)
    choose_cluster(inventory, machines)
    growth = Growth(connections, inventory, machines, settings)
    plan = growth.plan(choose_managers(machines, growth.manager_ids, managers))
    if only_print:
        plan.print()
        if not inventory.context.exists():
            echo(f"\n# This machine: create the context\n{context_commands(inventory.name, growth.manager)}")
        return
    _grow(plan, inventory, machines, growth)
    contexts.choose(inventory.context)
    state = _measured_state(growth.manager, machines, settings.ignored_checks)
    echo(_NEXT.format(state=state, name=inventory.name))


@click.command()
@_machines_argument
@click.option(
    "--role", type=click.Choice(["worker", "manager"]), default="worker", show_default=True, help="Role of new nodes."
)
@_address_option
@_install_options
@_ssh_options
def add(
    names: tuple[str, ...],
    role: str,
    addresses: tuple[GivenAddress, ...],
    connections: Machines,
    only_print: bool,
    **given: Any,
) -> None:
    """Add machines to the cluster, over ssh.

    Installs Docker and Raftswarm where they are missing, joins the machines, waits until they are ready, and probes
    the network between the nodes.
    """
    inventory = _inventory()
    if not inventory.cluster_id:
        raise CliError(f"The cluster {inventory.name!r} is not complete; run 'swarm-cli cluster up' again first.")
    settings = _settings(inventory, addresses=addresses_by_machine(addresses, names), **given)
    machines = connections.reach_all(names)
    _warn_of_snaps(machines)
    growth = Growth(connections, inventory, machines, settings)
    managers = [one for one in machines if role == "manager" and one.facts.node_id not in growth.manager_ids]
    plan = growth.plan(managers)
    if managers and (warning := growth.manager.ask(lambda client: warning_of_promotion(client.info(), len(managers)))):
        warn(warning)
    if only_print:
        plan.print()
        return
    _grow(plan, inventory, machines, growth)
    state = _measured_state(growth.manager, machines, settings.ignored_checks)
    echo(f"\n{state}.", err=True)  # standard output has only the table


@click.command()
@_machines_argument
@click.option("--force", "-f", is_flag=True, help="Do not wait for tasks to move; also remove unreachable machines.")
@ignore_budget_option
@yes_option
@_timeout_option
@_ssh_options
def remove(
    names: tuple[str, ...],
    force: bool,
    ignore_budget: bool,
    yes: bool,
    timeout_s: float,
    connections: Machines,
    only_print: bool,
) -> None:
    """Remove machines from the cluster, over ssh.

    Their tasks move to other nodes first. Docker, Raftswarm and volumes are kept. Prompts for confirmation if a
    service cannot do without them, or if the cluster could not tolerate a manager failure afterwards.
    """
    inventory = _inventory()
    _, unreachable = connections.reach(names)
    if not force:
        MachinesError.check(unreachable, "Nothing was changed; --force removes a machine that is gone.")
    node_ids = inventory.node_ids([connections[name] for name in names])
    manager = inventory.find_manager(connections, but=node_ids.values())
    plan = plan_removal(inventory, manager, node_ids, timeout_s, force=force, ignore_budget=ignore_budget)
    known = {node.id for node in manager.ask(lambda client: client.nodes.list())}.intersection(node_ids.values())
    preview = manager.ask(lambda client: client.node_changes.preview_removal(known))
    warn_of(preview)
    if only_print:
        plan.print()
        return
    first_step = preview if force else manager.ask(lambda client: client.node_changes.preview_edit(known, set_drain))
    check_budgets(first_step.blockers, ignore_budget=ignore_budget)
    if (preview.outages or preview.moves) and not (force or yes):
        show_moves(preview)
        ask("Services depend on these machines.", yes=False)
    if cost := manager.ask(lambda client: cost_of_demotion(client.info(), node_ids.values())):
        ask(cost, yes=yes)
    plan.run()
    inventory.forget(names, node_ids.values())
    write_context(inventory, manager)
    for name in unreachable:
        warn(f"{name} was not reached; if it comes back, run 'swarm-cli leave --force' on it to stop its containers.")
    _show_nodes(manager)


@click.command()
@yes_option
@_ssh_options
def down(yes: bool, connections: Machines, only_print: bool) -> None:
    """Delete the cluster, over ssh.

    All machines set up with 'up' or 'add' leave the cluster: their containers stop, and the cluster's state and its
    context are deleted. Docker, Raftswarm and volumes are kept.
    """
    inventory = _inventory()
    names = list(inventory.machines)
    machines, unreachable = connections.reach(names)
    inventory.recognize(machines)
    plan = plan_down([one for one in machines if inventory.has(one)])
    if others := ", ".join(_unlisted_nodes(inventory, connections, machines)):
        warn(f"These nodes are not on the list of machines, and stay: {others}; 'swarm-cli cluster add' adds them.")
    forget = f"swarm-cli context rm {inventory.name}"
    if only_print:
        plan.print()
        MachinesError.check(unreachable)
        echo(f"\n{forget}")
        return
    listed = ", ".join(names)
    ask(f"This deletes the cluster {inventory.name!r} on {listed} with its services and secrets.", yes=yes)
    plan.run()
    MachinesError.check(
        unreachable, f"All others left; run this again when these are back, or give up with '{forget}'."
    )
    contexts.remove(inventory.context)
    echo(f"The cluster {inventory.name!r} is deleted on {listed}.")
    if others:
        echo(f"Its containers and data remain on {others}: run 'swarm-cli leave --force' there.")


@click.command()
@click.argument("names", nargs=-1, type=_MACHINE, metavar="[[USER@]HOST...]")
@_package_option
@_timeout_option
@_ssh_options
def upgrade(
    names: tuple[str, ...], paths: tuple[Path, ...], timeout_s: float, connections: Machines, only_print: bool
) -> None:
    """Install another version of Raftswarm, over ssh.

    Installs the newest package here, or else the version of this swarm-cli, on all machines or on the named ones, one
    at a time: followers, the leader, then workers. Containers keep running. The command stops if a node does not become
    ready; run it again to continue, or with the old package to roll back.
    """
    inventory = _inventory()
    if not (packages := _packages(inventory, paths)):
        raise InputError("There is no raftswarm_VERSION_ARCH.deb in this folder or in dist/; name one with --package.")
    rolling = RollingUpgrade(connections, inventory, packages, timeout_s)
    plan = rolling.plan(names, may_downgrade=bool(paths))
    if only_print:
        plan.print()
        return
    rolling.run(plan)
    _show_nodes(rolling.manager)
    echo(f"\n{'These' if names else 'All'} machines run Raftswarm {rolling.version}.")
    in_use = cluster_version(rolling.manager.ask(lambda client: client.cluster()))
    if not names and in_use < Release.of(rolling.version):
        echo("When you are sure that you will not go back, enable its new features with 'swarm-cli cluster finalize'.")


@click.command()
@click.argument("names", nargs=-1, type=_MACHINE, metavar="[[USER@]HOST...]")
@click.option("--run", "command", metavar="COMMAND", help="Shell command to run as root before each reboot.")
@click.option(
    "--if-required",
    is_flag=True,
    help="Reboot only machines that have a new kernel or /run/reboot-required, after --run.",
)
@click.option(
    "--balancer-wait",
    "balancer_wait_s",
    type=SECONDS,
    default=_BALANCER_WAIT_S,
    show_default=True,
    help="Time that a load balancer needs to notice a change of a node's health URL.",
)
@ignore_budget_option
@click.option("--force", is_flag=True, help="After --timeout, go on despite the quorum, budgets, jobs and services.")
@click.option("--cancel", is_flag=True, help="End an unfinished reboot, and restore its node's availability.")
@yes_option
@_timeout_option
@_ssh_options
def reboot(
    names: tuple[str, ...], cancel: bool, yes: bool, connections: Machines, only_print: bool, **given: Any
) -> None:
    """Reboot the machines one at a time, over ssh.

    Reboots all machines, or the named ones: workers, followers, then the leader. Each waits until the quorum and the
    services can spare it. Stateless tasks and traffic move away first; tasks with data wait for their node. The command
    says what will be down, prompts for confirmation, and stops at the first failure. Run it again to continue.
    """
    settings = RebootSettings(**given)
    if settings.command is not None and not settings.command.strip():
        raise click.UsageError("--run needs a command")
    if settings.force and not settings.timeout_s:
        raise click.UsageError("--force takes effect after --timeout, so that cannot be 0")
    choices = names, only_print, settings.command, settings.if_required, settings.ignore_budget, settings.force
    if cancel and any(choices):
        raise click.UsageError("--cancel ends the whole reboot, and takes neither machines nor the options of one")
    rolling = RollingReboot(connections, _inventory(), settings)
    if cancel:
        left = ", ".join(sorted(one_line(node_name(node)) for node in rolling.cancel()))
        echo(f"The reboot is cancelled; it had not finished with {left}." if left else "No reboot is under way.")
        return
    plan = rolling.plan(names)
    for warning in rolling.downtime():
        warn(warning)
    if only_print:
        echo(_PLAIN_REBOOTS)
        plan.print()
        return
    if rolling.turns:
        listed = ", ".join(turn.machine.name for turn in rolling.turns)
        ask(f"This reboots {listed} in turn{', where required' if settings.if_required else ''}.", yes=yes)
    rolling.run(plan)
    _show_nodes(rolling.manager)
    rebooted = ", ".join(turn.machine.name for turn in rolling.turns if turn.is_rebooted)
    echo(f"\nRebooted: {rebooted}." if rebooted else "\nNo machine was due for a reboot.")


def _named_context() -> str | None:
    session = current()
    if session.managers:
        raise click.UsageError("--manager has no effect on commands that use ssh; choose a cluster with --context")
    return session.context or os.environ.get(CONTEXT_VARIABLE)


def _inventory() -> Inventory:
    """The machines of the chosen context; CliError when none is known."""
    inventory = Inventory.load(_named_context() or current_context() or _DEFAULT_NAME)
    if not inventory.machines:
        raise CliError(
            f"No machines are known for the context {inventory.name!r}; name them once with 'swarm-cli cluster up "
            "USER@HOST...', which changes nothing on machines that are nodes already."
        )
    return inventory


def _unlisted_nodes(inventory: Inventory, connections: Machines, reached: Sequence[Machine]) -> list[str]:
    """The names of the nodes that joined without this inventory; none, and a warning, when no manager answers."""
    if not inventory.cluster_id:
        return []
    try:
        nodes = inventory.find_manager(connections).ask(lambda client: client.nodes.list())
    except CliError:
        warn("No manager answers; if the cluster has nodes on other machines, run 'swarm-cli leave --force' there.")
        return []
    listed = {*inventory.machines.values(), *(one.facts.node_id for one in reached)}
    return sorted(one_line(node_name(node)) for node in nodes if node.id not in listed)


def _packages(inventory: Inventory, paths: Sequence[Path]) -> list[Package]:
    """The packages to choose from; the inventory notes where they are."""
    packages = find_packages(paths, inventory.package_folders)
    inventory.package_folders = sorted({str(one.path.absolute().parent) for one in packages})
    installation = Installation.find()
    if paths or installation is None:
        return packages
    return with_own_packages(packages, installation, click.get_current_context().find_root().command)


def _settings(
    inventory: Inventory, paths: Sequence[Path], engine: str, ignored: Sequence[str], **others: Any
) -> Settings:
    return Settings(
        _packages(inventory, paths), may_install_engine=engine == "install", ignored_checks=ignored, **others
    )


def _warn_of_snaps(machines: Sequence[Machine]) -> None:
    for machine in machines:
        if machine.facts.has_engine_snap:
            warn(f"{machine.name}: {SNAP_FINDING}")


def _grow(plan: Plan, inventory: Inventory, machines: Sequence[Machine], growth: Growth) -> None:
    inventory.record(machines)  # first, so that a run after any failure takes the cluster for its own
    try:
        plan.run()
    except MachinesError as error:
        if error.exit_code == EXIT_NOT_CONVERGED:  # a manager whose port for Raft is closed never votes
            for warning in measure(growth.manager, (), ()).warnings:
                warn(warning)
        raise
    finally:
        inventory.record(machines)
        for warning in growth.warnings:
            warn(warning)
    write_context(inventory, growth.manager)
    _show_nodes(growth.manager)
    _note_old_engines(growth.manager)


def _note_old_engines(manager: RemoteManager) -> None:
    nodes = manager.ask(lambda client: client.nodes.list())
    findings = {old_engine_finding(node.description.engine.version) for node in nodes}
    for finding in sorted(filter(None, findings)):
        note(one_line(finding))


def _measured_state(manager: RemoteManager, machines: Sequence[Machine], ignored: Sequence[str]) -> str:
    """Probe the network, and return the words for the cluster's state. Raises MachinesError if traffic is lost."""
    echo("\nChecking the machines and the network between them.", err=True)
    verdict = measure(manager, machines, ignored)
    for warning in verdict.warnings:
        warn(warning)
    MachinesError.check(verdict.errors, _NOT_READY)
    return _DOUBTFUL if verdict.warnings else _READY


def _show_nodes(manager: RemoteManager) -> None:
    listed = manager.ask(lambda client: client.nodes.list_with_warnings())
    table = node_table(listed.nodes, warnings=listed.warnings)
    print_table(without(table, "CPUS", "MEMORY", "ENGINE"), wide=True)  # the rest fits a usual terminal
