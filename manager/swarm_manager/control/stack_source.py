"""What a stack keeps and hands out so that its compose file can be edited (`swarm_api.compose.edits`)."""

import re
from typing import Any

from swarm_api.compose import DEPLOYED_ENV
from swarm_api.control_pb2 import DeployStackRequest, GetRequest, GetStackSourceResponse
from swarm_api.kinds import CONFIG, SECRET, SERVICE, STACK, name_of
from swarm_api.objects_pb2 import Stack, StackVariables
from swarm_api.spec.archives import is_part, part_names
from swarm_api.specs_pb2 import SecretSpec

from swarm_manager.control.permitted import find, require, sees
from swarm_manager.control.references import visible_members
from swarm_manager.control.stack_history import deployed_version
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import DeniedError, VersionConflictError
from swarm_manager.rpc.servicers import ServicerBase

_PLAIN = re.compile(r"[\w.,:/@+=-]*")
_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "$": "\\$", "\n": "\\n", "\r": "\\r"})


class StackSourceRpcs(ServicerBase):
    """GetStackSource."""

    async def GetStackSource(self, request: GetRequest) -> GetStackSourceResponse:
        """Return the compose file of a stack, and its variables as an env file."""
        view = await self._view(stale=request.stale)
        stack = find(view, STACK, request.id)
        require(view, ["update"], STACK.noun, name_of(stack))
        _require_sight(view, stack)
        response = GetStackSourceResponse(source=stack.source, folder=stack.folder, version=deployed_version(stack))
        lines = (_env_line(name, value) for name, value in sorted(stack.variables.values.items()))
        response.files.add(path=DEPLOYED_ENV, text="".join(lines))
        return response


def deployed_stack(view: View, name: str) -> DeployStackRequest:
    """Return the present specs of a stack, without the data of its secrets.  Without a stack, they are empty."""
    stack = view.named(STACK, name)
    if stack is None:
        return DeployStackRequest()
    _require_sight(view, stack)
    services = [service.spec for service in visible_members(view, SERVICE, name)]
    configs = [config.spec for config in visible_members(view, CONFIG, name) if not config.replaced_by]
    mounted_parts = part_names(services)
    return DeployStackRequest(
        name=name,
        source=stack.source,
        used_variables=stack.variables,
        services=services,
        configs=(spec for spec in configs if not is_part(spec) or spec.annotations.name in mounted_parts),
        secrets=(SecretSpec(annotations=secret.spec.annotations) for secret in visible_members(view, SECRET, name)),
    )


def record_variables(view: View, stack: Stack, request: DeployStackRequest) -> None:
    """Store the request's variables in the stack.  The services that a deploy leaves alone keep theirs."""
    values, unset = dict(request.used_variables.values), set(request.used_variables.unset)
    left_alone = set(request.keep_services).intersection(map(name_of, members_of(view, SERVICE, request.name)))
    if left_alone and request.HasField("used_variables"):
        values = {**stack.variables.values, **values}
        unset = set(stack.variables.unset) - values.keys()  # what is unset only now may have a value in the others
    stack.ClearField("variables")
    if values or unset:
        stack.variables.CopyFrom(StackVariables(values=values, unset=sorted(unset)))


def refuse_outdated_plan(view: View, request: DeployStackRequest) -> None:
    """Raise VersionConflictError if the request was planned on another version of its stack."""
    if not request.HasField("stack_version"):
        return
    require(view, ["update", "create"], STACK.noun, request.name)
    stack = view.named(STACK, request.name) or Stack()
    if not deployed_version(stack) <= request.stack_version <= stack.meta.version.index:
        raise VersionConflictError(f"The stack {request.name} has changed since this deploy was planned; plan again.")


def _require_sight(view: View, stack: Stack) -> None:
    """Refuse a caller to whom an edit would show the contents of hidden objects."""
    members: list[Any] = [*members_of(view, SERVICE, name_of(stack)), *members_of(view, CONFIG, name_of(stack))]
    members.sort(key=name_of)
    if not all(map(sees(view), (stack, *members))):
        raise DeniedError(
            f"To edit the stack {name_of(stack)}, you must be allowed to see it with all its services and configs; "
            "ask an admin."
        )


def _env_line(name: str, value: str) -> str:
    return f"{name}={value}\n" if _PLAIN.fullmatch(value) else f'{name}="{value.translate(_ESCAPES)}"\n'
