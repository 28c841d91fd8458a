"""Hands each slot's copy of a volume on to a renamed service.

By itself the scheduler finds only the heir of a volume's maker.  Which of several users a new service replaces is
known only to the deploy: the one that leaves the file, and is most like it.
"""

from collections.abc import Mapping

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Volume
from swarm_api.spec._mount_kinds import MountKind, writable
from swarm_api.spec.host_paths import canonical
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.states import is_folder

from swarm_manager.core.data.claims import (
    MAX_USERS,
    Claim,
    add_claim,
    claims_on,
    count_claims,
    services_of,
)
from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def inherited_volumes(
    view: View, leaving: Mapping[str, ContainerSpec], arriving: Mapping[str, ContainerSpec], findings: Findings
) -> dict[str, Volume]:
    """Return the records, by name, in which the arriving services use the copies of those that they replace.

    That includes volumes that they do not mount now, as they may do so again.
    """
    records: dict[str, Volume] = {}
    for heir, container in arriving.items():
        formers = _most_alike(container, leaving)
        for volume in sorted(view.volumes.values(), key=name_of) if formers else ():
            services = {service for copy in volume.data for service in services_of(copy)}
            if len(services) > 1 and services & formers and not is_folder(volume):
                _hand_on(records.setdefault(name_of(volume), copy_of(volume)), formers, heir, findings)
    return records


def _most_alike(new: ContainerSpec, leaving: Mapping[str, ContainerSpec]) -> set[str]:
    """Name the services that the new one may have been: judged by the volumes that they write, then by the image."""
    likeness, written = {}, _written(new)
    for name, old in leaving.items():
        common, different = written & _written(old), written ^ _written(old)
        if common or (not different and old.image == new.image):
            likeness[name] = (len(common), -len(different), old.image == new.image)
    best = max(likeness.values(), default=None)
    return {name for name in likeness if likeness[name] == best}


def _written(container: ContainerSpec) -> set[tuple[str, str]]:
    mounts = writable(container.mounts, MountKind.VOLUME)
    return {(mount.source, canonical(mount.target)) for mount in mounts}


def _hand_on(volume: Volume, formers: set[str], heir: str, findings: Findings) -> None:
    own = _places(volume, {heir})
    left = {slot: places for slot, places in _places(volume, formers).items() if slot not in own}
    if any(len(places) > 1 for places in left.values()):
        findings.objections.append(
            f"The new service {heir} may replace {' or '.join(sorted(formers))}, which had different copies of the "
            f"volume {name_of(volume)}; deploy the old names, then rename one service at a time."
        )
    elif count_claims(volume) + len(left) <= MAX_USERS:
        for slot, (place,) in left.items():
            add_claim(volume.data[place], Claim(heir, slot))


def _places(volume: Volume, services: set[str]) -> dict[int, set[int]]:
    """Return the positions in `volume.data` of the copies that each numbered slot of these services uses."""
    places: dict[int, set[int]] = {}
    for place, copy in enumerate(volume.data):
        for service, slot in claims_on(copy):
            if service in services and slot is not None:
                places.setdefault(slot, set()).add(place)
    return places
