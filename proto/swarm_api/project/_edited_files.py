"""Finds the services whose mounted files differ from what is deployed."""

from swarm_api.client.client import Client
from swarm_api.compose.convert import convert
from swarm_api.compose.load import Project
from swarm_api.control_pb2 import StackChange
from swarm_api.kinds import CONFIG


def services_with_edited_files(client: Client, project: Project, stack: str) -> list[str]:
    """Return the full names of those to which a deploy would give other files.

    Raises ComposeError and the client's errors.
    """
    request = convert(project, stack, dry_run=True, can_upload=True).request
    if not request.configs:
        return []
    request.allow_mount_changes = False
    changes = client.stacks.deploy(request).changes
    edited = {one.name for one in changes if one.kind == CONFIG.number and one.action != StackChange.ACTION_UNCHANGED}
    return [change.name for change in changes if change.HasField("before") and _gets_other_files(change, edited)]


def _gets_other_files(service: StackChange, edited: set[str]) -> bool:
    """A small file keeps the name of its config, and the parts of a folder are named by their content."""
    before, after = service.before.task.container.configs, service.after.task.container.configs
    return before != after or any(file.config_name in edited for file in after)
