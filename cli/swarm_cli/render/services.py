"""The table of services."""

from collections.abc import Iterable, Mapping

from swarm_api.control_pb2 import ServiceProgress
from swarm_api.ids import short_id
from swarm_api.objects_pb2 import Service, UpdateStatus
from swarm_api.spec.modes import autoscale_text, is_job, is_stopped, mode_text
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.spec.service_tasks import lingering_ports
from swarm_api.types_pb2 import PortConfig, RestartPolicy

from swarm_cli.render.runs import next_run
from swarm_cli.render.tasks import ports_text, short_image
from swarm_cli.render.text import Cell, Column, Table

_COLUMNS = (
    Column("ID"),
    Column("NAME"),
    Column("MODE", rank=2),
    Column("REPLICAS"),
    Column("IMAGE", rank=1),
    Column("PORTS", may_wrap=True, rank=3),
)


def service_table(
    services: Iterable[Service], progress: Mapping[str, ServiceProgress], *, in_order: bool = False
) -> Table:
    """A line for each service, by name, unless they are `in_order`."""
    services = list(services) if in_order else sorted(services, key=lambda service: service.spec.annotations.name)
    with_notes = any(_note(service, progress.get(service.id)) for service in services)
    table = Table((*_COLUMNS, Column("WAITING FOR", may_wrap=True)) if with_notes else _COLUMNS)
    for service in services:
        row: list[str | Cell] = [
            short_id(service.id),
            service.spec.annotations.name,
            mode_name(service),
            replicas(service, progress.get(service.id)),
            short_image(service.spec.task.container.image),
            ports_text([*published(service), *lingering_ports(service)]),
        ]
        table.add(*row, *([Cell(_note(service, progress.get(service.id)), "yellow")] if with_notes else []), of=service)
    return table


def mode_name(service: Service) -> str:
    """`replicated`, `global`, `replicated job`, `global job` or `cron`."""
    return mode_text(service.spec)


def replicas(service: Service, progress: ServiceProgress | None) -> Cell:
    """`2/3` running and desired tasks, `0/0 (stopped)`; `0/3 (1 completed)` of a job, or of tasks that finish."""
    if progress is None:
        return Cell("?")
    if service.spec.HasField("schedule") and not progress.wanted:
        return Cell("manual" if service.spec.schedule.manual else "scheduled")  # it has not run yet
    text, reached = f"{progress.running}/{progress.wanted}", progress.running
    if is_stopped(service.spec) and not progress.wanted:
        return Cell(f"{text} (stopped)", "yellow")
    if is_job(service.spec):
        text, reached = f"{text} ({progress.completed} completed)", progress.completed
    elif progress.completed and service.spec.task.restart.condition != RestartPolicy.CONDITION_ANY:
        text, reached = f"{text} ({progress.completed} completed)", progress.running + progress.completed
    if autoscale := autoscale_text(service.spec):
        text += f" ({autoscale})"
    limit = service.spec.task.placement.max_replicas
    if limit:
        text += f" (max {limit} per node)"
    if progress.failed:
        return Cell(f"{text}, {progress.failed} failed", "red")
    is_well = reached >= progress.wanted and progress.verdict != progress.VERDICT_WAITING
    return Cell(text, "green" if is_well else "yellow")


def published(service: Service) -> list[PortConfig]:
    """The published ports, including those that the cluster chose."""
    return list(service.endpoint.ports or ports_to_publish(service.spec.endpoint))


def blocked_note(progress: ServiceProgress) -> str:
    """Say which service blocks this one, and what this one waits for."""
    return " ".join([f"Blocked, because {progress.blocked_by} has failed.", *progress.waiting_for.split()])


def _note(service: Service, progress: ServiceProgress | None) -> str:
    if service.pending_delete:
        return "being removed"
    if progress is not None and progress.stopping and progress.reason:
        return progress.reason
    if progress is not None and progress.blocked_by:
        return blocked_note(progress)
    state = service.update_status.state
    if state in (UpdateStatus.STATE_PAUSED, UpdateStatus.STATE_ROLLBACK_PAUSED):
        return service.update_status.message
    if state == UpdateStatus.STATE_CANARY and (progress is None or not progress.waiting_for):
        return service.update_status.message
    waiting = progress.waiting_for if progress is not None else ""
    if not waiting and state in (UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_ROLLBACK_STARTED):
        return service.update_status.message or "updating"
    if not waiting and (ports := lingering_ports(service)):
        return f"its deploy to succeed, which closes {ports_text(ports)}"
    return "; ".join(text for text in (" ".join(waiting.split()), next_run(service)) if text)
