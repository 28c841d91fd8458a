"""What is refused because of previews: settings, deploys, and what a branch asks for beyond its reach."""

import re

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.defaults import BRANCH_VARIABLE
from swarm_api.follow_state_pb2 import FollowSpec, StackFollow
from swarm_api.kinds import KIND_OF_NOUN, STACK, STACK_FOLLOW, name_of
from swarm_api.naming import name_in_file
from swarm_api.spec.host_paths import folder_of
from swarm_api.spec.port_reach import ports_to_publish
from swarm_api.types_pb2 import PortConfig, Remedy

from swarm_manager.control.permitted import require
from swarm_manager.core.follows.rights import needs_of_previews
from swarm_manager.core.follows.settings import FOLDER, given_by
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.previews import live_previews_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import NotFoundError, RefusedError
from swarm_manager.store.lookup import first_few


def refuse_own_settings(known: StackFollow | None) -> None:
    """Refuse to change the follow of one preview, which could approve its commit."""
    if known is not None and known.HasField("preview"):
        name, settings = name_of(known), known.preview.of
        raise RefusedError(
            f"The stack {name} is a preview, and has the settings of {settings}",
            Remedy(
                action="Change those, or end following for this stack first.",
                cli=f"change those, or keep it as a plain stack with 'swarm-cli stack unfollow {name}'",
            ),
        )


def admit_settings(view: View, known: StackFollow | None, spec: FollowSpec) -> None:
    """Refuse settings that would take over a stack, orphan previews, or give them what the caller may not use."""
    name = spec.annotations.name
    if known is not None:
        _refuse_other_branches(view, known, spec)
    if not spec.HasField("previews"):
        return
    if view.named(STACK, name) is not None or (known is not None and not known.spec.HasField("previews")):
        raise RefusedError(f"There is a stack {name}, and previews need a name of their own, such as {name}-pre.")
    for need in needs_of_previews(name):
        require(view, [need.verb], need.kind, need.name)
    for gift in given_by(spec):
        if gift.kind != FOLDER:
            require(view, ["use"], gift.kind, gift.name)
            if view.named(KIND_OF_NOUN[gift.kind], gift.name) is None:
                raise NotFoundError(f"There is no {gift.kind} {gift.name} to allow; create it first.")


def _refuse_other_branches(view: View, known: StackFollow, spec: FollowSpec) -> None:
    existing = [name_of(preview) for preview in live_previews_of(view, known)]
    if existing and (spec.url, spec.previews.branches) != (known.spec.url, known.spec.previews.branches):
        raise RefusedError(
            f"With another repository or pattern, {first_few(existing)} would be removed with all volumes",
            Remedy(
                action="Delete their branches first, or end following, which keeps them as plain stacks.",
                cli=f"delete their branches first, or keep them with 'swarm-cli stack unfollow {name_of(known)}'",
            ),
        )


def refuse_reserved_name(view: View, stack: str) -> None:
    """Refuse a person a new stack under a name of previews, whose removal would take it along."""
    follow = view.named(STACK_FOLLOW, stack)
    if follow is None or view.named(STACK, stack) is not None:
        return
    if follow.HasField("preview") or follow.spec.HasField("previews"):
        raise RefusedError(f"The name {stack} belongs to the previews of a repository; give the stack another one.")


def admit_branch(preview: StackFollow, request: DeployStackRequest) -> None:
    """Drop the backups from a preview's deploy, and refuse what it would share with other stacks of the same file."""
    for spec in request.services:
        del spec.backups[:]
        service = name_in_file(request.name, spec.annotations.name)
        for port in ports_to_publish(spec.endpoint):
            if port.published_port:
                protocol = PortConfig.Protocol.Name(port.protocol).removeprefix("PROTOCOL_").lower()
                line = f"{port.target_port}/{protocol}".removesuffix("/tcp")
                raise RefusedError(
                    f"A preview cannot take the fixed port {port.published_port}; give {service} a route, or write "
                    f'ports: ["{line}"] to get a free one.'
                )
        for mount in spec.task.container.mounts:
            options = mount.volume_driver_opts
            if options and options.get("type") != "tmpfs" and not folder_of(mount):  # the reach judges folders
                raise RefusedError(
                    f"The driver_opts of {mount.source} may lead to the data of another stack; leave them out, or "
                    f"write 'external: true' and give the volume with 'swarm-cli stack follow {preview.preview.of} "
                    "--allow volume:NAME'."
                )


def refuse_other_hosts(after: View, preview: StackFollow) -> None:
    """Refuse a host name without the preview's label. It may be that of a stack which is not deployed at present."""
    stack, label = name_of(preview), preview.preview.label
    routes = (route for route in route_table(after).routes.values() if route.stack == stack)
    for route in routes:
        for host in route.route.hosts or ["*"]:
            if not re.search(rf"(^|[.-]){label}[.-]", host):
                raise RefusedError(
                    f"The host name {host} of {route.service} lacks the preview's label, {label}; write one such as "
                    f"${{{BRANCH_VARIABLE}}}.preview.example.com."
                )
