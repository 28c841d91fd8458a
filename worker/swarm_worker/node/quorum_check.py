"""Whether the managers that this node knows still have a leader."""

import asyncio

import grpc

from swarm_worker.errors import NodeStateError
from swarm_worker.manager_link.channels import leader_named_by, open_channel
from swarm_worker.node.addresses import dial_address
from swarm_worker.node.identity import NodeIdentity

TIMEOUT_S = 5.0  # a manager asks the leader before it answers, and gives up after 2 s


async def refuse_if_quorum(identity: NodeIdentity) -> None:
    """Raise NodeStateError when any manager that this node knows, its own included, has a leader."""
    addresses = identity.manager_addresses()
    answers = await asyncio.gather(*(_ask(address, identity) for address in addresses))
    for address, leader_id in zip(addresses, answers, strict=True):
        if leader_id:
            raise NodeStateError(
                f"The cluster has a quorum: the manager at {address} knows a leader ({leader_id}); see "
                "'swarm-cli info'. To abandon that leader and its managers anyway, give --even-with-quorum."
            )


async def has_leader(identity: NodeIdentity) -> bool:
    """Say whether any manager that this node knows has a leader."""
    return any(await asyncio.gather(*(_ask(address, identity) for address in identity.manager_addresses())))


async def _ask(address: str, identity: NodeIdentity) -> str:
    """The leader that the manager at this address knows, by its id or address; empty: none, or there is no answer."""
    # Imported here, not above: the managers' whole API takes 3 MB, and few workers ever call it.
    from swarm_api.control_pb2 import GetInfoRequest
    from swarm_api.control_pb2_grpc import ControlStub

    channel = open_channel(dial_address(identity.node, address), identity.credentials)
    try:
        info = await ControlStub(channel).GetInfo(GetInfoRequest(stale=True), timeout=TIMEOUT_S)
    except grpc.aio.AioRpcError as error:
        return leader_named_by(error)  # by a manager that was too busy to answer
    finally:
        await channel.close(None)
    return info.leader_id
