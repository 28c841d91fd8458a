"""The changes that have not reached a written folder. A deploy, its wait and `status` name them in the same words."""

from collections.abc import Collection, Iterable

from swarm_api.objects_pb2 import Service
from swarm_api.spec._sent_files import is_within
from swarm_api.states import is_wanted
from swarm_api.text._file_names import listed

from swarm_manager.core.state.snapshot import View

HOW_TO_APPLY = "deploy a checkout with --overwrite-files=PATH for each file; that sets the cluster's version aside"
HOW_TO_UPLOAD = "deploy with --overwrite-files=PATH; that sets aside all that the cluster has there"
#: For the uploads of `x-files: checkout`, where the flag takes no single file.
HOW_TO_MAKE_WAY = "move away what containers have put in their way, if anything, and deploy again"
HOW_TO_SETTLE = (
    "To settle it for every deploy, give the mount one of two lines. With 'x-files: checkout', your changes arrive, "
    "and the cluster's versions of these files are set aside. With 'x-files: cluster', they stay as the cluster has "
    "them, and no other change of yours reaches that folder either."
)


def files_not_applied(view: View, service: Service) -> list[str]:
    """Return the containers' paths at which the service's tasks lack a change of the project."""
    wanted = filter(is_wanted, view.tasks_of_service(service.id).values())
    return sorted({path for task in wanted for path in task.status.container.unsent_files})


def why_not_applied(paths: Iterable[str]) -> str:
    """Return the reason for these paths of a container."""
    return f"Your changes to {listed(paths)} were not applied, because the cluster has its own data there."


def are_all_uploaded(paths: Iterable[str], uploads: Collection[str]) -> bool:
    """Say whether all these paths lie in those that every deploy uploads."""
    return all(is_within(path.rstrip("/"), uploads) for path in paths)


def not_applied(paths: Iterable[str], uploads: Collection[str] = ()) -> str:
    """Return the reason with its remedy. `uploads` are the paths of large data with `x-files: checkout`."""
    paths = list(paths)
    if are_all_uploaded(paths, uploads):
        return f"{why_not_applied(paths)} If you want yours, {HOW_TO_MAKE_WAY}."
    return f"{why_not_applied(paths)} If you want yours, {HOW_TO_APPLY}. {HOW_TO_SETTLE}"
