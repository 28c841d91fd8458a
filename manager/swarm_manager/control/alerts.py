"""Alerts, their channels and silences, as users see them."""

import asyncio
import re
import time

from swarm_api.alert_state_pb2 import Alert, AlertChannel, Alerting, Notice
from swarm_api.alerts_pb2 import (
    AlertChannels,
    AlertsChanged,
    ListAlertsRequest,
    ListAlertsResponse,
    RemoveAlertChannelRequest,
    SetAlertChannelRequest,
    SilenceAlertsRequest,
    TestAlertChannelsRequest,
)
from swarm_api.types_pb2 import Remedy

from swarm_manager.alert_delivery import DeliveryError
from swarm_manager.alert_delivery.deliver import TIMEOUT_S, deliver
from swarm_manager.control.pasted import tidied
from swarm_manager.control.writes import write
from swarm_manager.core.alerts.channels import channel_refusals, shown_channel, stored_like
from swarm_manager.core.alerts.conditions import plain_line
from swarm_manager.core.alerts.ledger import alerting_of, next_notices, note_new_channel, takes_notices
from swarm_manager.core.alerts.links import Links
from swarm_manager.core.alerts.listing import shown_alerts
from swarm_manager.core.alerts.messages import Message, cluster_name
from swarm_manager.core.overview.repairs import alert_repairs
from swarm_manager.core.rehearsal import (
    REHEARSAL,
    is_rehearsal,
)
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.errors import BadRequestError, DeniedError, NotFoundError, RefusedError
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.deadline import time_left_s
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder

_MAX_CHANNELS, _MAX_SILENCES = 10, 100
_PATTERN = re.compile(r"[\w*./-]{1,200}")
_ANSWER_MARGIN_S = 1.0  # so that a caller with little time still learns how its test went


class AlertRpcs(ServicerBase):
    """Every RPC of alerts.proto."""

    async def ListAlerts(self, request: ListAlertsRequest) -> ListAlertsResponse:
        """Return the alerts that the caller may see."""
        view = await self._view(stale=request.stale)
        stored, allowed = alerting_of(view), grants(view)
        links = Links(view, self._store.raft.node_id)
        sees_all = allowed.may_all("get", "node") and allowed.may_all("get", "service")
        shown = shown_alerts(stored.open, allowed, links)
        return ListAlertsResponse(
            open=shown,
            repairs=alert_repairs(shown),
            ended=shown_alerts(stored.ended, allowed, links),
            silences=stored.silences if sees_all else (),
            has_channel=any(map(takes_notices, stored.channels)),
        )

    async def SilenceAlerts(self, request: SilenceAlertsRequest) -> AlertsChanged:
        """Make, prolong or end a silence."""
        if not _PATTERN.fullmatch(request.pattern):
            raise BadRequestError("A silence names a kind or a subject of alerts, such as node_down, n3 or shop_*.")

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> AlertsChanged:
            if not grants(snapshot).may_all("update", "node"):
                raise DeniedError("a silence can hide any alert, so it needs the permission to update all nodes")
            changed = copy_of(alerting_of(snapshot))
            earlier = next((silence for silence in changed.silences if silence.pattern == request.pattern), None)
            if earlier is not None:
                changed.silences.remove(earlier)
            elif not request.duration_s:
                raise NotFoundError(f"There is no silence for {request.pattern}; it may have ended.")
            if len(changed.silences) >= _MAX_SILENCES:
                raise RefusedError(f"There are {_MAX_SILENCES} silences already; end some, or use a pattern with *.")
            if request.duration_s:
                ends_s, comment = changes.wall_ns // SECOND_NS + request.duration_s, plain_line(request.comment)
                changed.silences.add(pattern=request.pattern, ends_s=ends_s, comment=comment, by=caller().id)
            changes.follow(changed)
            return AlertsChanged()

        return await write(self._store, request, AlertsChanged, decide)

    async def ListAlertChannels(self, request: ListAlertsRequest) -> AlertChannels:
        """Return the channels without their secrets."""
        return AlertChannels(channels=map(shown_channel, alerting_of(await self._view(stale=request.stale)).channels))

    async def SetAlertChannel(self, request: SetAlertChannelRequest) -> AlertsChanged:
        """Store a channel. One that replaces another gets what that one has missed."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> AlertsChanged:
            changed, wanted = copy_of(alerting_of(snapshot)), tidied(request.channel)
            if request.keep_url:
                wanted.url = _named(changed, wanted.name).url
            if refusal := next(channel_refusals(wanted), None):
                raise BadRequestError(refusal)
            stored = next((channel for channel in changed.channels if channel.name == wanted.name), None)
            delivered = stored.delivered if stored is not None and takes_notices(stored) else changed.last_notice
            if stored is None:
                note_new_channel(changed, wanted.name)
            stored = stored or changed.channels.add()
            if len(changed.channels) > _MAX_CHANNELS:
                raise RefusedError(f"There are {_MAX_CHANNELS} channels already; remove one first.")
            stored.CopyFrom(wanted)
            stored.delivered, stored.error = delivered, ""
            changes.update(changed)
            return AlertsChanged()

        return await write(self._store, request, AlertsChanged, decide)

    async def RemoveAlertChannel(self, request: RemoveAlertChannelRequest) -> AlertsChanged:
        """Remove a channel."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> AlertsChanged:
            changed = copy_of(alerting_of(snapshot))
            changed.channels.remove(_named(changed, request.name))
            changes.update(changed)
            return AlertsChanged()

        return await write(self._store, request, AlertsChanged, decide)

    async def TestAlertChannels(self, request: TestAlertChannelsRequest) -> AlertChannels:
        """Send a test message to channels, and say how each attempt went."""
        view = await self._view(stale=False)
        if is_rehearsal(view):
            raise RefusedError(REHEARSAL)
        stored = alerting_of(view)
        alert = Alert(
            id="test", kind="test", title="This is a test", reason="Nothing is wrong.", began_s=int(time.time())
        )
        alert = Links(view, self._store.raft.node_id).in_alert(alert)
        timeout_s = min(TIMEOUT_S, max(time_left_s() - _ANSWER_MARGIN_S, _ANSWER_MARGIN_S))

        async def attempt(channel: AlertChannel) -> AlertChannel:
            result = shown_channel(channel)
            result.error = ""
            try:
                await deliver(channel, Message(cluster_name(view), [Notice(alert=alert)]), timeout_s)
            except DeliveryError as error:
                result.error = str(error)
            if channel.error and not result.error:
                await self._clear_error(request, channel)
            return result

        chosen = [_named(stored, name) for name in dict.fromkeys(request.names)] or list(stored.channels)
        return AlertChannels(channels=await asyncio.gather(*map(attempt, chosen)))

    async def _clear_error(self, request: TestAlertChannelsRequest, tested: AlertChannel) -> None:
        """Note that a channel works again, unless waiting notices will show whether it does."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> AlertsChanged:
            changed = copy_of(alerting_of(snapshot))
            channel = stored_like(changed, tested)
            if channel is not None and not next_notices(changed, channel):
                channel.error = ""
                changes.update(changed)
            return AlertsChanged()

        await write(self._store, request, AlertsChanged, decide)


def _named(alerting: Alerting, name: str) -> AlertChannel:
    for channel in alerting.channels:
        if channel.name == name:
            return channel
    raise NotFoundError(
        f"There is no channel {name[:80]!r}",
        Remedy(
            action="Choose an existing one.", cli="'swarm-cli alert channel ls' lists them", rpc="ListAlertChannels"
        ),
    )
