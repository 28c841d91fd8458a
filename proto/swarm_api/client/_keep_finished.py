"""Puts `keep_finished` into the terms of 0.7, for a cluster whose upgrade is not finalized.

Such a cluster refuses the field, because a leader of 0.7 would ignore it and run a finished seed again.
`members` are the services of the request's stack.
"""

from swarm_api.control_pb2 import ChangeServicesRequest, DeployStackRequest, ListServicesResponse
from swarm_api.kinds import name_of
from swarm_api.spec.modes import is_stopped
from swarm_api.spec.service_actions import has_ended_well, offers_ports


def reword_deploy(request: DeployStackRequest, members: ListServicesResponse) -> None:
    """Make it a plain deploy, which runs no finished service again, and recreate none of those that are kept."""
    kept = _finished(members).intersection(request.keep_finished)
    request.recreate[:] = [name for name in request.recreate if name not in kept]
    for field in ("keep_finished", "as_compose"):
        request.ClearField(field)


def reword_change(request: ChangeServicesRequest, members: ListServicesResponse) -> None:
    """Leave the finished services out of those that a request without targets means."""
    request.ClearField("keep_finished")
    if request.targets:
        return
    meant = set(map(name_of, members.services)) - _finished(members)
    if request.action == request.ACTION_START:  # one that still runs may have finished when the request arrives
        meant &= {name_of(service) for service in members.services if is_stopped(service.spec)}
    if request.HasField("file"):
        meant &= {entry.name for entry in request.file.services if not entry.inactive}
    request.file.Clear()
    request.file.SetInParent()
    for name in sorted(meant):
        request.file.services.add(name=name)


def _finished(members: ListServicesResponse) -> set[str]:
    one_shots = (service for service in members.services if not offers_ports(service.spec))
    return {name_of(service) for service in one_shots if has_ended_well(service, members.progress[service.id])}
