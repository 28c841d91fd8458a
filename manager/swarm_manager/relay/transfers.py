"""The Transfers service: relays bytes between nodes that do not reach each other. Nothing is kept on the way."""

from collections.abc import AsyncIterator
from contextlib import aclosing

from swarm_api.transfers_pb2 import ReadTransferRequest, TransferSource

from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, serialized, why_lost
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import caller
from swarm_manager.store.interface import Store

_LONGEST_TICKET = 128  # characters; a worker chooses it, and it goes into a message with those of others


class TransferRpcs:
    """Every RPC of transfers.proto."""

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        self._store = store
        self._nodes = nodes

    async def ReadTransfer(self, request: ReadTransferRequest) -> AsyncIterator[bytes]:
        """What a node offers to the caller. The sender decides whether it does."""
        if reason := why_lost(self._store.snapshot, request.node_id):
            raise RefusedError(str(reason))  # no other manager would do better
        request.reader_id = caller().id
        async with aclosing(self._nodes.call(request.node_id, "ReadTransfer", serialized(request))) as chunks:
            async for chunk in chunks:
                yield chunk


def located(view: View, node_id: str, offered: TransferSource) -> TransferSource:
    """A node's offer as its reader needs it. Who and where the sender is, is taken from the state."""
    node = view.nodes.get(node_id)
    host = node.status.address if node else ""
    port = offered.port if host else 0
    ticket = offered.ticket[:_LONGEST_TICKET]
    return TransferSource(ticket=ticket, port=port, node_id=node_id, node=view.name_of_node(node_id), host=host)
