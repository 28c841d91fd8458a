"""Alerts, as `client.alerts`."""

from collections.abc import Sequence

from swarm_api import alerts_pb2 as api
from swarm_api.alert_state_pb2 import AlertChannel
from swarm_api.alerts_pb2_grpc import AlertsStub
from swarm_api.client.channel import ManagerConnection
from swarm_api.ids import new_id

_TEST_S = 25.0  # longer than a manager waits for a channel


class Alerts:
    """What is wrong, and who learns of it."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._call = connection.call_on

    def list(self, *, stale: bool = False) -> api.ListAlertsResponse:
        """Return the open alerts, the latest ended ones, and the silences."""
        return self._call(lambda link: AlertsStub(link).ListAlerts, api.ListAlertsRequest(stale=stale))

    def silence(self, pattern: str, duration_s: int, comment: str = "") -> None:
        """Keep the alerts whose kind or subject matches from being sent. A duration of 0 ends that."""
        request = api.SilenceAlertsRequest(pattern=pattern, duration_s=duration_s, comment=comment, request_id=new_id())
        self._call(lambda link: AlertsStub(link).SilenceAlerts, request)

    def channels(self, *, stale: bool = False) -> Sequence[AlertChannel]:
        """Return the channels, without the secret parts of their URLs."""
        return self._call(lambda link: AlertsStub(link).ListAlertChannels, api.ListAlertsRequest(stale=stale)).channels

    def set_channel(self, channel: AlertChannel) -> None:
        """Add a channel, or replace the one with its name."""
        request = api.SetAlertChannelRequest(channel=channel, request_id=new_id())
        self._call(lambda link: AlertsStub(link).SetAlertChannel, request)

    def remove_channel(self, name: str) -> None:
        """Remove a channel."""
        request = api.RemoveAlertChannelRequest(name=name, request_id=new_id())
        self._call(lambda link: AlertsStub(link).RemoveAlertChannel, request)

    def test(self, *names: str) -> Sequence[AlertChannel]:
        """Send a test message to these channels, or to all. Return them, each with its `error`."""
        request = api.TestAlertChannelsRequest(names=names)
        return self._call(lambda link: AlertsStub(link).TestAlertChannels, request, _TEST_S, attempt_s=_TEST_S).channels
