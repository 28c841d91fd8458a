"""Common parts of all gRPC connections to managers.

Each kind of caller adds its own options, and finds the right manager in its own way:

    clients     client/channel.py                   Any manager will do, because followers forward requests. Users wait
                                                    for the response, so all attempts end within seconds.
    workers     swarm_worker/manager_link/          A session needs the leader itself. Heartbeats tell whether it lives,
                                                    and keepalive tells a broken link from a slow leader.
    managers    swarm_manager/rpc/peer_channels.py  Raft names the leader. Keepalive must notice a cut link before the
                                                    caller of the forwarded request gives up.
"""

from typing import Any, Protocol

import grpc

from swarm_api.client.errors import ASK_AGAIN, NOTHING_DONE
from swarm_api.naming import MANAGER_SERVER_NAME
from swarm_api.releases import USER_AGENT

Option = tuple[str, str | int]

_RECEIVE_LIMIT: Option = ("grpc.max_receive_message_length", 256 * 1024 * 1024)  # a list of 100,000 tasks
#: Without its probes of the link, gRPC keeps to frames of 16 KiB, and each costs both ends time.
LARGE_FRAMES = ("grpc.http2.max_frame_size", 1024 * 1024)

_RETRIED = frozenset({grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED})


class Certified(Protocol):
    """A certificate of the cluster, its key, and the CA's certificate, as PEM."""

    @property
    def ca_pem(self) -> bytes: ...
    @property
    def certificate_pem(self) -> bytes: ...
    @property
    def key_pem(self) -> bytes: ...


def tls_credentials(own: Certified) -> grpc.ChannelCredentials:
    """Mutual TLS that trusts the cluster's CA alone."""
    return grpc.ssl_channel_credentials(own.ca_pem, own.key_pem, own.certificate_pem)


def channel_options(*own: Option, connect_timeout_s: float = 2.0) -> tuple[Option, ...]:
    """The options of a channel to one manager; connecting may take `connect_timeout_s`."""
    return (
        ("grpc.ssl_target_name_override", MANAGER_SERVER_NAME),
        ("grpc.primary_user_agent", USER_AGENT),
        ("grpc.enable_http_proxy", 0),
        ("grpc.initial_reconnect_backoff_ms", 50),
        ("grpc.min_reconnect_backoff_ms", int(connect_timeout_s * 1000)),  # how long connecting may take
        ("grpc.max_reconnect_backoff_ms", 250),
        ("grpc.use_local_subchannel_pool", 1),  # else channels share a connection, its streams and its backoff
        _RECEIVE_LIMIT,
        *own,
    )


def keepalive(period_s: float, timeout_s: float) -> tuple[Option, ...]:
    """Options that end the calls of a channel at most `period_s + timeout_s` after its manager's machine went silent.

    A frozen manager, whose kernel still acknowledges the pings, has gRPC's own minute to answer them.
    """
    return (
        ("grpc.keepalive_time_ms", int(period_s * 1000)),
        ("grpc.keepalive_timeout_ms", int(timeout_s * 1000)),
        ("grpc.http2.max_pings_without_data", 0),  # else an idle stream gets one ping a minute
    )


def is_retried(error: grpc.RpcError) -> bool:
    """Whether another manager, or the same one later, may answer."""
    code = error.code()
    if code in (grpc.StatusCode.INTERNAL, grpc.StatusCode.UNKNOWN):
        # This is how a connection that breaks during a call is reported.
        return any(text in (error.details() or "") for text in ("RST_STREAM", "Stream removed", "GOAWAY"))
    return code in _RETRIED


def will_pass(error: grpc.RpcError) -> bool:
    """Whether a manager has refused the call only for the moment."""
    trailing: Any = error.trailing_metadata() or ()
    return ASK_AGAIN in tuple(trailing)


def is_busy(error: grpc.RpcError) -> bool:
    """Whether a manager has refused the call because too many wait."""
    return error.code() is grpc.StatusCode.UNAVAILABLE and will_pass(error)


def may_be_done(error: grpc.RpcError) -> bool:
    """Whether a write that failed with this retryable error may have been applied, or may still be."""
    trailing: Any = error.trailing_metadata() or ()  # of a named tuple, or grpc.aio's own type
    if NOTHING_DONE in tuple(trailing):
        return False
    return error.code() is not grpc.StatusCode.UNAVAILABLE or "failed to connect" not in (error.details() or "")
