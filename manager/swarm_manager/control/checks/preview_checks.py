"""What is refused because of previews: settings, deploys, and what a branch asks for beyond its reach."""

from swarm_api.addresses import LOOPBACK
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.defaults import BRANCH_VARIABLE
from swarm_api.follow_state_pb2 import FollowSpec, StackFollow
from swarm_api.kinds import KIND_OF_NOUN, STACK, STACK_FOLLOW, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.spec.host_paths import folder_of
from swarm_api.spec.port_reach import is_database_port
from swarm_api.states import has_engine
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.permitted import require
from swarm_manager.core.follows.preview_hosts import host_word, is_host_of, is_like_host_of_previews
from swarm_manager.core.follows.previews import volume_labels, volumes_to_begin
from swarm_manager.core.follows.rights import needs_of_previews
from swarm_manager.core.follows.settings import FOLDER, given_by
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.previews import live_previews_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import NotFoundError, RefusedError, UnavailableError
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
    if known is None:
        _refuse_name_of_site(view, name)
    for gift in given_by(spec):
        if gift.kind != FOLDER:
            require(view, ["use"], gift.kind, gift.name)
            if view.named(KIND_OF_NOUN[gift.kind], gift.name) is None:
                raise NotFoundError(f"There is no {gift.kind} {gift.name} to allow; create it first.")


def _refuse_name_of_site(view: View, name: str) -> None:
    """Refuse a name with which a branch could get another stack's host name while that stack is down."""
    for route in route_table(view).routes.values():
        for host in route.route.hosts:
            is_of_former_preview = is_host_of(name, route.stack.removeprefix(f"{name}-"), host)
            if is_like_host_of_previews(name, host) and not is_of_former_preview:
                raise RefusedError(
                    f"A host name of another stack contains {host_word(name)}, so a branch could take it; choose "
                    "another name for the previews, which is in no host name."
                )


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


def admit_branch(view: View, preview: StackFollow, request: DeployStackRequest) -> None:
    """Drop a preview's backups and fixed port numbers, label its volumes, and refuse those that it would share."""
    for spec in request.services:
        del spec.backups[:]
        for port in spec.endpoint.ports:
            if is_database_port(port):  # the default closes only fixed ports, and a preview's password is no secret
                port.host_ip = port.host_ip or LOOPBACK
            port.published_port = 0
        for mount in spec.task.container.mounts:
            if mount.source and not mount.project_folder and mount.volume_labels.get(STACK_LABEL) == request.name:
                mount.volume_labels.update(volume_labels(view))
            options = mount.volume_driver_opts
            if options and options.get("type") != "tmpfs" and not folder_of(mount):  # the reach judges folders
                raise RefusedError(
                    f"The driver_opts of {mount.source} may lead to the data of another stack",
                    Remedy(
                        action="Leave them out, or write 'external: true' and allow the previews that volume.",
                        cli="leave them out, or write 'external: true' and give the volume with 'swarm-cli stack "
                        f"follow {preview.preview.of} --allow volume:NAME', and repeat each earlier --allow",
                    ),
                )


def refuse_found_volumes(view: View, request: DeployStackRequest, survey: Survey | None) -> None:
    """Refuse a preview a volume that an engine has and the cluster does not know. A branch could read and change it."""
    begun = volumes_to_begin(view, request.name, request.services)
    if not begun or survey is None:
        return
    for node in filter(has_engine, view.nodes.values()):
        place = view.name_of_node(node.id)
        if node.id not in survey:
            raise UnavailableError(f"Node {place} does not say whether it has a volume {min(begun)} already.")
        if found := begun.intersection(survey[node.id].volumes):
            raise RefusedError(
                f"Node {place} has a volume {min(found)} that the preview did not make, and would write to; "
                f"rename the branch, or, if no one needs those files, run 'docker volume rm {min(found)}' there."
            )


def refuse_other_hosts(after: View, preview: StackFollow) -> None:
    """Refuse a host name that is not the preview's. It may be that of a stack which is not deployed at present."""
    stack, name, label = name_of(preview), preview.preview.of, preview.preview.label
    table, word = route_table(after), host_word(name)
    served = ((route, host) for route in table.routes.values() for host in route.route.hosts or ["*"])
    lost = ((conflict.loser, conflict.host) for conflict in table.conflicts)
    for route, host in (*served, *lost):
        if route.stack == stack and not is_host_of(name, label, host):
            raise RefusedError(
                f"The host name {host} of {route.service} contains neither {label}.{word} nor {word}-{label}, so it "
                f"may be another stack's; give previews one such as ${{{BRANCH_VARIABLE}}}.{word}.example.com."
            )
