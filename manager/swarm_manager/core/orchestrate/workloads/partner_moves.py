"""Brings a container that has never run to the data of a new one that shares its network.

Compose creates a VPN before the service that uses its network, so the VPN gets a node before anyone knows that data
hold it.  A container that has no data, and whose files are still those of its image, can be made again elsewhere.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.networks import shared_service
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_PENDING

from swarm_manager.core.access.container_names import project_of
from swarm_manager.core.orchestrate.specs.sidecars import sidecars_of
from swarm_manager.core.schedule.filters import admits, filters_for
from swarm_manager.core.schedule.nodes import NodeInfo
from swarm_manager.core.schedule.projects import begins_at_home, home_of
from swarm_manager.core.state.objects import copy_of, is_assigned
from swarm_manager.core.state.snapshot import View


@dataclass(frozen=True, slots=True)
class PartnerMove:
    """A partner's task, those of the containers that already share its network, and the node that all should have."""

    partner: Task
    sidecars: list[Task]
    node_id: str


def partner_move(view: View, spec: ServiceSpec, with_folders: Iterable[str]) -> PartnerMove | None:
    """Return the move that a new container calls for; `with_folders` are the nodes that have what it binds."""
    project = project_of(spec.task)
    partner = view.named(SERVICE, shared_service(spec.task))
    if not project or partner is None:
        return None
    sidecars = (view.services[key] for key in sorted(sidecars_of(view, partner)))
    group = [partner, *(sidecar for sidecar in sidecars if not _is_of_former(view, sidecar, partner))]
    if any(
        service.run.number or service.pending_delete or project_of(service.spec.task) != project for service in group
    ):
        return None
    tasks = [task for service in group for task in view.tasks_of_service(service.id).values() if is_wanted(task)]
    if not tasks or tasks[0].service_id != partner.id or not is_assigned(tasks[0]) or any(map(_may_have_data, tasks)):
        return None
    new = Task(service_annotations=spec.annotations, spec=spec.task, slot=1)
    filters = [test for task in (new, *tasks) for test in filters_for(view, task)]
    infos = (NodeInfo(node_id, view.facts[node_id], view.load_of(node_id)) for node_id in with_folders)
    fitting = sorted(info.id for info in infos if not info.facts.refusal and admits(info, filters))
    home = home_of(view, project) if begins_at_home(spec.task) else ""
    present = tasks[0].node_id
    best = min(fitting, key=lambda node_id: (node_id != home, node_id != present), default=present)
    return None if best == present else PartnerMove(tasks[0], tasks[1:], best)


def moved_task(move: PartnerMove, task_id: str, now: Timestamp) -> Task:
    """Return the partner's next task, which is bound to its new node."""
    task = copy_of(move.partner)
    for field in ("meta", "status", "data", "folders_to_make"):
        task.ClearField(field)
    task.id = task_id
    task.node_id = move.node_id
    task.meta.created_at.CopyFrom(now)
    task.status.timestamp.CopyFrom(now)
    for attachment in task.networks:
        attachment.address = attachment.ipv6_address = ""
    if not task.networks:
        task.status.state = TASK_STATE_PENDING
    return task


def _is_of_former(view: View, sidecar: Service, partner: Service) -> bool:
    """Say whether the sidecar is bound to an earlier container of the partner's name, as during a recreate."""
    current = {"", *view.tasks_of_service(partner.id)}
    return any(
        is_wanted(task) and task.shares_network_of not in current for task in view.tasks_of_service(sidecar.id).values()
    )


def _may_have_data(task: Task) -> bool:
    return begins_at_home(task.spec) or bool(task.status.container.anonymous_volumes)
