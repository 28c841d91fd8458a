"""What a prune leaves alone. It names no object, so it also keeps what a user could remove by name."""

from collections.abc import Iterator

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Network, Volume
from swarm_api.spec.stack_parts import mounted_by, stands_for_folder
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import has_options, is_folder

from swarm_manager.control.references import references
from swarm_manager.core.data.plain_volumes import as_recorded
from swarm_manager.core.orchestrate.verdicts.stack_outcome import request_of
from swarm_manager.core.orchestrate.volumes.volume_removal import holders
from swarm_manager.core.releases import specs_in_use
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError


def refuse_needed_volume(view: View, volume: Volume) -> None:
    """Raise RefusedError unless a prune may delete the volume."""
    name = name_of(volume)
    if is_folder(volume) or stands_for_folder(as_recorded(view, volume)) or has_options(volume):
        raise RefusedError(f"Volume {name} is a folder, or has a driver or options; remove it by its name.")
    specs = list(_kept_specs(view))
    heir = volume.anonymous.heir
    has_heir = bool(heir) and heir in {*view.services, *(spec.annotations.name for spec in specs)}
    has_container = any(holders(view, volume, copy.node_id) for copy in volume.data)
    if has_heir or has_container or mounted_by(specs)(name):
        raise RefusedError(f"A container, a service or a rollback needs the volume {name}.")


def refuse_needed_network(view: View, network: Network) -> None:
    """Raise RefusedError unless a prune may remove the network."""
    names = {network.id, name_of(network)}  # the history of a stack has no ids
    if any(names.intersection(references(spec.task)) for spec in _kept_specs(view)):
        raise RefusedError(f"A container, a service or a rollback needs the network {name_of(network)}.")


def _kept_specs(view: View) -> Iterator[ServiceSpec]:
    """Yield the specs of all services and containers, and those that a rollback can bring back."""
    for service in view.services.values():
        if service.pending_delete:
            continue
        yield from specs_in_use(service)
        if not service.spec.task.HasField("standalone"):
            yield from (service.previous_spec, service.canary.stable)
            yield from (revision.spec for revision in service.history)
    for stack in view.stacks.values():
        for revision in stack.history:
            yield from request_of(revision).services
