"""The RPCs of oidc.proto."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from importlib import import_module
from typing import TYPE_CHECKING

from swarm_api.ids import new_id
from swarm_api.objects_pb2 import OidcConfig, User
from swarm_api.oidc_pb2 import (
    BeginOidcLoginResponse,
    FinishOidcLoginRequest,
    FinishOidcLoginResponse,
    GetOidcRequest,
    GetOidcResponse,
    OidcAttempt,
    SetOidcRequest,
    SetOidcResponse,
)
from swarm_api.spec.oidc import CALLBACK_PATH, oidc_problems, with_defaults
from swarm_api.spec.web import origin_of, web_urls
from swarm_api.specs_pb2 import UserSpec
from swarm_api.types_pb2 import Annotations

from swarm_manager.ca import web_sessions
from swarm_manager.ca.user_certificates import INITIAL_USER
from swarm_manager.control.users import check_subject
from swarm_manager.control.writes import write
from swarm_manager.core.access.oidc import Claims, may_log_in, refuse_login, remapped_users, user_after_login
from swarm_manager.core.access.refusals import refusal_but_to_admins
from swarm_manager.core.routes.web_page import web_config
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS, timestamp
from swarm_manager.errors import BadRequestError, DeniedError, RefusedError, VersionConflictError
from swarm_manager.rpc.auth import LOCAL_ADMIN, caller, method, set_caller
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store
from swarm_manager.store.managers import cluster_of, peers

if TYPE_CHECKING:
    from swarm_manager.control.oidc.provider import Provider

_SESSION_NS = 12 * 3600 * SECOND_NS  # the provider is asked only at a login, so this is how long its word counts
_PROVIDER_TIMEOUT_S = 10.0
_MAX_EXCHANGES = 32  # with the provider at a time; strangers can start them
_MIN_SECRET_LENGTH = 32
_RESERVED_NAMES = (LOCAL_ADMIN.id, INITIAL_USER)


class OidcRpcs(ServicerBase):
    """GetOidc, SetOidc, BeginOidcLogin and FinishOidcLogin."""

    def __init__(self, store: Store, timeout_s: float = _PROVIDER_TIMEOUT_S) -> None:
        super().__init__(store)
        self._timeout_s = timeout_s
        self._exchanges = 0

    async def GetOidc(self, _: GetOidcRequest) -> GetOidcResponse:
        """Return the settings without the client secret."""
        cluster = cluster_of(await self._view())
        urls = web_urls(web_config(cluster), sorted(peer.address for peer in peers(self._store.raft)))
        answer = GetOidcResponse(
            has_client_secret=bool(cluster.oidc.client_secret),
            redirect_urls=[url + CALLBACK_PATH for url in urls],
            version=cluster.meta.version.index,
        )
        if cluster.HasField("oidc"):
            answer.config.CopyFrom(cluster.oidc)
            answer.config.ClearField("client_secret")
        return answer

    async def SetOidc(self, request: SetOidcRequest) -> SetOidcResponse:
        """Replace the settings and the roles that follow from them, in one commit."""
        view = await self._view()
        old, new = cluster_of(view).oidc, _settings(view, request)
        if new is not None and (new.issuer, new.ca_pem) != (old.issuer, old.ca_pem):  # else it may well be down
            async with self._provider(new) as provider:
                await provider.ask("jwks_uri")

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> SetOidcResponse:
            if not grants(snapshot).is_admin:  # seconds may have passed since the door asked
                raise DeniedError(*refusal_but_to_admins(caller().id, grants(snapshot), method()))
            cluster = copy_of(cluster_of(snapshot))
            if request.version not in (0, cluster.meta.version.index):
                raise VersionConflictError("Somebody else has just changed the cluster's settings; try again.")
            cluster.ClearField("oidc")
            if (config := _settings(snapshot, request)) is not None:
                cluster.oidc.CopyFrom(config)
            if cluster != snapshot.cluster:
                changes.update(cluster)
            for user in remapped_users(snapshot, cluster.oidc, timestamp(changes.wall_ns)):
                changes.update(user)
            return SetOidcResponse()

        return await write(self._store, request, SetOidcResponse, decide)

    async def BeginOidcLogin(self, request: OidcAttempt) -> BeginOidcLoginResponse:
        """Return the provider's login page for this attempt."""
        config = _active_settings(await self._view())
        _check_attempt(request)
        await _load_libraries()
        from swarm_manager.control.oidc import code_flow

        async with self._provider(config) as provider:
            return BeginOidcLoginResponse(url=code_flow.login_url(provider, request))

    async def FinishOidcLogin(self, request: FinishOidcLoginRequest) -> FinishOidcLoginResponse:
        """Redeem the provider's code for a login link."""
        config = _active_settings(await self._view())
        _check_attempt(request.attempt)
        await _load_libraries()
        from swarm_manager.control.oidc import code_flow

        code = code_flow.code_in(request.parameters, request.attempt, config)
        async with self._provider(config) as provider:
            claims = await code_flow.claims_for(code, request.attempt, provider)
        return FinishOidcLoginResponse(link_secret=await self._log_in(request, config, claims))

    async def _log_in(self, request: FinishOidcLoginRequest, config: OidcConfig, claims: Claims) -> str:
        """Store the user. Return the secret of its link, which must stay out of the reply in the Raft log."""
        user, link = User(), ""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> FinishOidcLoginResponse:
            nonlocal user, link
            if _active_settings(snapshot) != config:
                raise RefusedError("The settings of single sign-on changed a moment ago; log in again.")
            now_ns = changes.wall_ns
            user = user_after_login(
                snapshot, config, claims, timestamp(now_ns), new_id=new_id(), reserved=_RESERVED_NAMES
            )
            if may_log_in(user):
                link = web_sessions.new_link(user.id)
                web_sessions.add_link(
                    user, link, now_ns=now_ns, origin="single sign-on", session_ends_ns=now_ns + _SESSION_NS
                )
            if user != snapshot.users.get(user.id):
                set_caller(replace(caller(), id=user.spec.annotations.name), method())  # for the audit log
                changes.follow(user)
            return FinishOidcLoginResponse()

        await write(self._store, request, FinishOidcLoginResponse, decide)
        refuse_login(user, config, claims)
        return link

    @asynccontextmanager
    async def _provider(self, config: OidcConfig) -> AsyncIterator["Provider"]:
        await _load_libraries()
        from swarm_manager.control.oidc.provider import discovered

        if self._exchanges >= _MAX_EXCHANGES:
            raise RefusedError("Too many logins are waiting for the identity provider; try again in a few seconds.")
        self._exchanges += 1
        try:
            async with discovered(config, self._timeout_s) as provider:
                yield provider
        finally:
            self._exchanges -= 1


async def _load_libraries() -> None:
    """Import aiohttp and joserfc on a thread, because that would hold up the leader for a noticeable time."""
    await asyncio.to_thread(import_module, "swarm_manager.control.oidc.code_flow")


def _settings(view: View, request: SetOidcRequest) -> OidcConfig | None:
    """Return the complete and valid settings that the request asks for; None turns single sign-on off."""
    if not request.HasField("config"):
        return None
    config, old = with_defaults(request.config), cluster_of(view).oidc
    if problems := list(oidc_problems(config)):
        raise BadRequestError(" ".join(problems))
    for mapping in config.mappings:
        check_subject(
            view, UserSpec(annotations=Annotations(name="member"), roles=mapping.roles, groups=mapping.groups)
        )
    if request.keep_client_secret and old.client_secret:
        if config.issuer != old.issuer:
            raise RefusedError(f"The stored client secret is for {old.issuer}; give the secret for the new issuer.")
        config.client_secret = old.client_secret
    return config


def _active_settings(view: View) -> OidcConfig:
    cluster = cluster_of(view)
    if not cluster.HasField("oidc"):
        raise RefusedError("Single sign-on is off in this cluster; log in another way.")
    return cluster.oidc


def _check_attempt(attempt: OidcAttempt) -> None:
    if len(attempt.secret) < _MIN_SECRET_LENGTH:
        raise BadRequestError("This login took too long, or did not begin in this browser; log in again.")
    if origin_of(attempt.origin) is None:
        raise BadRequestError("The origin of a login must have the form https://HOST[:PORT].")
