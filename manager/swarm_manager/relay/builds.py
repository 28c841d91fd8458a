"""The Builds service: decides who may build what and where, and relays the build to that node.

A build runs the caller's code on a node as a task does, so it takes the permission for its service and follows that
service's policy.  Its result is named by its digest.  Other names decide what other people's services run, so they are
given only for callers who may put images on the node, and never those that stand for a digest.

The caller names the registries and may choose the node, which then sees their logins.  So a login goes only to a node
that is trusted with it: by the caller, if that may use the secret; else by the cluster, as a manager or by its label.

A client that calls BuildKit itself can read other builds' records and caches, and describe steps that no Dockerfile
has.  So that is only for callers whom the policy would let run anything on the node.
"""

import hashlib
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Iterator
from contextlib import AsyncExitStack, aclosing, contextmanager, suppress

from swarm_api.buildkit_pb2 import GatewaySolve, Prune, Solve
from swarm_api.builds_pb2 import (
    BuildImageRequest,
    BuildImageResponse,
    BuildKitCall,
    BuildStart,
    CallBuildKitRequest,
    CallBuildKitResponse,
    LocateBuildRequest,
    LocateBuildResponse,
    NoteImageRequest,
    NoteImageResponse,
)
from swarm_api.client.error_detail import ERROR_DETAIL
from swarm_api.defaults import BUILD_TIMEOUT_S
from swarm_api.images.choice import Resolved
from swarm_api.images.image_names import digest_in, is_digest, listed_name, pinned_name
from swarm_api.images.notes import note_spec, noted_digest
from swarm_api.kinds import NODE
from swarm_api.namespaces import namespace_of
from swarm_api.naming import BUILDER_LABEL, BUILT_FOR_LABEL, node_name
from swarm_api.objects_pb2 import Node
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_RESTRICTED
from swarm_api.states import has_engine
from swarm_api.types_pb2 import (
    ERROR_REASON_NO_ROOM_TO_BUILD,
    NODE_AVAILABILITY_ACTIVE,
    NODE_ROLE_MANAGER,
    ErrorDetail,
    Platform,
    Remedy,
)

from swarm_manager.control.checks.follow_checks import calling_follow
from swarm_manager.control.image_notes import leave_note, note_of
from swarm_manager.control.permitted import find, may_be_privileged, may_change, namespace_to_allow, require
from swarm_manager.control.writes import write
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.registries import is_labelled_builder, login_of, source_of
from swarm_manager.core.access.team_images import guards_images
from swarm_manager.core.access.teams import has_teams
from swarm_manager.core.follows.rights import rights_of_user
from swarm_manager.core.schedule.filters import platform_fits
from swarm_manager.core.state.policies import policy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.dispatcher.tunnels import NodeCalls, parsed, serialized
from swarm_manager.errors import BadRequestError, DeniedError, RefusedError, UnavailableError
from swarm_manager.relay import buildkit_calls as buildkit
from swarm_manager.relay.build_inputs import (
    MAX_BASE_IMAGES,
    bring_bases,
    drop_closed_caches,
    earlier_result,
    inputs_of,
    record_approved_build,
    require_bases,
)
from swarm_manager.relay.buildkit_bases import supply_bases
from swarm_manager.relay.image_access import Access, callers_access, refusal
from swarm_manager.relay.image_sources import is_manager, search
from swarm_manager.relay.registries import require_image_for, working_nodes
from swarm_manager.relay.use_audit import Record, UseAudit
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.open_streams import open_stream
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_UNTAGGED = "untagged"  # a build needs a name
_CLASSIC = "set DOCKER_BUILDKIT=0, or use 'swarm-cli build'"


class _BuildFailedError(Exception):
    """Tells the audit log of a failure that the client gets in BuildKit's own form."""


class BuildRpcs:
    """Every RPC of builds.proto."""

    def __init__(self, store: Store, nodes: NodeCalls, record: Record) -> None:
        self._store = store
        self._nodes = nodes
        self._audit = UseAudit(store, record)
        self._builders: dict[str, str] = {}  # by the id of a caller with open calls to BuildKit
        self._open_calls: Counter[str] = Counter()

    async def BuildImage(self, requests: AsyncIterator[BuildImageRequest]) -> AsyncIterator[bytes]:
        """Build an image on a node, for as long as the caller may."""
        first = await anext(requests, BuildImageRequest())
        view = await self._store.catch_up()
        node = admit(view, first.start)
        stream = open_stream()
        stream.checks.append(lambda: _require_build(self._store.snapshot, first.start))
        access = callers_access(view, self._nodes, self._store.raft.node_id, first.start.service)
        if access is not None:
            await require_bases(view, access, first.start)
            await drop_closed_caches(access, first.start)
        await record_approved_build(self._store, view, first.start)
        inputs = await inputs_of(self._nodes, first.start, node)
        if digest := await earlier_result(view, self._nodes, first.start, inputs) or first.start.known_result:
            yield BuildImageResponse(digest=digest, inputs=inputs).SerializeToString()
            return
        _mark_for_teams(view, first.start)  # after the inputs, so that a first team makes no one build again
        await bring_bases(view, self._nodes, first.start, node)
        async with (
            self._audit.recorded(node, verb="build image on", program=first.start.image, hides_error=True),
            aclosing(self._nodes.call(node.id, "BuildImage", serialized(first, requests), stream.over)) as answers,
        ):
            yield BuildImageResponse(node=node_name(node), inputs=inputs).SerializeToString()
            for note in _withheld_logins(view, first.start):
                yield BuildImageResponse(output=note).SerializeToString()
            try:
                async for answer in answers:
                    yield answer
            except StatusError as error:
                if error.reason != ERROR_REASON_NO_ROOM_TO_BUILD:
                    raise
                detail = ErrorDetail(cause=str(error), remedy=Remedy(action="Build again later.", rpc="BuildImage"))
                raise StatusError(error.code, str(error), [(ERROR_DETAIL, detail.SerializeToString())]) from error

    async def CallBuildKit(self, requests: AsyncIterator[CallBuildKitRequest]) -> AsyncIterator[CallBuildKitResponse]:
        """Pass a call to a node's BuildKit, for as long as the caller may."""
        start = buildkit.checked_start((await anext(requests, CallBuildKitRequest())).start)
        view = await self._store.catch_up()
        require_buildkit(view, start.service)
        open_stream().checks.append(lambda: require_buildkit(self._store.snapshot, start.service))
        async with AsyncExitStack() as stack:
            node = stack.enter_context(self._callers_builder(view, start.service))
            if start.method == buildkit.SOLVE:
                yield await self._solve(view, node, start, await buildkit.read_request(requests, Solve))
                return
            if start.method == buildkit.GATEWAY_SOLVE:
                solve = await buildkit.read_request(requests, GatewaySolve)
                start.needs_slot = True  # the work begins here, and clients give earlier calls only seconds
                await supply_bases(view, self._nodes, node, start, solve)
                requests = buildkit.only_request(solve)
            elif start.method == buildkit.PRUNE:
                for answer in await self._prune(view, start, await buildkit.read_request(requests, Prune)):
                    yield answer
                return
            async for answer in await stack.enter_async_context(aclosing(self._relay(node, start, requests))):
                yield answer

    async def _prune(self, view: View, start: BuildKitCall, prune: Prune) -> list[CallBuildKitResponse]:
        """Pass a prune to all nodes that work: any of them may have been the builder."""
        nodes = list(filter(may_change(view), working_nodes(view)))
        answers = []
        failures = []
        async with self._audit.recorded(*nodes, verb="prune build cache of"):
            for node in nodes:
                sent = serialized(CallBuildKitRequest(start=start), buildkit.only_request(prune))
                try:
                    # Not by `_relay`: the end of its first call would end those to the other nodes.
                    async for answer in parsed(self._nodes.call(node.id, "CallBuildKit", sent), CallBuildKitResponse):
                        answer.ClearField("tags")
                        answers.append(answer)
                except (UnavailableError, StatusError) as error:
                    failures.append(f"{node_name(node)} ({str(error).rstrip('.')})")
            if failures:
                raise RefusedError(f"The build cache was pruned, except on {', '.join(failures)}.")
        return answers

    @contextmanager
    def _callers_builder(self, view: View, service: str) -> Iterator[Node]:
        """Keep to one node while the caller has calls open: a better one may come up in the middle of a build."""
        who = caller().id
        node = view.nodes.get(self._builders.get(who, ""))
        if node is None or not has_engine(node):
            node = _builder(view, BuildStart(service=service))
        self._builders[who] = node.id
        self._open_calls[who] += 1
        try:
            yield node
        finally:
            self._open_calls[who] -= 1
            if not self._open_calls[who]:
                del self._open_calls[who], self._builders[who]

    async def _solve(self, view: View, node: Node, start: BuildKitCall, solve: Solve) -> CallBuildKitResponse:
        """Admit and audit a client's build, and return its one answer."""
        names = buildkit.image_names(solve)
        build = BuildStart(service=start.service, image=names[0] if names else _UNTAGGED, node=node.id)
        build.options.tags.extend(names)
        admit(view, build)
        tags = list(dict.fromkeys(map(listed_name, names)))
        start.build.options.tags[:] = tags
        start.build.image = listed_name(build.image) if buildkit.image_exporters(solve) else ""
        start.needs_slot = bool(solve.frontend or solve.definition.operations)
        solve.asks_session_for_exporters = False  # their names would not be checked
        recorded = self._audit.recorded(node, verb="build image on", program=",".join(tags), hides_error=True)
        if solve.is_internal and not start.build.image:  # before each build, clients ask what BuildKit can do
            recorded = self._audit.recorded_sparingly(node, verb="use builder on")
        answer = CallBuildKitResponse()
        with suppress(_BuildFailedError):
            async with recorded, aclosing(self._relay(node, start, buildkit.only_request(solve))) as answers:
                answer = await anext(answers, answer)
                if answer.HasField("failure"):
                    raise _BuildFailedError("failed")
        if answer.digest:
            answer.tags[:] = tags
            answer.message = buildkit.with_image_id(solve, answer.message, answer.digest)
        return answer

    async def _relay(
        self, node: Node, start: BuildKitCall, requests: AsyncIterator[CallBuildKitRequest]
    ) -> AsyncGenerator[CallBuildKitResponse, None]:
        sent = serialized(CallBuildKitRequest(start=start), requests)
        call = self._nodes.call(node.id, "CallBuildKit", sent, open_stream().over)
        async with aclosing(parsed(call, CallBuildKitResponse)) as answers:
            async for answer in answers:
                answer.ClearField("tags")  # a node must not choose what other nodes call its image
                yield answer

    async def NoteImage(self, request: NoteImageRequest) -> NoteImageResponse:
        """Leave a digest for the next deploy of a service."""
        if not is_digest(request.digest) or (request.inputs and not is_digest(request.inputs)):
            raise BadRequestError("A digest is sha256: and 64 digits; pass on what the build or the pull answered.")
        await self._require_made(request)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> NoteImageResponse:
            require_image_for(snapshot, request.service, request.image)
            leave_note(snapshot, changes, note_spec(request.service, request.image, request.digest, request.inputs))
            return NoteImageResponse()

        return await write(self._store, request, NoteImageResponse, decide)

    async def _require_made(self, request: NoteImageRequest) -> None:
        """Refuse a team the note of an image that it has neither built nor pulled, which would make it the team's."""
        view = await self._store.catch_up()
        access = callers_access(view, self._nodes, self._store.raft.node_id, request.service, request.login)
        if access is None:
            return
        require_image_for(view, request.service, request.image)
        name = pinned_name(request.image, request.digest)
        found = await access.of(name)
        if found is Access.OWN:
            return
        resolved = await access.ask_registry(name) if found is Access.NOWHERE else Resolved()
        if not resolved.digest:
            raise refusal(view, request.service, request.image, resolved.problem)

    async def LocateBuild(self, request: LocateBuildRequest) -> LocateBuildResponse:
        """The noted image of a service, and a node that has it."""
        view = await self._store.catch_up()
        require_image_for(view, request.service, request.image)
        digest = noted_digest(note_of(view, request.service), request.image)
        claims = await search(view, self._nodes, pinned_name(request.image, digest))
        holders = [view.nodes[node_id] for node_id in sorted(claims) if claims[node_id]]
        return LocateBuildResponse(digest=digest, node_id=max(holders, key=is_manager, default=Node()).id)


def admit(view: View, start: BuildStart) -> Node:
    """The node for the caller's build, which gets its tags and logins here; a ManagerError when it is refused."""
    _require_build(view, start)
    if max(len(start.base_images), len(start.options.cache_from)) > MAX_BASE_IMAGES:
        raise BadRequestError(f"A build can read at most {MAX_BASE_IMAGES} images; split the Dockerfile.")
    if start.known_result and not is_digest(start.known_result):
        raise BadRequestError("A digest is sha256: and 64 digits; pass on what the earlier build answered.")
    node = _builder(view, start)
    follow = calling_follow(view)
    user = grants(view) if follow is None else rights_of_user(view, follow)
    may_name = user.may("update", NODE.noun, permission_name(node))
    approved = set(follow.reach.image_names) if follow is not None and may_name else set()
    if not approved.issuperset(map(listed_name, start.options.tags)):
        require(view, ["update"], "node", permission_name(node))
    if may_change(view)(node) or listed_name(start.image) in approved:
        start.options.tags.append(start.image)
    if not may_change(view)(node) and start.timeout.ToNanoseconds() > BUILD_TIMEOUT_S * 10**9:
        raise DeniedError(
            f"a build may take at most {BUILD_TIMEOUT_S // 60} minutes",
            Remedy(
                action="Choose a shorter timeout, or ask for the permission 'update node'.",
                cli="a longer --timeout needs the permission 'update node'",
            ),
        )
    start.options.args["BUILDKIT_CACHE_MOUNT_NS"] = start.service  # its namespaces may have other users
    is_trusted = node.role == NODE_ROLE_MANAGER or is_labelled_builder(node)
    for registry in start.registries:
        registry.CopyFrom(source_of(view, start.service, registry.host))
        login = login_of(view, start.service, registry.host)
        if login is not None and not (is_trusted or user.may("use", "secret", permission_name(login))):
            registry.username = registry.password = ""
    return node


def _mark_for_teams(view: View, start: BuildStart) -> None:
    """Tell the builder what a team's build may read, and have a service's image say whose it is."""
    start.reads_only_bases = guards_images(view, grants(view))
    is_of_stack = namespace_of(start.service) != start.service  # `docker build` is for no service
    if start.reads_only_bases or (is_of_stack and has_teams(view)):
        start.options.labels[BUILT_FOR_LABEL] = start.service


def require_buildkit(view: View, service: str) -> None:
    """Raise a ManagerError unless the caller may call BuildKit itself."""
    if not all(map(may_change(view), view.nodes.values())):
        raise DeniedError(
            "builds by Docker's clients name an image on all nodes, which needs the permission 'update node'",
            Remedy(
                action="Build the image as that of a service, or have an admin build it.",
                cli="build and deploy with 'swarm-cli up --build', or have an admin build the image",
            ),
        )
    _require_build(view, BuildStart(service=service, image=_UNTAGGED))
    if not may_be_privileged(view, service):
        raise DeniedError(
            "the cluster's policy cannot be enforced on a client that calls BuildKit itself",
            Remedy(action="Use the classic builder's protocol, or have an admin build it.", cli=_CLASSIC),
        )


def _withheld_logins(view: View, start: BuildStart) -> Iterator[str]:
    namespace = namespace_to_allow(view, start.service)
    for registry in start.registries:
        if not registry.password and login_of(view, start.service, registry.host) is not None:
            yield (
                f"The build has no login to {registry.host}: that takes a builder with the label {BUILDER_LABEL}=true, "
                f"or 'swarm-cli registry login --namespace {namespace} {registry.host} -u USER'.\n"
            )


def _require_build(view: View, start: BuildStart) -> None:
    require_image_for(view, start.service, start.image, *start.options.tags)
    for name in (start.image, *start.options.tags):
        if "@" in name or digest_in(listed_name(name)):
            raise BadRequestError(f"The name {name} stands for a digest, so no build can get it; use a plain tag.")
    has_other_network = start.options.network not in ("", "default", "none")
    if has_other_network and (follow := calling_follow(view)) is not None and follow.HasField("preview"):
        raise DeniedError(f"a preview may not build in the network {start.options.network}; leave 'network' out.")
    if may_be_privileged(view, start.service):
        return
    policy, _ = policy_of(view.cluster, start.service)
    if has_other_network:
        what, needed = f"a build in the network {start.options.network}", "privileged"
    elif policy == PRIVILEGE_POLICY_RESTRICTED:  # the engine itself fetches what a Dockerfile names, from the node
        what, needed = "builds on nodes", "baseline"
    else:
        return
    raise DeniedError(
        f"the policy of {start.service} does not allow {what}",
        Remedy(
            action="Have an admin build it, or allow it in the namespace's policy.",
            cli=f"an admin can build it, or allow it with 'swarm-cli cluster update --policy {needed} --namespace "
            f"{namespace_to_allow(view, start.service)}'",
            rpc="UpdateCluster",
        ),
    )


def _builder(view: View, start: BuildStart) -> Node:
    """Always the same node for a namespace, because it has the cache; a manager only if there is no other."""
    marked = {node.id for node in view.nodes.values() if is_labelled_builder(node)}
    able = [
        node
        for node in working_nodes(view)
        if (node.id in marked if marked else node.spec.availability == NODE_AVAILABILITY_ACTIVE)
    ]
    if start.node:
        wanted = find(view, NODE, start.node)
        able = [node for node in able if node.id == wanted.id]
    if not able:
        who = f"Node {start.node} cannot" if start.node else "No node can"
        need = f"have the label {BUILDER_LABEL}=true" if marked else "active"
        raise RefusedError(
            f"{who} build: it must be ready and {need}",
            Remedy(action="Check the state of the nodes.", cli="see 'swarm-cli node ls'", rpc="ListNodes"),
        )
    system, architecture, *_ = f"{start.options.platform}/".split("/")
    platforms = [Platform(os=system, architecture=architecture)]

    def rank(node: Node) -> tuple[bool, bool, bool, bytes]:
        lot = hashlib.sha256(f"{namespace_of(start.service)}/{node.id}".encode()).digest()
        return not platform_fits(node, platforms), node.description.disk.is_full, node.role == NODE_ROLE_MANAGER, lot

    return min(able, key=rank)
