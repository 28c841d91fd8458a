"""Which parts of a stack a removal or a partial deploy concerns.

Nothing is deleted that docker compose would keep; tests/deletions has what it does for each command.  The manager
decides with these functions, and so does a client whose cluster is not upgraded yet.
"""

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from fnmatch import fnmatchcase

from swarm_api.control_pb2 import DeployStackRequest, RemoveStackRequest
from swarm_api.kinds import name_of
from swarm_api.naming import STACK_LABEL, name_in_file
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.spec.project_folders import is_folder_volume, path_digest, volume_pattern
from swarm_api.spec.templates import as_pattern
from swarm_api.spec.written_data import common_data, describe_data, written_data
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.text.similar_names import did_you_mean
from swarm_api.types_pb2 import Mount

# Volumes that a compose file does not name end in a digest of their path; anonymous ones then have their slot.
_ANONYMOUS = re.compile(r".+-[0-9a-f]{8}-(\d+|\{\{\.Task\.Slot\}\})")
_SLOT = re.compile(r"\{\{\s*\.Task\.Slot\s*\}\}")


class StackRemoval:
    """What one request removes of a stack."""

    def __init__(
        self, request: RemoveStackRequest, stack: str, services: Iterable[Service], hidden: Collection[str] = ()
    ) -> None:
        """Choose among the cluster's `services`. Raise ValueError if the request names an unknown one.

        No warning or hint names the `hidden` services.
        """
        self._request, self._stack, self._hidden = request, stack, frozenset(hidden)
        present = [service for service in services if not service.pending_delete]
        self._specs = {name_of(service): service.spec for service in present}
        self._members = {
            name: spec for name, spec in self._specs.items() if spec.annotations.labels.get(STACK_LABEL) == stack
        }
        self._defined = {service.name: service for service in request.file.services}
        self._orphans = set(filter(self._is_orphan, self._members))
        self._refuse_unknown_services()
        self._chosen = self._choose().difference(request.keep_services)
        self._other_runs = set(filter(self._is_run_of_other_service, self._orphans))
        orphans = self._orphans.difference(request.keep_services, self._other_runs) if request.remove_orphans else set()
        if not request.services:  # nothing is left of the deploy that they waited for
            orphans |= self._members.keys() & {name_of(service) for service in present if service.retiring.pruned}
        #: The names of the stack's services that are removed, and of those that stay.
        self.removed = (self._chosen & self._members.keys()) | orphans
        self.kept = self._members.keys() - self.removed
        #: The services whose anonymous volumes are deleted.
        self.with_volumes = self._chosen - self._orphans if request.remove_volumes else set()

    def _is_orphan(self, name: str) -> bool:
        if self._request.HasField("file"):
            return name not in self._defined
        return self._request.as_project and self._members[name].task.one_off

    def _is_run_of_other_service(self, name: str) -> bool:
        return self._members[name].task.one_off and name.rpartition("_run_")[0] not in self._chosen

    def _refuse_unknown_services(self) -> None:
        known = (self._members.keys() - self._hidden) | self._defined.keys()
        for name in self._request.services:
            if name not in known:
                short = name_in_file(self._stack, name)
                hint = did_you_mean(
                    name_in_file(self._stack, short), sorted(name_in_file(self._stack, other) for other in known)
                )
                raise ValueError(f"There is no service {short!r}{hint or f' in the stack {self._stack}.'}")

    def _choose(self) -> set[str]:
        """Choose the services that go with their volumes, whether they are deployed or not."""
        named = set(self._request.services)
        if self._request.HasField("file"):
            return named or {name for name, service in self._defined.items() if not service.inactive}
        found = _with_dependents(named, self._members) if named else set(self._members)
        return named | (found - self._orphans)

    def warnings(self) -> Iterator[str]:
        """Name the services that stay although the user may expect them to go."""
        kept = self.kept - self._hidden
        if runs := sorted(self._other_runs & kept):
            yield f"Commands of other services still run; 'swarm-cli service rm {' '.join(runs)}' ends them."
        if orphans := sorted((self._orphans - self._other_runs) & kept):
            yield (
                f"Not in the compose file, so not removed: {', '.join(orphans)}; 'down --remove-orphans' removes them."
            )
        if not self._request.services and (
            inactive := sorted(name for name in kept & self._defined.keys() if self._defined[name].inactive)
        ):
            yield f"In a profile that is not active, so not removed: {', '.join(inactive)}."
        for name in sorted(kept):
            needed = {dependency.service for dependency in self._members[name].depends_on if not dependency.optional}
            if missing := sorted((needed & self.removed) - self._hidden):
                yield f"{name} stays, but cannot start again without {', '.join(missing)}."

    def volumes(self, volumes: Iterable[Volume]) -> Iterator[tuple[Volume, str]]:
        """Yield the volumes that the request concerns, each with the reason to keep it; without one it is deleted."""
        request = self._request
        if not request.remove_volumes:
            return
        chosen = [self._members[name] for name in self._chosen & self._members.keys() - self._orphans]
        declared = {volume for name in self._chosen & self._defined.keys() for volume in self._defined[name].volumes}
        is_mounted = mounted_by(chosen)
        is_anonymous = _matching(source for spec in chosen for source in anonymous_sources(self._stack, spec))
        is_declared = _matching(_SLOT.sub("[0-9]*", name) for name in declared)
        is_needed = mounted_by(spec for name, spec in self._specs.items() if name not in self.removed)

        def reason_to_keep(volume: Volume) -> str:
            name = name_of(volume)
            if is_needed(name):
                return "used by a service that stays"
            if not self._owns(volume):
                return "not created by this project"
            if volume.anonymous.service in self.kept:
                return "used by a service that stays"
            if name in declared or is_anonymous(name) or volume.anonymous.service in self.with_volumes:
                return ""
            if stands_for_folder(volume):
                return "stands for a folder of the project"
            if volume.HasField("anonymous") or (_ANONYMOUS.fullmatch(name) and not volume.is_plain):
                return "anonymous, of an earlier service"
            if is_declared(name) or not request.HasField("file"):
                return ""
            return "external, or not used by these services of the file"

        for volume in sorted(volumes, key=name_of):
            is_chosen = is_mounted(name_of(volume)) or volume.anonymous.service in self.with_volumes
            if is_declared(name_of(volume)) or (self._owns(volume) and (not request.services or is_chosen)):
                yield volume, reason_to_keep(volume)

    def _owns(self, volume: Volume) -> bool:
        return volume.spec.annotations.labels.get(STACK_LABEL) == self._stack


def stands_for_folder(volume: Volume) -> bool:
    """Tell whether the volume has the data of a folder such as `./data`, which no command of Docker's deletes."""
    return STACK_LABEL in volume.spec.annotations.labels and is_folder_volume(name_of(volume)) and not volume.is_plain


def looks_unnamed(name: str) -> bool:
    """Tell whether a volume's name is like those that are made for a folder or for an anonymous volume."""
    return is_folder_volume(name) or bool(_ANONYMOUS.fullmatch(name))


def mounted_by(specs: Iterable[ServiceSpec]) -> Callable[[str], bool]:
    """Return a test for whether one of the services mounts a volume, or has a template that may become its name."""
    mounts = (mount for spec in specs for mount in spec.task.container.mounts)
    return _matching(volume_pattern(mount) for mount in mounts if mount.type == Mount.TYPE_VOLUME)


def orphans_of(request: DeployStackRequest, members: Iterable[Service]) -> list[Service]:
    """Return the stack's services that the deployed file no longer has."""
    defined = {*request.keep_services, *(spec.annotations.name for spec in request.services)}
    return [service for service in members if name_of(service) not in defined and not service.spec.task.one_off]


def way_to_prune(request: DeployStackRequest, flags: str) -> str:
    """Name what removes orphans. Only a deploy from a folder comes from a client that has these flags."""
    return flags if request.folder else "the option to remove services that are not in the file"


def orphan_warnings(request: DeployStackRequest, members: Iterable[Service]) -> Iterator[str]:
    """Name the orphans that write the data of a requested service, as after a service was renamed."""
    written = {data for spec in request.services for data in written_data(spec.task)}
    for orphan in orphans_of(request, members):
        if data := common_data(written_data(orphan.spec.task), written):
            yield (
                f"{name_of(orphan)} is no longer in the file, but still writes {describe_data(data)}; "
                f"deploy with {way_to_prune(request, '--prune')} to remove it."
            )


def skip_absent_dependencies(specs: Collection[ServiceSpec], deployed: Iterable[str]) -> None:
    """Make those dependencies optional that are neither among the specs nor deployed: they would never come."""
    present = {*deployed, *(spec.annotations.name for spec in specs)}
    for spec in specs:
        for dependency in spec.depends_on:
            dependency.optional |= dependency.service not in present


def _matching(sources: Iterable[str]) -> Callable[[str], bool]:
    names = set(map(as_pattern, sources))
    patterns = [name for name in names if "*" in name]
    return lambda name: name in names or any(fnmatchcase(name, pattern) for pattern in patterns)


def anonymous_sources(stack: str, spec: ServiceSpec) -> Iterator[str]:
    """Yield the names that the service's anonymous volumes of the compose file have in the cluster."""
    short = name_in_file(stack, spec.annotations.name)
    for mount in spec.task.container.mounts:
        # One that `volumes_from` lends has no slot, so only its digest tells it from a folder's.
        digest = path_digest(f"{short}:{mount.target}")
        is_per_slot = "{{" in mount.source and _ANONYMOUS.fullmatch(mount.source)
        if is_per_slot or mount.source.endswith(f"-{digest}"):
            yield mount.source


def _with_dependents(names: set[str], specs: Mapping[str, ServiceSpec]) -> set[str]:
    dependents: dict[str, list[str]] = {}
    for name, spec in specs.items():
        for dependency in spec.depends_on:
            dependents.setdefault(dependency.service, []).append(name)
    found, left = set(), list(names)
    while left:
        found.add(name := left.pop())
        left += dependents.pop(name, ())
    return found
