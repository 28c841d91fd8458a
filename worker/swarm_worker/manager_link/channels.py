"""Channels to the managers' API, with this node's certificate, and the errors of calls on them."""

import asyncio
import contextlib
import random
from collections.abc import Callable, Iterator

import grpc
from swarm_api.client.errors import LEADER_ADDRESS
from swarm_api.client.manager_channel import LARGE_FRAMES, channel_options, keepalive, tls_credentials
from swarm_api.runtime.cancellation import reraise_if_cancelled
from swarm_api.security.identity import NodeCredentials

from swarm_worker.errors import SessionError
from swarm_worker.manager_link.leader_discovery import NotLeaderError

CONNECT_TIMEOUT_S = 2.0
_SESSION_CONNECT_TIMEOUT_S = 5.0  # a connection may take longer than the first call that waits for it
_BUSY_PAUSE_S = 1.0  # at most
_OPTIONS = (
    ("grpc.http2.bdp_probe", 0),  # saves a ping with each heartbeat that measures the link; a fixed window is enough
    ("grpc.http2.lookahead_bytes", 1024 * 1024),
    LARGE_FRAMES,
)


def open_channel(address: str, credentials: NodeCredentials) -> grpc.aio.Channel:
    """A channel to the manager at HOST:PORT. It connects with its first call."""
    options = channel_options(*_OPTIONS, connect_timeout_s=CONNECT_TIMEOUT_S)
    return grpc.aio.secure_channel(address, tls_credentials(credentials), options)


def open_session_channel(address: str, credentials: NodeCredentials) -> grpc.aio.Channel:
    """The same for sessions, which pace their own attempts: all nodes would dial a dead manager four times a second."""
    options = dict(channel_options(*_OPTIONS, *keepalive(5, 5), connect_timeout_s=_SESSION_CONNECT_TIMEOUT_S))
    options |= {"grpc.initial_reconnect_backoff_ms": 4_000, "grpc.max_reconnect_backoff_ms": 10_000}
    options["grpc.max_receive_message_length"] = -1  # the first message has the mounted files of all tasks
    return grpc.aio.secure_channel(address, tls_credentials(credentials), list(options.items()))


def open_tunnel_channel(address: str, credentials: NodeCredentials) -> grpc.aio.Channel:
    """The same for tunnels, which have no heartbeats: without pings, an idle shell would outlive its manager."""
    options = channel_options(*_OPTIONS, *keepalive(20, 20), connect_timeout_s=CONNECT_TIMEOUT_S)
    return grpc.aio.secure_channel(address, tls_credentials(credentials), options)


def open_peer_channel(address: str, node_id: str, credentials: NodeCredentials) -> grpc.aio.Channel:
    """A channel to another node, which must prove this id, and is not trusted with large messages."""
    options = dict(channel_options(*_OPTIONS, *keepalive(5, 5), connect_timeout_s=CONNECT_TIMEOUT_S))
    options |= {"grpc.ssl_target_name_override": node_id, "grpc.max_receive_message_length": 2 * 1024 * 1024}
    return grpc.aio.secure_channel(address, tls_credentials(credentials), list(options.items()))


class ChannelPool:
    """One channel for each manager, kept while the certificate stays the same."""

    def __init__(self, opener: Callable[[str], grpc.aio.Channel]) -> None:
        self._open = opener
        self._channels: dict[str, grpc.aio.Channel] = {}

    def to(self, address: str) -> grpc.aio.Channel:
        """The channel to this manager."""
        if address not in self._channels:
            self._channels[address] = self._open(address)
        return self._channels[address]

    def is_connected(self, address: str) -> bool:
        """Whether the channel to this manager has a connection, as far as gRPC knows."""
        channel = self._channels.get(address)
        return channel is not None and channel.get_state() is grpc.ChannelConnectivity.READY

    def connect(self, address: str) -> None:
        """Begin to connect to this manager, unless there is a connection."""
        self.to(address).get_state(try_to_connect=True)

    async def drop_if_failed(self, address: str) -> None:
        """Close the channel to this manager if it could not connect, so that the next call tries again at once."""
        channel = self._channels.get(address)
        if channel is not None and channel.get_state() is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
            await self.drop(address)

    async def drop(self, address: str) -> None:
        """Close the channel to this manager: the next call opens another."""
        channel = self._channels.pop(address, None)
        if channel:
            await channel.close(None)

    async def close(self) -> None:
        """Close all channels."""
        channels, self._channels = list(self._channels.values()), {}
        await asyncio.gather(*(channel.close(None) for channel in channels))


# -- errors of calls


def reason_of(error: grpc.aio.AioRpcError) -> str:
    """Why a call failed, for people: what the manager said, or that it cannot be reached. Without a full stop."""
    text = (error.details() or error.code().name).rstrip(".")
    if not text.startswith("failed to connect to all addresses"):
        return text
    last = text.rpartition(": ")[2]
    return "no answer" if last == "tcp handshaker shutdown" else f"cannot be reached ({last})"


def leader_named_by(error: grpc.aio.AioRpcError) -> str:
    """The leader's address, if the manager that refused a call has named it; else empty."""
    return trailer(error, LEADER_ADDRESS)


def trailer(error: grpc.aio.AioRpcError, key: str) -> str:
    """Return a value of a failed call's trailing metadata; empty if it has none."""
    trailers = grpc.aio.Metadata(*(error.trailing_metadata() or ()))  # type: ignore[arg-type]  # of pairs, indeed
    value = trailers.get(key) or ""
    return value if isinstance(value, str) else value.decode()


def session_error(error: grpc.aio.AioRpcError, address: str) -> SessionError:
    """Why the manager refused; a NotLeaderError with the leader's address if the manager named it."""
    text = reason_of(error)
    if error.code() is grpc.StatusCode.FAILED_PRECONDITION:
        return NotLeaderError(f"{address}: {text}", leader_named_by(error))
    return SessionError(f"{address}: {text}")


async def pause_for_busy_leader() -> None:
    """Wait before a call that ended as CANCELLED is made again.

    A busy manager's gRPC ends calls so when too many queue, or one has queued for too long. That is no reason to end
    a session: its stream and its heartbeats tell whether the leader lives.
    """
    await asyncio.sleep(_BUSY_PAUSE_S * random.uniform(0.5, 1.0))  # noqa: S311 - spreads the nodes


@contextlib.contextmanager
def closed_calls_as_session_errors(address: str) -> Iterator[None]:
    """Raise SessionError when a call fails because its channel was closed from another task.

    The task that first sees that a manager is gone closes the channel.  That cancels the other calls on it, which must
    not be taken for a cancellation of their task; new calls fail with UsageError, and writes to an ended call with
    InvalidStateError.  Any of these would silently end the session's task for good.
    """
    try:
        yield
    except (grpc.aio.UsageError, asyncio.InvalidStateError) as error:
        raise SessionError(f"{address}: {error}") from error
    except asyncio.CancelledError:
        reraise_if_cancelled()
        raise SessionError(f"{address}: the call was cancelled") from None
