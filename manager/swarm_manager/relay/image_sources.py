"""Which nodes have an image, whose word counts for its name, and their offers to another node.

Layers may come from anyone, because the receiver checks them against the image's id.  But a worker must not choose the
id that a name stands for on other nodes; docs/internals/design.md#image-distribution has the rules.
"""

import asyncio
import random
from collections import Counter
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress

from google.protobuf.message import DecodeError
from swarm_api.images.image_names import DOCKER_HUB, digest_in, is_digest, listed_name, parse_image, spare_name
from swarm_api.images.reports import may_be_cut
from swarm_api.images_pb2 import FindImageResponse, ImageOnNode
from swarm_api.kinds import name_of
from swarm_api.node_images_pb2 import FetchImageRequest, ImageSnapshotRequest, KeepImageRequest, OfferImageRequest
from swarm_api.objects_pb2 import Node
from swarm_api.spec.platforms import known_platforms
from swarm_api.states import has_engine
from swarm_api.transfers_pb2 import TransferSource
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, Platform

from swarm_manager.control.backup_repositories import node_repository
from swarm_manager.core.cluster.stored_images import repository_of, stored_for
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node, parsed, serialized
from swarm_manager.errors import ManagerError, UnavailableError
from swarm_manager.relay.transfers import located
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.lookup import first_few

MAX_SOURCES = 3
READERS_OF_HOLDER = 4  # a sender has streams for so many
TURN_TIMEOUT_S = 300.0
ASKED_AT_ONCE = 32
ANSWER_TIMEOUT_S = 30.0
TARGET_TIMEOUT_S = 6 * 3600.0  # the node itself gives up on a target that stands still
NO_ANSWER = "The node did not answer in time."
#: How a call to a node fails.
NODE_ERRORS = (ManagerError, StatusError, DecodeError, TimeoutError)
_REMEDY = "'swarm-cli image push' puts yours on the nodes"

#: The id that each node has for a name; empty: none. A node that did not answer is left out.
Claims = Mapping[str, str]
#: What images are made for, by their digests; empty: the answer did not say.
Platforms = dict[str, list[Platform]]
#: Given the answers so far and the nodes that owe one: how many more seconds to wait; None for as long as it takes.
Patience = Callable[[Claims, Collection[str]], float | None]


def is_manager(node: Node) -> bool:
    """Whether the node is trusted with the whole cluster anyway."""
    return node.role == node.spec.role == NODE_ROLE_MANAGER


class Readers:
    """Turns to get one image: one while no node has it, else a few for each that has. So it spreads as a tree."""

    def __init__(self) -> None:
        self.holders: set[str] = set()
        self._turns = asyncio.Semaphore(1)

    def add_holders(self, node_ids: Iterable[str]) -> None:
        """Note nodes that probably have the image."""
        for node_id in set(node_ids) - self.holders:
            for _ in range(READERS_OF_HOLDER - (not self.holders)):  # the first takes over the turn that there was
                self._turns.release()
            self.holders.add(node_id)

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """Wait for a turn, but no longer than `TURN_TIMEOUT_S`: those who have one may hang."""
        async with AsyncExitStack() as held:
            with suppress(TimeoutError):
                async with asyncio.timeout(TURN_TIMEOUT_S):
                    await held.enter_async_context(self._turns)
            yield


async def survey(
    nodes: NodeCalls,
    node_ids: Iterable[str],
    name: str,
    platforms: Platforms | None = None,
    patience: Patience | None = None,
    pullers: set[str] | None = None,
) -> Claims:
    """Ask nodes which image they have under a name or an id.

    What they say of its platform is added to `platforms`, and those that pulled it for a task are added to `pullers`.
    """
    claims: dict[str, str] = {}
    turns = asyncio.Semaphore(ASKED_AT_ONCE)
    asked = list(node_ids)
    awaited = set(asked)

    async def ask(node_id: str) -> None:
        with suppress(*NODE_ERRORS):
            async with turns, asyncio.timeout(ANSWER_TIMEOUT_S):
                found = await ask_node(nodes, node_id, "LookUpImage", ImageOnNode(name=name), ImageOnNode)
            claims[node_id] = found.id if is_digest(found.id) else ""
            if pullers is not None and found.is_pulled:
                pullers.add(node_id)
            if platforms is not None and claims[node_id]:
                platforms[found.id] = known_platforms([*platforms.get(found.id, ()), found.platform])
        awaited.discard(node_id)
        wait_s = patience(claims, awaited) if patience else None
        if wait_s is not None and not limit.expired():
            limit.reschedule(asyncio.get_running_loop().time() + wait_s)

    with suppress(TimeoutError):
        async with asyncio.timeout(None) as limit:
            await asyncio.gather(*map(ask, asked))
    return claims


async def search(
    view: View, nodes: NodeCalls, image: str, platforms: Platforms | None = None, patience: Patience | None = None
) -> Claims:
    """Ask the managers and a few workers that have reported an image; if none of them has it, all other nodes."""
    name, working = listed_name(image), [node for node in view.nodes.values() if has_engine(node)]
    reporters = [node for node in working if name in view.facts[node.id].images]
    likely = {*some_of([node.id for node in reporters]), *(node.id for node in reporters if is_manager(node))}
    claims = await survey(nodes, likely, name, platforms, patience)
    if any(claims.values()):
        return claims
    return await survey(nodes, (node.id for node in working if node.id not in likely), name, platforms, patience)


async def find_spares(view: View, nodes: NodeCalls, node_ids: Iterable[str], name: str) -> Claims:
    """Return the spare copies that these nodes have of an unpinned name."""
    spare = spare_name(name)
    if not spare or digest_in(name):
        return {}
    known = (view.facts[node_id] for node_id in node_ids if node_id in view.facts)
    likely = (facts.node.id for facts in known if spare in facts.images or may_be_cut(facts.node.description.images))
    return {node_id: found for node_id, found in (await survey(nodes, likely, spare)).items() if found}


def judge(
    view: View, name: str, claims: Claims, others: Collection[str], *, are_spares: bool = False, remedy: str = ""
) -> FindImageResponse:
    """The id that a name stands for, and how sure that is. `others` are all nodes that could have it.

    A spare copy counts as a worker's wherever it is, because it may have come from one.
    """
    ids = Counter(filter(None, claims.values()))
    of_managers = {found for node_id, found in claims.items() if found and is_manager(view.nodes.get(node_id, Node()))}
    if "@" not in name and not are_spares:  # only a pull gives an image such a name
        if len(of_managers) == 1 and not is_digest(name):
            return FindImageResponse(id=of_managers.pop(), trust=FindImageResponse.TRUST_FULL)
        if digest_in(name) in ids:  # second, because a worker may claim the digest of a registry's manifest as an id
            return FindImageResponse(id=digest_in(name), trust=FindImageResponse.TRUST_FULL)
    silent = [node_id for node_id in others if node_id not in claims]
    # A node that is down still contradicts: its loss must not leave a liar as the only witness.
    said = {**{node_id: reported_id(view, node_id, name) for node_id in silent}, **claims}
    holders = {node_id: found for node_id, found in said.items() if found}
    summary = f"{_summary(view, holders, claims, silent)}; {remedy or _REMEDY}"
    answer = FindImageResponse(id=max(ids, key=ids.__getitem__, default=""), summary=summary)
    all_answered = not any(has_engine(view.nodes.get(node_id, Node())) for node_id in silent)
    all_agree = set(holders.values()) == {answer.id}
    if all_agree and all_answered and not digest_in(name) and parse_image(name).registry == DOCKER_HUB:
        answer.trust = FindImageResponse.TRUST_WORKERS
    return answer


def require_manager_answers(view: View, name: str, claims: Claims, others: Iterable[Node]) -> None:
    """Raise UnavailableError if a manager's machine has reported an image of this name, is up, and did not answer.

    A registry may have another image under the name of one that was pushed.
    """
    if not digest_in(name):
        require_answers(view, name, claims, (one for one in others if is_manager(view.nodes.get(one.id, Node()))))


def require_answers(view: View, name: str, claims: Claims, awaited: Iterable[Node]) -> None:
    """Raise UnavailableError if one of these nodes has reported an image of this name, is up, and did not answer."""
    for node in (view.nodes.get(one.id, Node()) for one in awaited):
        if has_engine(node) and node.id not in claims and reported_id(view, node.id, name):
            raise UnavailableError(f"Node {view.name_of_node(node.id)} has the image, and does not answer.")


def holders_of(claims: Claims, image_id: str) -> list[str]:
    """The nodes that say that they have an image."""
    return [node_id for node_id, found in claims.items() if found and found == image_id]


def some_of(node_ids: Collection[str]) -> list[str]:
    """A few by chance, so that readers spread over them."""
    return random.sample(sorted(node_ids), min(MAX_SOURCES, len(node_ids)))


@asynccontextmanager
async def offers(
    view: View, nodes: NodeCalls, holders: Collection[str], request: OfferImageRequest
) -> AsyncIterator[list[TransferSource]]:
    """The offers of a few of the holders, which stand meanwhile; one that fails is left out."""

    async def offer(node_id: str) -> TransferSource | None:
        with suppress(*NODE_ERRORS):
            call = parsed(nodes.call(node_id, "OfferImage", serialized(request)), TransferSource, ANSWER_TIMEOUT_S)
            answers = await calls.enter_async_context(aclosing(call))
            return located(view, node_id, await anext(answers, TransferSource()))
        return None

    async with AsyncExitStack() as calls:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(offer(node_id)) for node_id in some_of(holders)]
        yield [source for task in tasks if (source := task.result())]


async def bring(view: View, nodes: NodeCalls, holders: Collection[str], wanted: ImageOnNode) -> None:
    """Have a node fetch an image unless it is one of the holders, and name it. Raises `NODE_ERRORS`."""
    offer = OfferImageRequest(id=wanted.id, reader_id=wanted.node_id)
    async with offers(view, nodes, () if wanted.node_id in holders else holders, offer) as offered:
        request = FetchImageRequest(name=wanted.name, id=wanted.id, sources=offered)
        async with aclosing(nodes.call(wanted.node_id, "FetchImage", serialized(request))) as progress:
            async for _ in progress:
                pass


async def keep(view: View, nodes: NodeCalls, holders: Collection[str], node_id: str, request: KeepImageRequest) -> None:
    """Have a manager's node fetch a copy of a registry's image from the holders. Raises `NODE_ERRORS`."""
    async with offers(view, nodes, holders, OfferImageRequest(id=request.found.id, reader_id=node_id)) as offered:
        request.found.sources.extend(offered)
        await ask_node(nodes, node_id, "KeepImage", request, ImageOnNode)


async def from_targets(view: View, nodes: NodeCalls, reader: str, name: str) -> FindImageResponse | None:
    """Have a node get an image from a backup target, as a spare copy. Return None if no target has it."""
    failure = None
    for target, image in stored_for(view, name, view.nodes.get(reader, Node())):
        request = ImageSnapshotRequest(name=spare_name(name), id=image.id, snapshot_id=image.snapshot_id)
        request.repository.CopyFrom(node_repository(target, repository_of(name)))
        try:
            await ask_node(nodes, reader, "RestoreImage", request, ImageOnNode, TARGET_TIMEOUT_S)
        except NODE_ERRORS as error:
            why = (str(error) or NO_ANSWER).rstrip(".")
            failure = FindImageResponse(summary=f"getting it from the backup target {name_of(target)} failed: {why}")
        else:
            trust = FindImageResponse.TRUST_FULL if digest_in(name) else FindImageResponse.TRUST_WORKERS
            return FindImageResponse(id=image.id, trust=trust)
    return failure


def reported_id(view: View, node_id: str, name: str) -> str:
    """The id that a node last reported for a name; empty: none."""
    images = view.nodes.get(node_id, Node()).description.images
    return next((f"sha256:{image.id.hex()}" for image in images if name in image.names), "")


def _summary(view: View, holders: Claims, claims: Claims, silent: Collection[str]) -> str:
    def names(node_ids: Iterable[str]) -> str:
        return first_few(sorted(map(view.name_of_node, node_ids)))

    if len(set(holders.values())) > 1:
        found = f"{names(holders)} have different images of this name"
    elif holders and holders.keys() <= set(silent):
        found = f"it is only on {names(holders)}"
    elif holders:
        found = f"it is on {names(holders)}, but no manager or registry confirms that copy"
    else:
        found = f"it is not on {names(claims)} either" if claims else "no other node has it"
    return f"{found}{f' ({names(silent)} could not be asked)' if silent else ''}"
