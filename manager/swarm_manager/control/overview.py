"""The overview as one caller may see it."""

from collections.abc import AsyncIterator, Iterable, Iterator
from itertools import chain

from swarm_api.overview_pb2 import OverviewChange, WatchOverviewRequest

from swarm_manager.control.overview_feed import OverviewFeed
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.other_namespaces import is_limited
from swarm_manager.core.overview.difference import shown_changes, shown_whole
from swarm_manager.core.overview.picture import Picture
from swarm_manager.rpc.abilities import abilities
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.budget import step_aside, take_brief_turn
from swarm_manager.rpc.permissions import read_rules
from swarm_manager.store.interface import Store

MESSAGE_BYTES = 256 * 1024
_MORE = OverviewChange(more=True).SerializeToString()


class OverviewRpcs:
    """Every RPC of overview.proto."""

    def __init__(self, store: Store, feed: OverviewFeed) -> None:
        self._store = store
        self._feed = feed

    async def WatchOverview(self, _: WatchOverviewRequest) -> AsyncIterator[OverviewChange | bytes]:
        """Send everything, then what changes. Start again whenever the caller's permissions change."""
        sent: Picture | None = None
        allowed = grants(self._store.snapshot)
        with self._feed.reading():
            while True:
                step_aside()
                picture = await self._feed.after(sent)
                await take_brief_turn()
                if not self._still_has(allowed):
                    sent = None
                allowed = grants(self._store.snapshot)
                changes, sent = self._changes(sent, picture, allowed), picture
                for message in _messages(changes):
                    # The door hides the names of other namespaces only in a parsed message.
                    yield OverviewChange.FromString(message) if is_limited(allowed) else message
                    if not self._still_has(allowed):
                        sent = None
                        break

    def _changes(self, sent: Picture | None, picture: Picture, allowed: Grants) -> Iterator[bytes]:
        if sent is not None and not (changed := self._feed.between(sent, picture)).has_renames:
            return shown_changes(changed, allowed)
        offered = OverviewChange(abilities=abilities(caller().id, allowed, read_rules().values()))
        return chain(shown_whole(picture, allowed), [offered.SerializeToString()])

    def _still_has(self, allowed: Grants) -> bool:
        """Say whether the caller has just these permissions. Any change of its user compiles them again."""
        present = grants(self._store.snapshot)
        return present is allowed or (present.cover(allowed) and allowed.cover(present))


def _messages(changes: Iterable[bytes]) -> Iterator[bytes]:
    """Join serialized changes into messages of about MESSAGE_BYTES at most."""
    message = bytearray()
    for change in changes:
        if len(message) >= MESSAGE_BYTES:
            yield bytes(message) + _MORE
            message.clear()
        message += change
    if message:
        yield bytes(message)
