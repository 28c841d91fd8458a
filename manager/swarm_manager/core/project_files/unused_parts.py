"""Finds the parts of a stack's archives that nothing needs any more."""

from collections.abc import Collection, Iterator

from swarm_api.kinds import CONFIG, name_of
from swarm_api.objects_pb2 import Config
from swarm_api.spec.archives import is_part
from swarm_api.specs_pb2 import ContainerSpec

from swarm_manager.core.orchestrate.specs.spec_changes import spec_before_update
from swarm_manager.core.releases import held_revisions
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import data_references, is_live
from swarm_manager.core.state.snapshot import View


def unused_parts(before: View, after: View, stack: str, in_history: Collection[str]) -> list[Config]:
    """Return the parts of a stack's archives that no task, service or rollback needs after a deploy."""
    own = (config for config in members_of(after, CONFIG, stack) if is_part(config.spec))
    old = [part for part in own if name_of(part) not in in_history and before.configs.get(part.id) == part]
    if not old:
        return []
    needed = {found for container in _containers(before, after) for found in data_references(container)}
    return [part for part in old if part.id not in needed]


def _containers(before: View, after: View) -> Iterator[ContainerSpec]:
    yield from (service.spec.task.container for service in before.services.values())
    for service in after.services.values():
        specs = (service.spec, service.previous_spec, service.canary.stable, spec_before_update(service))
        yield from (spec.task.container for spec in specs if spec is not None)
        yield from (revision.spec.task.container for revision in held_revisions(service).values())
    yield from (task.spec.container for task in before.tasks.values() if is_live(task))
