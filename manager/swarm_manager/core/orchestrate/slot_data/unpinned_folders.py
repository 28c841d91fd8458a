"""Warns of written folders that hold no slot, although no user has said that any node's will do.

These are the folders of services from before 0.5, and until 0.8 is finalized, those whose backups are turned off.
"""

from collections.abc import Iterable, Iterator

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.states import is_wanted

from swarm_manager.core.data.homes import homes
from swarm_manager.core.data.keeping import pin_policies, writes_of
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.state.snapshot import View


def unpinned_folders(view: View, tasks: Iterable[Task]) -> Iterator[str]:
    """Yield a sentence for each folder that one of these tasks could leave behind."""
    writers: dict[str, list[Task]] = {}
    for task in tasks:
        if task.status.container.written_binds and task.slot and is_wanted(task):
            writers.setdefault(task.service_id, []).append(task)
    for service in sorted(filter(None, map(view.services.get, writers)), key=name_of):
        if sum(map(NodeRules(service).admit, view.nodes.values())) > 1:
            yield from _warnings(view, service, writers[service.id])


def _warnings(view: View, service: Service, writers: list[Task]) -> Iterator[str]:
    movable = (task for task in writers if all(len(nodes) > 1 for _, nodes in homes(view, task)))
    return warnings_about(view, service, {write.source for task in movable for write in writes_of(view, task)})


def warnings_about(view: View, service: Service, sources: set[str]) -> Iterator[str]:
    """Yield a sentence for each of these written folders that would never hold the service."""
    terms = pin_policies(view, service)
    unkept = {source for source, keeping in terms.items() if not any(keeping)}
    for source in sorted(unkept & sources):
        yield (
            f"Service {name_of(service)} writes {source}, and starts without those files when it moves to another "
            "node. To keep it with them, give the mount 'x-any-node: false' (in --mount, bind-any-node=false); "
            "'true' says that any node's files will do."
        )
