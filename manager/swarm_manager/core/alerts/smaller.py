"""What a channel is offered when a message is too long for it, or refused."""

from collections.abc import Iterator
from dataclasses import replace

from swarm_api.alert_state_pb2 import Alert, AlertChannel, Notice

from swarm_manager.core.alerts.formats import post_for
from swarm_manager.core.alerts.messages import Message
from swarm_manager.core.overview.down_names import copy_names
from swarm_manager.core.state.objects import copy_of

_SHORT_TITLE_LETTERS = 120
_WHERE_TO_READ = "See 'swarm-cli alert ls --all', or Alerts on the web page."


def ever_smaller(channel: AlertChannel, message: Message) -> Iterator[Message]:
    """Yield the message with ever fewer notices, as far as it fits the channel, and then its first one shortened."""
    count = len(message.notices)
    while count:
        part = replace(message, notices=message.notices[:count])
        if post_for(channel, part).fits:
            yield part
            count //= 2
        else:
            count -= 1
    yield shortened(message)


def shortened(message: Message) -> Message:
    """Return the first notice with its title and its links. The rest may quote a container."""
    notice = copy_of(message.notices[0])
    alert = notice.alert
    if len(alert.title) > _SHORT_TITLE_LETTERS:
        alert.title = f"{alert.title[:_SHORT_TITLE_LETTERS]}…"
    alert.reason = "Shortened for this channel."
    alert.remedy = _WHERE_TO_READ
    copy_names(Alert(), alert)
    return replace(message, notices=[notice])


def skip_note(message: Message) -> Message:
    """Return a message that says that the first notice was refused, and has none of its text."""
    refused = message.notices[0]
    event = "end" if refused.alert.ended_s else "beginning"
    note = Alert(
        id=f"skipped/{refused.number}",
        kind="skipped",
        is_error=refused.alert.is_error and not refused.alert.ended_s,
        title="This channel refused a notice",
        reason=f"It told of the {event} of an alert of the kind {refused.alert.kind}.",
        remedy=_WHERE_TO_READ,
        began_s=refused.alert.began_s,
    )
    return replace(message, notices=[Notice(alert=note)])
