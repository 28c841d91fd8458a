"""Refuses callers that are too old or too new, and requests that not all nodes would understand."""

import inspect
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import aclosing
from dataclasses import replace
from typing import Any

from google.protobuf.message import Message
from swarm_api import releases
from swarm_api.features import feature_refusal, may_have_new_feature, new_feature

from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import USER, Authenticate, Caller, Peer
from swarm_manager.rpc.permissions import Rule
from swarm_manager.rpc.servicers import Handlers
from swarm_manager.store.interface import Store

#: The ways into the cluster. A node that is refused there still renews its certificate, so it can come back later.
_ENTRANCES = ("/swarm.v1.Ca/IssueNodeCertificate", "/swarm.v1.Dispatcher/Session", "/swarm.v1.RaftMembership/Join")
_GET_INFO = "/swarm.v1.Control/GetInfo"  # tells every client which version it needs


def checking_versions(authenticate: Authenticate, store: Store) -> Authenticate:
    """The same, but a caller whose version does not fit is refused."""

    async def identify(peer: Peer) -> Caller:
        caller = await authenticate(peer)
        version = releases.agent_version(str(dict(peer.metadata).get("user-agent", "")))
        refusal = ""
        if peer.method in _ENTRANCES:
            known = releases.cluster_version(store.snapshot.cluster)
            cluster = max(known, releases.PREVIOUS_RELEASE)  # a manager that has just started may know an old state
            refusal = releases.node_refusal(version or releases.FIRST_VERSION, cluster)
        elif version and caller.role == USER and peer.method != _GET_INFO:
            refusal = releases.client_refusal(version, releases.VERSION)
        return replace(caller, refused=RefusedError(refusal)) if refusal else caller

    return identify


def checking_features(handlers: Handlers, rules: Mapping[str, Rule], store: Store) -> Handlers:
    """The handlers, each of which refuses a release's new features until the cluster has its version."""
    return {path: _checking(handler, rules[path], store) for path, handler in handlers.items()}


def _checking(handler: Callable[[Any], Any], rule: Rule, store: Store) -> Callable[[Any], Any]:
    if not may_have_new_feature(rule.request_type.DESCRIPTOR):
        return handler

    async def checked(request: Any) -> Any:
        if rule.request_streams:
            return (await _understood(one, store) async for one in request)
        return await _understood(request, store)

    async def answer(request: Any) -> Any:
        return await handler(await checked(request))

    async def stream(request: Any) -> AsyncIterator[Message]:
        async with aclosing(handler(await checked(request))) as messages:
            async for message in messages:
                yield message

    return stream if inspect.isasyncgenfunction(handler) else answer


async def _understood(request: Message, store: Store) -> Message:
    """Return the request, or raise RefusedError if the cluster's version lacks what it asks for."""
    if not new_feature(request, releases.cluster_version(store.snapshot.cluster)):
        return request
    latest = await store.catch_up()  # root's sockets are open while a manager that has just started knows nothing
    cluster = releases.cluster_version(latest.cluster)
    if feature := new_feature(request, cluster):
        raise RefusedError(feature_refusal(feature, cluster))
    return request
