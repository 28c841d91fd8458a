"""The notice that a registry has a newer image for a service. It is no problem: nothing is wrong."""

from swarm_api.images.checks import present_check
from swarm_api.kinds import STACK, STACK_FOLLOW, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.cluster.image_checks import runs_pinned_tag
from swarm_manager.core.overview.problems import found
from swarm_manager.core.state.snapshot import View


def newer_image_notice(view: View, service: Service) -> Problem | None:
    """Return the notice, if the service has one."""
    if not (present_check(service).is_newer and runs_pinned_tag(service)):
        return None
    name, image = name_of(service), service.spec.task.container.image
    stack = service.spec.annotations.labels.get(STACK_LABEL, "")
    if _has_project(view, stack):
        command = f"run 'swarm-cli up --pull always' in the project of {stack}"
    else:
        command = f"run 'swarm-cli service update --image {image} {name}'"
    notice = Problem(
        kind="newer_image",
        severity=SEVERITY_WARNING,
        title=f"The registry has a newer {image}",
        reason=f"{name} keeps its image until you deploy the new one.",
        remedy=Remedy(cli=command),
        service_id=service.id,
    )
    return found(notice).problem


def _has_project(view: View, name: str) -> bool:
    """Say whether a person deploys this stack from a folder, rather than from the web page or by commits."""
    stack = view.named(STACK, name)
    return stack is not None and bool(stack.folder) and view.named(STACK_FOLLOW, name) is None
