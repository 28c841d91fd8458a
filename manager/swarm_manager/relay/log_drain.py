"""The log drain, as users see it. Its counters stay on the nodes, which are asked for them."""

import asyncio
import ssl

from google.protobuf.message import DecodeError
from swarm_api.log_drain_pb2 import (
    GetLogDrainRequest,
    LogDrainChanged,
    LogDrainStatus,
    NodeLogDrain,
    RemoveLogDrainRequest,
    SetLogDrainRequest,
)
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node

from swarm_manager.control.permitted import sees
from swarm_manager.control.writes import write
from swarm_manager.core.cluster.log_receiver import receiver_refusals, server_of
from swarm_manager.core.rehearsal import is_rehearsal
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.dispatcher.bounds import shorten_texts
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node, why_lost
from swarm_manager.errors import BadRequestError, ManagerError, NotFoundError, UnavailableError, sentence
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.store.managers import cluster_of

_ANSWER_S = 5.0  # less than a client waits


class LogDrainRpcs(ServicerBase):
    """Every RPC of log_drain.proto."""

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        super().__init__(store)
        self._nodes = nodes

    async def SetLogDrain(self, request: SetLogDrainRequest) -> LogDrainChanged:
        """Store the receiver. A drain keeps its beginning, so that a corrected setting loses no line."""
        if refusal := next(receiver_refusals(request.receiver), None):
            raise BadRequestError(refusal)
        if request.receiver.ca_pem:
            _check_ca(request.receiver.ca_pem)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> LogDrainChanged:
            cluster = copy_of(cluster_of(snapshot))
            cluster.log_drain.receiver.CopyFrom(request.receiver)
            cluster.log_drain.since_ns = cluster.log_drain.since_ns or changes.wall_ns
            changes.update(cluster)
            return LogDrainChanged()

        return await write(self._store, request, LogDrainChanged, decide)

    async def RemoveLogDrain(self, request: RemoveLogDrainRequest) -> LogDrainChanged:
        """End the drain."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> LogDrainChanged:
            cluster = copy_of(cluster_of(snapshot))
            if not cluster.HasField("log_drain"):
                raise NotFoundError("There is no log drain to remove.")
            cluster.ClearField("log_drain")
            changes.update(cluster)
            return LogDrainChanged()

        return await write(self._store, request, LogDrainChanged, decide)

    async def GetLogDrain(self, _: GetLogDrainRequest) -> LogDrainStatus:
        """Return what each node says, or why it says nothing."""
        view = await self._store.catch_up()
        cluster = cluster_of(view)
        if not cluster.HasField("log_drain"):
            return LogDrainStatus()
        nodes = sorted(filter(sees(view), view.nodes.values()), key=node_name)
        rows = await asyncio.gather(*(self._row(view, node) for node in nodes))
        return LogDrainStatus(server=server_of(cluster.log_drain.receiver), nodes=rows)

    async def _row(self, view: View, node: Node) -> NodeLogDrain:
        try:
            row = await self._ask(view, node.id)
        except ManagerError as error:
            row = NodeLogDrain(state="unknown", reason=sentence(str(error)))
        row.node = node_name(node)
        shorten_texts(row)
        return row

    async def _ask(self, view: View, node_id: str) -> NodeLogDrain:
        if is_rehearsal(view):
            return NodeLogDrain(state="idle", reason="A rehearsal sends no logs.")
        if reason := why_lost(view, node_id):
            raise reason
        try:
            return await ask_node(self._nodes, node_id, "ReadLogDrain", GetLogDrainRequest(), NodeLogDrain, _ANSWER_S)
        except (TimeoutError, DecodeError):
            raise UnavailableError("It gave no answer.") from None


def _check_ca(ca_pem: str) -> None:
    try:
        ssl.create_default_context(cadata=ca_pem)
    except (ssl.SSLError, TypeError, ValueError):
        raise BadRequestError("The CA of the receiver is not a certificate in PEM format.") from None
