"""`compose ps`: the project's containers, with the columns, filters and JSON keys of docker compose."""

import json
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import click
from swarm_api.naming import STACK_LABEL, name_in_file, task_name
from swarm_api.objects_pb2 import Node, Service, Task, TaskStatus
from swarm_api.spec.modes import is_stopped
from swarm_api.states import is_failure, is_over, is_wanted, shown_exit_code
from swarm_api.text.durations import duration
from swarm_api.text.enums import label
from swarm_api.types_pb2 import NODE_STATE_DOWN, TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN, PortConfig

from swarm_cli.actions.stopped_tasks import STOPPED_CODE, stopped_tasks
from swarm_cli.commands.project import meant_services, some_services
from swarm_cli.flags.common import check_filter, filter_option, format_option, wide_option
from swarm_cli.flags.project import chosen_project
from swarm_cli.render.output import as_json, echo
from swarm_cli.render.tasks import node_name, short_image
from swarm_cli.render.text import Column, Table, print_table
from swarm_cli.render.units import ago
from swarm_cli.session import current

_Row = dict[str, Any]
_STATES = ("paused", "restarting", "removing", "running", "dead", "created", "exited")
_ACTIVE = ("running", "paused", "restarting")
_COLUMNS = {"NAME": "Name", "IMAGE": "Image", "COMMAND": "Command", "SERVICE": "Service", "CREATED": "RunningFor"}
_COLUMNS |= {"STATUS": "Status", "PORTS": "Ports", "NODE": "Node"}
_SHORT_ID, _SHORT_COMMAND = 12, 20


@click.command("ps")
@some_services
@click.option("--all", "-a", "show_all", is_flag=True, help="Include containers that have exited or wait to start.")
@click.option("--status", "states", multiple=True, type=click.Choice(_STATES), help="Show only this state.")
@filter_option(["status"], has_short=False, example="status=running")
@click.option("--services", "only_services", is_flag=True, help="Print only the names of the services.")
@click.option("--orphans/--no-orphans", default=True, help="Include the services that the compose file lacks.")
@click.option("--quiet", "-q", is_flag=True, help="Print only the containers' IDs.")
@click.option("--no-trunc", is_flag=True, help="Do not truncate output.")
@format_option
@wide_option
def ps_(
    services: tuple[str, ...],
    show_all: bool,
    states: tuple[str, ...],
    filters: dict[str, list[str]],
    only_services: bool,
    orphans: bool,
    quiet: bool,
    no_trunc: bool,
) -> None:
    """List the containers of the project, with their health and ports."""
    form = current().format
    check_filter(filters, "status", _STATES)
    wanted = {*states, *filters.get("status", ())} or set(_STATES if show_all else _ACTIVE)
    found = meant_services(chosen_project(), services, only_active=not orphans)
    rows = [row for row in _rows(found, whole=no_trunc or quiet) if row["State"] in wanted]
    if quiet or only_services:
        for value in dict.fromkeys(filter(None, (row["ID" if quiet else "Service"] for row in rows))):
            echo(value)
    elif form == "json":
        for row in rows:
            echo(as_json(row))
    elif form != "table":
        _print_as(form, rows)
    else:
        table = Table(list(map(Column, _COLUMNS)), [[row[key] for key in _COLUMNS.values()] for row in rows])
        print_table(table, wide=current().wide)


def _print_as(form: str, rows: list[_Row]) -> None:
    from swarm_cli.render.document import print_document  # a table starts without these
    from swarm_cli.render.template import Scope, is_template, print_with

    if is_template(form):
        print_with(form, (Scope(row, None) for row in rows))
    else:
        print_document(rows, form)


def _rows(services: Mapping[str, Service], *, whole: bool) -> Iterator[_Row]:
    if not services:
        return
    client = current().client
    tasks = client.tasks.list(service_ids=[service.id for service in services.values()])
    nodes = {node.id: node for node in client.nodes.list()}
    networks = {network.id: network.spec.annotations.name for network in client.networks.list()}
    failed = {task.id: task for task in tasks if is_failure(task.status)}
    for service in services.values():
        own = [task for task in tasks if task.service_id == service.id]
        present = [task for task in own if is_wanted(task) or not is_over(task)]
        for task in sorted(present or _exited(service, own), key=lambda task: (task.slot, task.node_id)):
            yield _row(service, task, failed.get(task.replaces), nodes, networks, whole=whole)


def _exited(service: Service, tasks: Sequence[Task]) -> list[Task]:
    """Return the tasks of a stopped service. If it has none, make some up, as docker compose lists exited ones."""
    if not is_stopped(service.spec):
        return []
    if kept := stopped_tasks(tasks):
        return kept
    count = max(service.spec.replicated.stopped_replicas, 1)
    ended = TaskStatus(state=TASK_STATE_SHUTDOWN, timestamp=service.meta.updated_at)
    has_code = service.HasField("exit_code_before_stop")
    ended.container.exit_code = service.exit_code_before_stop if has_code else STOPPED_CODE
    spec, names = service.spec.task, service.spec.annotations
    return [
        Task(slot=slot + 1, status=ended, spec=spec, service_annotations=names, meta=service.meta)
        for slot in range(count)
    ]


def _row(
    service: Service,
    task: Task,
    crashed: Task | None,
    nodes: Mapping[str, Node],
    networks: Mapping[str, str],
    *,
    whole: bool,
) -> _Row:
    container, node = task.spec.container, node_name(task.node_id, nodes)
    stack = service.spec.annotations.labels[STACK_LABEL]
    is_lost = task.node_id in nodes and nodes[task.node_id].status.state == NODE_STATE_DOWN
    state, health, status = ("dead", "", "Unknown: its node is down") if is_lost else _state_of(task, crashed)
    ingress = [port for port in service.endpoint.ports if port.publish_mode != PortConfig.PUBLISH_MODE_HOST]
    publishers = list(map(_publisher, [*ingress, *task.status.host_ports])) if state in _ACTIVE else []
    command = " ".join([*container.command, *container.args])
    is_short = whole or len(command) <= _SHORT_COMMAND
    return {
        "Command": json.dumps(command if is_short else f"{command[: _SHORT_COMMAND - 1]}…", ensure_ascii=False),
        "CreatedAt": f"{task.meta.created_at.ToDatetime():%Y-%m-%d %H:%M:%S} +0000 UTC",
        "ExitCode": shown_exit_code((crashed if crashed and state == "restarting" else task).status, is_lost=is_lost),
        "Health": health,
        "ID": task.status.container.container_id[: None if whole else _SHORT_ID],
        "Image": container.image if whole else short_image(container.image),
        "Labels": ",".join(map("=".join, sorted(container.labels.items()))),
        "LocalVolumes": str(sum(mount.type == mount.TYPE_VOLUME for mount in container.mounts)),
        "Mounts": ",".join(filter(None, (mount.source for mount in container.mounts))),
        "Name": task_name(task, node),
        "Names": task_name(task, node),
        "Networks": ",".join(networks.get(one.target, one.target) for one in task.spec.networks),
        "Node": node,
        "Ports": ", ".join("{URL}:{PublishedPort}->{TargetPort}/{Protocol}".format(**one) for one in publishers),
        "Project": stack,
        "Publishers": publishers,
        "RunningFor": ago(task.meta.created_at),
        "Service": name_in_file(stack, service.spec.annotations.name),
        "Size": "",
        "State": state,
        "Status": status,
    }


def _state_of(task: Task, crashed: Task | None) -> tuple[str, str, str]:
    """Return Docker's state, health, and column STATUS. `crashed` is the task that this one is to replace."""
    status = task.status
    if is_over(task):
        return "exited", "", f"Exited ({shown_exit_code(status)}) {ago(status.timestamp)}"
    if status.state < TASK_STATE_RUNNING and not status.container.pid:
        if crashed is None:
            return "created", "", "Created"
        return "restarting", "", f"Restarting ({shown_exit_code(crashed.status)}) {ago(crashed.status.timestamp)}"
    health = ""
    if status.container.has_health_check:
        is_failing = status.unready or status.unhealthy
        health = "unhealthy" if is_failing else "healthy" if status.state == TASK_STATE_RUNNING else "starting"
    since = status.running_since if status.HasField("running_since") else status.timestamp
    remark = "Paused" if status.container.paused else health.replace("starting", "health: starting")
    up_for = f"Up {duration(max(time.time() - since.seconds, 1))}" + (f" ({remark})" if remark else "")
    return "paused" if status.container.paused else "running", health, up_for


def _publisher(port: PortConfig) -> dict[str, Any]:
    return {
        "URL": port.host_ip or "0.0.0.0",  # noqa: S104 - only shown
        "TargetPort": port.target_port,
        "PublishedPort": port.published_port,
        "Protocol": label(PortConfig.Protocol, port.protocol),
    }
