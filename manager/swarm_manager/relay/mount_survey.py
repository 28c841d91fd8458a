"""Before a spec or a move is decided, asks the nodes what they have of the folders and volumes that it names."""

import asyncio
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from typing import Any

from google.protobuf.message import DecodeError
from swarm_api.control_pb2 import DeployStackRequest, MoveVolumesRequest, UpdateServiceRequest
from swarm_api.ids import new_id
from swarm_api.kinds import SERVICE, VOLUME
from swarm_api.node_volumes_pb2 import (
    IdentifyDataRequest,
    IdentifyDataResponse,
    InspectMountSourcesRequest,
    MountSources,
)
from swarm_api.spec._mount_kinds import MountKind, kind_of
from swarm_api.spec.privileges import privileges
from swarm_api.spec.validation_container import VOLUME_NAME
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec, TaskSpec
from swarm_api.types_pb2 import FoundData, Mount

from swarm_manager.control.checks.service_checks import refuse_privileges
from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.checks.volume_checks import target_node
from swarm_manager.control.permitted import require
from swarm_manager.control.preparation import Prepared
from swarm_manager.control.volumes import lost_volumes
from swarm_manager.core.access.teams import policy_for
from swarm_manager.core.data.mounts import bound_paths
from swarm_manager.core.data.volumes import nodes_of_volume
from swarm_manager.core.follows.previews import volumes_to_begin
from swarm_manager.core.mounts.container_folders import near_parents
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.mounts.folder_places import folders_to_place
from swarm_manager.core.mounts.shared_copies import must_survey
from swarm_manager.core.mounts.volume_settings import with_new_settings
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node, why_lost
from swarm_manager.errors import ManagerError, RefusedError, UnavailableError
from swarm_manager.rpc.authorization import grants

ANSWER_TIMEOUT_S = 5.0
MAX_FOLDERS = 1000  # of one deploy: every node looks for each


class MountSurveyor:
    """A step of `control/preparation.py`, which sets `mount_survey` for specs and `found_data` for a move.

    A client may give up an attempt before a slow node's time is over.  Its next attempt joins the same survey.
    """

    def __init__(self, nodes: NodeCalls) -> None:
        self._nodes = nodes
        self._surveys: dict[tuple[str, bytes], asyncio.Task[Survey]] = {}

    async def __call__(self, view: View, prepared: Prepared[Any]) -> None:
        """Ask the nodes."""
        request = prepared.request
        if isinstance(request, MoveVolumesRequest):
            with suppress(ManagerError):  # the decision refuses, on a state that is surely current
                prepared.found_data = await self._ask_target(view, request)
            return
        if isinstance(request, DeployStackRequest):
            offered = {folder.node_path for folder in request.sent_folders if folder.node_path}
            specs = [_without_forbidden_offers(view, spec, offered) for spec in request.services]
            question, node_ids = _question(view, specs, offered)
            if begun := volumes_to_begin(view, request.name, specs):
                question.volumes[:] = sorted(begun.union(question.volumes))
                node_ids = set(view.nodes)
        elif _has_new_mounts(view, request.spec):
            check_spec(request.spec)
            verb = "update" if isinstance(request, UpdateServiceRequest) else "create"
            require(view, [verb], SERVICE.noun, request.spec.annotations.name)
            question, node_ids = _question(view, [request.spec])
        else:
            return
        prepared.surveyed = view
        key = (request.request_id or new_id(), question.SerializeToString())
        if key not in self._surveys:
            reachable = [node_id for node_id in node_ids if why_lost(view, node_id) is None]
            self._surveys[key] = asyncio.create_task(self._survey(question, reachable))
            asyncio.get_running_loop().call_later(2 * ANSWER_TIMEOUT_S, self._surveys.pop, key)
        prepared.mount_survey = await asyncio.shield(self._surveys[key])

    async def survey_folders(self, view: View, paths: Collection[str]) -> Survey:
        """Ask all nodes for paths that services bind already."""
        reachable = [node_id for node_id in view.nodes if why_lost(view, node_id) is None]
        return await self._survey(InspectMountSourcesRequest(paths=sorted(paths)), reachable)

    async def _ask_target(self, view: View, request: MoveVolumesRequest) -> dict[tuple[str, str], FoundData]:
        target = target_node(view, request.target)
        names = lost_volumes(view, request, target)
        answers = await data_on_node(view, self._nodes, target, names, ANSWER_TIMEOUT_S) if names else []
        return {(target, found.name): found for found in answers}

    async def _survey(self, question: InspectMountSourcesRequest, node_ids: list[str]) -> Survey:
        answers: dict[str, MountSources] = {}

        async def ask(node_id: str) -> None:
            with suppress(ManagerError, DecodeError, TimeoutError):  # the decision allows for nodes that are silent
                answers[node_id] = await ask_node(
                    self._nodes, node_id, "InspectMountSources", question, MountSources, ANSWER_TIMEOUT_S
                )

        await asyncio.gather(*map(ask, node_ids))
        return answers


async def data_on_node(
    view: View, nodes: NodeCalls, node_id: str, names: Collection[str], timeout_s: float
) -> list[FoundData]:
    """Ask a node what it has under these names; raise UnavailableError if it does not say."""
    request = IdentifyDataRequest(names=sorted(names), cluster_id=view.cluster.id if view.cluster else "")
    try:
        answer = await ask_node(nodes, node_id, "IdentifyData", request, IdentifyDataResponse, timeout_s)
    except (ManagerError, TimeoutError, DecodeError) as error:
        raise UnavailableError(
            f"Node {view.name_of_node(node_id)} does not say which data it has. {error}".strip()
        ) from error
    return [found for found in answer.found if found.name in names]


def _has_new_mounts(view: View, spec: ServiceSpec) -> bool:
    """Say whether a single service or container needs a survey."""
    if not spec.task.container.mounts or spec.task.one_off:
        return False
    return must_survey(view, spec) or any(with_new_settings(view, spec))


def _question(
    view: View, specs: Sequence[ServiceSpec], offered: Collection[str] = ()
) -> tuple[InspectMountSourcesRequest, set[str]]:
    """Return what to ask, and which nodes.  A deploy without folders and without new settings asks none."""
    paths: set[str] = set()
    volumes: set[str] = set()
    node_ids: set[str] = set()
    for spec in specs:
        require(view, ["create", "update"], SERVICE.noun, spec.annotations.name)
        _refuse_forbidden_binds(view, spec)
        paths.update(folders_to_place(spec))
        paths.update(mount.source for mount in _binds_of(spec, offered))
        for mount, _ in with_new_settings(view, spec):
            if VOLUME_NAME.fullmatch(mount.source) and grants(view).may("use", VOLUME.noun, mount.source):
                volumes.add(mount.source)
                is_on_one_node = kind_of(mount) is MountKind.VOLUME
                node_ids.update(nodes_of_volume(view, mount.source) if is_on_one_node else view.nodes)
    if len(paths) > MAX_FOLDERS:
        raise RefusedError(f"A deploy can bind at most {MAX_FOLDERS} folders of nodes; split the stack.")
    if any(spec.task.HasField("standalone") for spec in specs):
        paths |= {parent for path in paths for parent in near_parents(path)}
    question = InspectMountSourcesRequest(paths=sorted(paths), volumes=sorted(volumes))
    return question, set(view.nodes) if paths else node_ids


def _binds_of(spec: ServiceSpec, paths: Collection[str]) -> list[Mount]:
    return [mount for mount in spec.task.container.mounts if mount.type == Mount.TYPE_BIND and mount.source in paths]


def _without_forbidden_offers(view: View, spec: ServiceSpec, offered: Collection[str]) -> ServiceSpec:
    """A folder that the client can upload needs no permission for its path, as long as no node looks there."""
    forbidden = [mount for mount in _binds_of(spec, offered) if _is_forbidden(view, spec.annotations.name, [mount])]
    allowed = copy_of(spec) if forbidden else spec
    for mount in forbidden:
        allowed.task.container.mounts.remove(mount)
    return allowed


def _refuse_forbidden_binds(view: View, spec: ServiceSpec) -> None:
    """Refuse as the decision would, but before a node looks at a path that the service neither has nor may get."""
    name = spec.annotations.name
    if bound_paths(spec.task) and _is_forbidden(view, name, spec.task.container.mounts):
        refuse_privileges(view, spec, view.named(SERVICE, name))


def _is_forbidden(view: View, service: str, mounts: Iterable[Mount]) -> bool:
    policy, bind_roots = policy_for(view, grants(view).for_privileges, service)

    def needs(these: Iterable[Mount]) -> set[str]:
        return set(privileges(TaskSpec(container=ContainerSpec(mounts=these)), policy, bind_roots))

    existing = view.named(SERVICE, service)
    had = set() if existing is None else needs(existing.spec.task.container.mounts)
    return bool(needs(mounts) - had)
