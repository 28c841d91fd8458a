"""The Doctor service: has nodes check themselves, and probe each other.

Probes go to the cluster's own ports at addresses in its state: a user chooses nodes, and nothing else.
"""

import asyncio
import contextlib
import secrets
import time
from collections.abc import AsyncIterator, Collection, Iterator
from ipaddress import ip_address

import structlog
from google.protobuf.message import DecodeError
from swarm_api.addresses import is_ip, join_address
from swarm_api.checks import check_list, clock_ahead_s
from swarm_api.defaults import API_PORT
from swarm_api.doctor_pb2 import (
    Check,
    CheckList,
    CheckNodesRequest,
    ClusterFacts,
    PrepareJoinRequest,
    PrepareJoinResponse,
)
from swarm_api.kinds import NODE
from swarm_api.naming import node_name
from swarm_api.node_doctor_pb2 import ExamineRequest, ExamineResponse, Prober, SendProbesRequest, SendProbesResponse
from swarm_api.objects_pb2 import Node
from swarm_api.releases import VERSION, cluster_version
from swarm_api.routes_pb2 import RouteStatus
from swarm_api.runtime.background_tasks import BackgroundTasks
from swarm_api.security.identity import JOINER_MANAGER
from swarm_api.spec.networks import is_macvlan
from swarm_api.spec.validation_network import is_encrypted
from swarm_api.spec.web import web_port
from swarm_api.types_pb2 import NodeState

from swarm_manager.acme_client.name_check import resolve_name
from swarm_manager.ca import limited_tokens
from swarm_manager.control.permitted import find, may_change, require, sees, visible
from swarm_manager.control.routes import sees_route
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.cluster.warnings import Problem, problems
from swarm_manager.core.orchestrate.slot_data.unpinned_folders import unpinned_folders
from swarm_manager.core.overview.backups import backup_check
from swarm_manager.core.overview.route_checks import (
    dns_checks,
    names_to_resolve,
    proxy_checks,
    proxy_ports,
    route_checks,
)
from swarm_manager.core.overview.route_status import route_statuses
from swarm_manager.core.port_ledger import vxlan_port
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node, next_answer, parsed, serialized
from swarm_manager.errors import BadRequestError, ManagerError, RefusedError
from swarm_manager.relay.fan_out import FanOut
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.change_sets import now_timestamp
from swarm_manager.store.interface import Store
from swarm_manager.store.managers import cluster_of
from swarm_manager.time_zones import zone_of

_NODES_AT_ONCE = 8
_NEIGHBOURS = 8  # that probe a node; in a cluster of up to nine, all others do
_PROBE_TIMEOUT_S, _NODE_TIMEOUT_S = 15.0, 120.0
_LOOKUP_TIMEOUT_S = 15.0
_JOINERS_PROBED, _JOINER_INTERVAL_S = 16, 5.0  # at most so many in this time
_NO_ANSWER = (ManagerError, StatusError, TimeoutError, DecodeError)

log = structlog.get_logger("doctor")


class DoctorRpcs:
    """Every RPC of the service."""

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        self._store = store
        self._nodes = nodes
        self._turns = asyncio.Semaphore(_NODES_AT_ONCE)
        self._background = BackgroundTasks()
        self._joiners_probed_at: list[float] = []

    async def CheckNodes(self, request: CheckNodesRequest) -> AsyncIterator[CheckList]:
        """The checks of each node, as they are finished."""
        view = await self._store.catch_up()
        everyone = sorted(visible(view, NODE), key=node_name)
        chosen = {node.id: node for node in (find(view, NODE, name) for name in request.nodes)}.values()
        for node in chosen:
            require(view, ["update"], "node", permission_name(node))
        facts, known = self._facts(view), list(problems(view, (), time.time_ns()))
        calls: FanOut[CheckList] = FanOut(self._store, self._nodes)
        is_visible = sees(view)
        copies = [covered for covered in covered_copies(view) if is_visible(covered.volume)]

        async def check(node: Node) -> None:
            expected = ClusterFacts(proxy_ports=proxy_ports(view, node.id))
            expected.MergeFrom(facts)
            try:
                async with self._turns, asyncio.timeout(_NODE_TIMEOUT_S):
                    found = await self._examine(calls, node, _probers(everyone, node), expected)
                found += proxy_checks(view, node.id)
                own_copies = (covered for covered in copies if covered.copy.node_id == node.id)
                found.append(backup_check(view, own_copies, int(time.time()), zone_of))
                unkept = unpinned_folders(view, filter(is_visible, view.tasks_on_node(node.id).values()))
                found += (Check(subject=Check.SUBJECT_DISK, result=Check.RESULT_WARNING, finding=one) for one in unkept)
            except _NO_ANSWER as error:
                finding = f"It cannot be checked from here. {str(error) or 'It does not answer in time.'}"
                found = [
                    Check(
                        subject=Check.SUBJECT_NODE,
                        result=Check.RESULT_FAILURE,
                        finding=finding,
                        remedy="swarm-cli doctor",
                    )
                ]
            await calls.send(check_list(node_name(node), [*found, *_from_state(node, known)]))

        for node in chosen or filter(may_change(view), everyone):
            calls.start(check, node)
        if not chosen and (routes := route_statuses(view, ns(self._store.clock.read().now), sees_route(view))):
            calls.start(_check_routes, calls, view, routes)
        async with contextlib.aclosing(calls.answers()) as answers:
            async for answer in answers:
                yield answer

    async def PrepareJoin(self, request: PrepareJoinRequest) -> PrepareJoinResponse:
        """What the cluster expects of a new node; its probes are sent afterwards."""
        view = await self._store.catch_up()
        limited_tokens.find(cluster_of(view).root_ca, caller().proof, now_timestamp())
        answer = PrepareJoinResponse(
            cluster=self._facts(view), now=now_timestamp(), as_manager=caller().role == JOINER_MANAGER
        )
        if request.data_path_address:
            probes = SendProbesRequest(
                data_path_address=_unicast(request.data_path_address), vxlan_port=vxlan_port(view), nonce=request.nonce
            )
            if answer.as_manager and request.advertise_address:
                probes.manager_address = join_address(_unicast(request.advertise_address), API_PORT)
            self._count_joiner()
            self._background.start(self._probe_joiner(probes))
        return answer

    async def _examine(
        self, calls: FanOut[CheckList], node: Node, others: list[Node], facts: ClusterFacts
    ) -> list[Check]:
        second: asyncio.Queue[ExamineRequest] = asyncio.Queue()

        async def later() -> AsyncIterator[ExamineRequest]:
            yield await second.get()

        asked_s = time.time()
        call = calls.call(node.id, "Examine", serialized(ExamineRequest(), later()))
        async with contextlib.aclosing(parsed(call, ExamineResponse)) as answers:
            ahead_s = clock_ahead_s(asked_s, (await next_answer(answers)).now, time.time())
            probers = await asyncio.gather(*(self._probe(other, node, facts) for other in others))
            second.put_nowait(ExamineRequest(cluster=facts, clock_ahead_s=ahead_s, probers=filter(None, probers)))
            found = list((await next_answer(answers)).checks)
        if silent := [node_name(other) for other, prober in zip(others, probers, strict=True) if prober is None]:
            finding = f"No probes were sent from {', '.join(silent)}: check there first."
            found.append(Check(subject=Check.SUBJECT_REACHABLE, result=Check.RESULT_WARNING, finding=finding))
        return found

    async def _probe(self, source: Node, target: Node, facts: ClusterFacts) -> Prober | None:
        probes = SendProbesRequest(
            data_path_address=target.status.address,
            vxlan_port=facts.vxlan_port,
            nonce=secrets.randbits(32),
            manager_address=target.manager_address,
        )
        sent = await self._send(source.id, probes)
        return sent and Prober(
            name=node_name(source),
            data_path_address=source.status.address,
            overlay_key=source.description.overlay_key,
            nonce=probes.nonce,
            connections=sent.connections,
        )

    async def _probe_joiner(self, probes: SendProbesRequest) -> None:
        await self._send(self._store.raft.node_id, probes)

    async def _send(self, node_id: str, probes: SendProbesRequest) -> SendProbesResponse | None:
        try:
            return await ask_node(self._nodes, node_id, "SendProbes", probes, SendProbesResponse, _PROBE_TIMEOUT_S)
        except _NO_ANSWER as error:
            log.info("a node sent no probes", node_id=node_id, reason=str(error) or "no answer in time")
            return None

    def _count_joiner(self) -> None:
        now = time.monotonic()
        recent = [at for at in self._joiners_probed_at if now - at < _JOINER_INTERVAL_S]
        if len(recent) >= _JOINERS_PROBED:
            raise RefusedError("Too many machines ask for probes at once; try again in a few seconds.")
        self._joiners_probed_at = [*recent, now]

    def _facts(self, view: View) -> ClusterFacts:
        cluster, own = cluster_of(view), view.nodes.get(self._store.raft.node_id, Node())
        overlays = [network for network in view.networks.values() if not is_macvlan(network.spec)]
        return ClusterFacts(
            version=VERSION,
            cluster_version=str(cluster_version(cluster)),
            vxlan_port=vxlan_port(view),
            web_port=web_port(cluster.spec.web),
            uses_vxlan_port=not cluster.spec.encrypted_overlays,
            uses_wireguard_port=cluster.spec.encrypted_overlays or any(is_encrypted(cluster, one) for one in overlays),
            subnets=sorted(subnet for one in overlays for subnet in (one.subnet, one.ipv6_subnet) if subnet),
            data_path_address=own.status.address,
            has_backup_targets=bool(view.backup_targets),
            nodes=len(view.nodes),
        )


async def _check_routes(calls: FanOut[CheckList], view: View, routes: list[RouteStatus]) -> None:
    names = names_to_resolve(routes)
    resolved = dict(zip(names, await asyncio.gather(*map(_addresses_of, names.values())), strict=True))
    await calls.send(check_list("routes", [*route_checks(routes), *dns_checks(view, resolved)]))


async def _addresses_of(name: str) -> Collection[str] | None:
    try:
        return await asyncio.wait_for(resolve_name(name), _LOOKUP_TIMEOUT_S)
    except TimeoutError:
        return None


def _probers(nodes: list[Node], target: Node) -> list[Node]:
    """The nodes that follow the target in the list, and for a manager all other managers."""
    if not is_ip(target.status.address):
        return []
    at = [node.id for node in nodes].index(target.id)
    ready = (node for node in (*nodes[at + 1 :], *nodes[:at]) if node.status.state == NodeState.NODE_STATE_READY)
    found = (
        one
        for place, one in enumerate(ready)
        if place < _NEIGHBOURS or (one.manager_address and target.manager_address)
    )
    return sorted(found, key=node_name)


def _from_state(node: Node, known: list[Problem]) -> Iterator[Check]:
    """The warnings of `node ls`."""
    yield Check(subject=Check.SUBJECT_NODE, result=Check.RESULT_OK, finding="It answers, and reports no problem.")
    for problem in known:
        if problem.node_id == node.id and problem.kind != "manager_stopped":  # the node has just said that itself
            subject = Check.SUBJECT_CERTIFICATE if problem.kind == "certificate" else Check.SUBJECT_NODE
            result = Check.RESULT_FAILURE if problem.kind == "network" else Check.RESULT_WARNING
            yield Check(subject=subject, result=result, finding=problem.text)


def _unicast(text: str) -> str:
    if not is_ip(text) or "%" in text or ip_address(text).is_multicast:
        raise BadRequestError("Probes are sent only to the IP address of one machine.")
    return text
