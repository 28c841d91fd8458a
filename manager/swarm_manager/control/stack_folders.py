"""The folders that a stack is deployed from, which tell two projects of one name apart."""

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import SERVICE, STACK
from swarm_api.objects_pb2 import Stack

from swarm_manager.control.permitted import sees
from swarm_manager.core.state.snapshot import View

_MAX_EARLIER_FOLDERS = 8


def record_folder(stack: Stack, folder: str) -> None:
    """Note that the stack is deployed from this folder, if the request names one."""
    if folder:
        others = [known for known in (stack.folder, *stack.earlier_folders) if known not in ("", folder)]
        stack.earlier_folders[:] = others[:_MAX_EARLIER_FOLDERS]
        stack.folder = folder


def previous_folder(view: View, request: DeployStackRequest) -> str:
    """Return the stack's last folder if the request may be of another project.

    A laptop and CI take turns with the same project: their folders are known, and so are some of their services.
    """
    known = view.named(STACK, request.name)
    if known is None or not sees(view)(known) or request.folder in ("", known.folder):
        return ""
    has_known_service = any(view.named(SERVICE, spec.annotations.name) for spec in request.services)
    return "" if has_known_service and request.folder in known.earlier_folders else known.folder
