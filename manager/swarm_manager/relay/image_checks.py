"""Has a manager's node ask whether the tags of services have moved (`core/cluster/image_checks.py` has the rules)."""

import asyncio
from collections.abc import Iterable, Sequence

from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images.image_names import listed_name
from swarm_api.kinds import name_of
from swarm_api.node_images_pb2 import CheckTagRequest, CheckTagResponse
from swarm_api.objects_pb2 import Service
from swarm_api.types_pb2 import Platform

from swarm_manager.core.alerts.ledger import alerting_of
from swarm_manager.core.alerts.newer_images import is_old_news, with_news
from swarm_manager.core.cluster import image_checks as rules
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node
from swarm_manager.errors import sentence
from swarm_manager.relay import image_sources as sources
from swarm_manager.relay.registries import trusted_node
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Committed, Store

_TAGS_AT_ONCE = 4
_REGISTRY_TIMEOUT_S = 60.0
_RETRY_S = 0.05


class ImageChecks:
    """One round of questions. Services share a question only if they have the same tag and the same logins."""

    def __init__(self, store: Store, nodes: NodeCalls, term: int | None = None) -> None:
        self._store, self._nodes, self._term = store, nodes, term
        self._turns = asyncio.Semaphore(_TAGS_AT_ONCE)
        self._running: dict[str, dict[str, Platform]] = {}  # by the name on nodes, the platform of each id

    async def check(self, services: Iterable[Service]) -> set[str]:
        """Ask about those of the services that run a registry's tag, and store the answers. Return their ids."""
        sharers: dict[tuple[str, bytes], list[Service]] = {}
        for service in sorted(filter(rules.runs_pinned_tag, services), key=name_of):
            login = rules.sources_to_ask(self._store.snapshot, service).SerializeToString()
            sharers.setdefault((listed_name(service.spec.task.container.image), login), []).append(service)
        rounds = [asyncio.create_task(self._check_tag(tag, sharing)) for (tag, _), sharing in sharers.items()]
        try:
            return {service.id for asked in await asyncio.gather(*rounds) for service in asked}
        finally:
            for task in rounds:
                task.cancel()

    async def _check_tag(self, tag: str, services: Sequence[Service]) -> list[Service]:
        async with self._turns:
            pulled = [service for service in services if await self._is_from_registry(service)]
            if not pulled or not rules.may_ask(self._store.snapshot):
                return []
            answer = await self._ask(tag, pulled)
        while True:
            changes = ChangeSetBuilder(now=self._store.clock.read().now)
            self._record(self._store.snapshot, changes, pulled, answer)
            if changes.is_empty or isinstance(await self._store.propose(changes.change_set, self._term), Committed):
                return pulled
            await asyncio.sleep(_RETRY_S)

    async def _is_from_registry(self, service: Service) -> bool:
        name = rules.name_on_nodes(service)
        if name not in self._running:
            platforms = {node.id: node.description.platform for node in rules.holders(self._store.snapshot, name)}
            claims = await sources.survey(self._nodes, platforms, name)
            self._running[name] = {image_id: platforms[node_id] for node_id, image_id in claims.items() if image_id}
        return bool(self._running[name]) and rules.pin_of(service) not in self._running[name]

    async def _ask(self, tag: str, services: Sequence[Service]) -> CheckTagResponse:
        view, names = self._store.snapshot, set(map(rules.name_on_nodes, services))
        request = CheckTagRequest(
            name=tag,
            registry=rules.sources_to_ask(view, services[0]),
            platforms=[platform for name in names for platform in self._running[name].values()],
            known_digests=rules.known_digests(services),
        )
        try:
            asker = trusted_node(view, self._store.raft.node_id)
            answer = await ask_node(self._nodes, asker.id, "CheckTag", request, CheckTagResponse, _REGISTRY_TIMEOUT_S)
        except sources.NODE_ERRORS as error:
            answer = CheckTagResponse(problem=str(error) or sources.NO_ANSWER)
        if answer.problem:
            answer.problem = sentence(answer.problem[:MAX_PROBLEM_LENGTH])
        return answer

    def _record(
        self, view: View, changes: ChangeSetBuilder, asked: Sequence[Service], answer: CheckTagResponse
    ) -> None:
        """Add the answer and its message to one commit, so that a new leader neither loses nor repeats the message."""
        outdated = []
        for earlier in asked:
            stored = view.services.get(earlier.id)
            if stored is None or rules.name_on_nodes(stored) != rules.name_on_nodes(earlier) or not rules.may_ask(view):
                continue
            service = copy_of(stored)
            service.image_check.CopyFrom(rules.judged(stored, self._running[rules.name_on_nodes(stored)], answer))
            if service.image_check.is_newer and answer.ids:
                service.image_check.told_ids[:] = answer.ids
                outdated.append(service)
            if service.image_check != stored.image_check:
                changes.update(service)
        if outdated and not is_old_news(view, outdated[0].spec.task.container.image, answer.ids):
            alerting = with_news(view, outdated, changes.wall_ns // SECOND_NS)
            if alerting != alerting_of(view):
                changes.update(alerting)
