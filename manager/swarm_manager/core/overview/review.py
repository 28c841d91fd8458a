"""The warnings that take a look at much of the state.

Each sort is made again when what it is about has changed. All are renewed once a minute, because time changes them
too: a certificate nears its end, or a backup becomes overdue.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field

from swarm_api.kinds import SERVICE
from swarm_api.overview_pb2 import Problem

from swarm_manager.core.backups.policies import backup_inputs
from swarm_manager.core.cluster.image_copies import Shortage, all_needs, needs_in_doubt, reported_shortages
from swarm_manager.core.overview.backups import backup_problems
from swarm_manager.core.overview.channels import channel_problems
from swarm_manager.core.overview.failed_parts import failed_part_problems
from swarm_manager.core.overview.floating import floating_problems
from swarm_manager.core.overview.folders import folder_problems
from swarm_manager.core.overview.follows import follow_problems
from swarm_manager.core.overview.managers import Managers, manager_problems
from swarm_manager.core.overview.nodes import stuck_problems
from swarm_manager.core.overview.notices import copy_notices
from swarm_manager.core.overview.open_doors import open_door_problems
from swarm_manager.core.overview.problems import Finding
from swarm_manager.core.overview.route_problems import route_problems
from swarm_manager.core.overview.teams import team_problems
from swarm_manager.core.overview.warnings import cluster_problems, image_warnings, port_warnings
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.derived import Excerpts, are_same, changed_ids
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS, Zones

#: Surrounds the work on the subject that it is given. If it swallows an error, the rest of the overview is still made.
Guard = Callable[[str], AbstractContextManager[object]]

_MINUTE_NS = 60 * SECOND_NS
_publishers = Excerpts(SERVICE, lambda service: bool(service.spec.endpoint.ports or service.endpoint.ports) or None)


@dataclass(frozen=True, slots=True)
class Review:
    """The warnings at one moment, and what they were made of. `Review()` is the one before the first."""

    view: View = field(default_factory=Snapshot)
    managers: Managers | None = None
    minute: int | None = None
    of_cluster: Sequence[Finding] = ()
    of_ports: Sequence[Finding] = ()
    shortages: Sequence[Shortage] = ()
    of_images: Sequence[Finding] = ()
    route_inputs: tuple[object, ...] = ()
    of_routes: Sequence[Finding] = ()
    backup_inputs: tuple[object, ...] = ()
    of_backups: Sequence[Finding] = ()
    notices: Sequence[Problem] = ()

    @property
    def warnings(self) -> list[Finding]:
        """The warnings of all sorts."""
        return [*self.of_cluster, *self.of_ports, *self.of_images, *self.of_routes, *self.of_backups]


def next_review(
    before: Review, view: View, managers: Managers, now_ns: int, wall_ns: int, zones: Zones, guard: Guard = nullcontext
) -> Review:
    """Return the review of a later moment."""

    def guarded(source: Callable[..., Iterable[Finding]], *arguments: object) -> list[Finding]:
        so_far: list[Finding] = []
        with guard("its warnings"):
            so_far.extend(source(*arguments))
        return so_far

    minute = wall_ns // _MINUTE_NS
    if minute != before.minute or view.cluster is not before.view.cluster:
        before = Review()
    of_cluster = before.of_cluster
    if view is not before.view or managers != before.managers:
        of_cluster = [
            *guarded(manager_problems, view, managers, wall_ns),
            *guarded(failed_part_problems, view, managers),
            *guarded(floating_problems, view),
            *guarded(folder_problems, view),
            *guarded(follow_problems, view),
            *guarded(channel_problems, view),
            *guarded(stuck_problems, view),
            *guarded(open_door_problems, view),
            *guarded(team_problems, view),
            *guarded(cluster_problems, view, managers, wall_ns),
        ]
    of_routes = before.of_routes
    for_routes = route_table(view), view.certificates, view.alertings, view.nodes, view.route_pauses
    if not are_same(for_routes, before.route_inputs):
        of_routes = guarded(route_problems, view, now_ns)
    of_backups, for_backups = before.of_backups, backup_inputs(view)
    if not are_same(for_backups, before.backup_inputs):
        of_backups = guarded(backup_problems, view, wall_ns // SECOND_NS, zones)
    shortages = before.shortages
    with guard("its warnings"):
        shortages = _shortages(before, view)
    return Review(
        view=view,
        managers=managers,
        minute=minute,
        of_cluster=of_cluster,
        of_ports=guarded(_of_ports, before, view),
        shortages=shortages,
        of_images=guarded(image_warnings, view, shortages, now_ns),
        route_inputs=for_routes,
        of_routes=of_routes,
        backup_inputs=for_backups,
        of_backups=of_backups,
        notices=copy_notices(view, now_ns) if before.minute is None or before.notices else (),
    )


def _of_ports(before: Review, view: View) -> list[Finding]:
    publishers = _publishers.of(view)
    doubtful: Iterable[str] = publishers
    if view.nodes is before.view.nodes:
        doubtful = changed_ids(before.view, view, SERVICE.plural) | {
            problem.service_id for problem, _ in before.of_ports
        }
    services = [view.services[service_id] for service_id in doubtful if service_id in publishers]
    return list(port_warnings(view, services)) if services else []


def _shortages(before: Review, view: View) -> list[Shortage]:
    if view.nodes is not before.view.nodes:
        return reported_shortages(view, all_needs(view))
    return reported_shortages(view, needs_in_doubt(before.view, view, (short.name for short in before.shortages)))
