"""Logging in to the web page and out of it. `ca/web_sessions.py` says what the state keeps."""

from dataclasses import replace

from swarm_api.ca_pb2 import (
    CreateLoginLinkRequest,
    CreateLoginLinkResponse,
    EndWebSessionRequest,
    EndWebSessionResponse,
    StartWebSessionRequest,
    StartWebSessionResponse,
)
from swarm_api.kinds import USER
from swarm_api.objects_pb2 import User, UserCertificate
from swarm_api.specs_pb2 import UserSpec, WebConfig
from swarm_api.types_pb2 import Annotations, Remedy

from swarm_manager.ca import rotation, web_sessions
from swarm_manager.ca.user_certificates import INITIAL_USER, revoke, user_to_certify
from swarm_manager.ca.web_sessions import SESSION, SESSION_NS, WebProof, record_of
from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.passwords import PasswordRpcs, user_with_password
from swarm_manager.control.writes import write
from swarm_manager.core.routes.web_page import web_config
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import ns, timestamp
from swarm_manager.errors import BadRequestError, DeniedError, RefusedError
from swarm_manager.rpc.auth import caller, method, set_caller
from swarm_manager.rpc.peer_address import source_of
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.managers import cluster_of, peers

_MIN_SECRET_LENGTH = 32
_TURN_ON = Remedy(
    action="Turn the web page on.", cli="turn it on with 'swarm-cli cluster update --web on'", rpc="UpdateCluster"
)
_NAME_A_USER = Remedy(action="Name another user.", cli="name one from 'swarm-cli user ls' with --user", rpc="ListUsers")
_NEW_CONTEXT = Remedy(
    action="Use a new context or token.",
    cli="create one with 'swarm-cli context create'",
    rpc="IssueUserCertificate",
)


class WebSessionRpcs(PasswordRpcs):
    """CreateLoginLink, StartWebSession and EndWebSession. Attempts at a password count together with Login's."""

    async def CreateLoginLink(self, request: CreateLoginLinkRequest) -> CreateLoginLinkResponse:
        """Make a link that starts one session."""
        link = ""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> CreateLoginLinkResponse:
            nonlocal link
            web = _required_page(snapshot)
            user = _user_of_link(snapshot, request.user)
            link = web_sessions.new_link(user.id)
            record = _add_callers_link(user, link, changes.wall_ns)
            changes.follow(user)
            return CreateLoginLinkResponse(
                user=user.spec.annotations.name,
                ends_at=record.ends_at,
                web=WebConfig(
                    enabled=True, port=web.port, public_urls=web.public_urls, certificate_secret=web.certificate_secret
                ),
                managers=peers(self._store.raft),
                ca_pem=rotation.trusted(cluster_of(snapshot).root_ca),
            )

        answer = await write(self._store, request, CreateLoginLinkResponse, decide)
        answer.secret = link  # only now, because what `decide` returns goes into the Raft log
        return answer

    async def StartWebSession(self, request: StartWebSessionRequest) -> StartWebSessionResponse:
        """Start a session for a guest who has a link or knows a password."""
        if len(request.session_secret) < _MIN_SECRET_LENGTH:
            raise BadRequestError(f"The secret of a session needs at least {_MIN_SECRET_LENGTH} random characters.")
        _required_page(self._store.snapshot)
        return await (self._start_by_link(request) if request.link else self._start_by_password(request))

    async def _start_by_link(self, request: StartWebSessionRequest) -> StartWebSessionResponse:
        shown = WebProof.of_link(request.link)
        fingerprint = WebProof.of_secret(SESSION, shown.user_id, request.session_secret).fingerprint

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> StartWebSessionResponse:
            session = record_of(snapshot.users.get(shown.user_id), fingerprint)
            if session is None:  # else this is a retry
                stored, link = web_sessions.find(snapshot, shown, changes.wall_ns)
                user, source = copy_of(stored), source_of(caller().address)
                session = web_sessions.start_by_link(user, link, fingerprint, source, changes.wall_ns)
                _commit_as(user, session, changes)
            return StartWebSessionResponse(user_id=shown.user_id, ends_at=session.ends_at)

        return await write(self._store, request, StartWebSessionResponse, decide)

    async def _start_by_password(self, request: StartWebSessionRequest) -> StartWebSessionResponse:
        hashed = await self._proven(request.user, request.password)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> StartWebSessionResponse:
            user = user_with_password(snapshot, request.user, hashed)
            fingerprint = WebProof.of_secret(SESSION, user.id, request.session_secret).fingerprint
            session = record_of(user, fingerprint)
            if session is None:  # else this is a retry
                source = source_of(caller().address)
                session = web_sessions.start_by_password(user, fingerprint, source, changes.wall_ns)
                _commit_as(user, session, changes)
            return StartWebSessionResponse(user_id=user.id, ends_at=session.ends_at)

        return await write(self._store, request, StartWebSessionResponse, decide)

    async def EndWebSession(self, request: EndWebSessionRequest) -> EndWebSessionResponse:
        """Revoke the caller's session."""

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> EndWebSessionResponse:
            user = copy_of(snapshot.named(USER, caller().id) or User())
            own = record_of(user, caller().fingerprint)
            if own is None or own.kind != SESSION:
                raise RefusedError("This caller is not a web session, so there is none to end.")
            if revoke(user, own, timestamp(changes.wall_ns)):
                changes.follow(user)
            return EndWebSessionResponse()

        return await write(self._store, request, EndWebSessionResponse, decide)


def _required_page(view: View) -> WebConfig:
    """Return the settings of the web page. Raise RefusedError while it is off."""
    web = web_config(cluster_of(view))
    if not web.enabled:
        raise RefusedError("The web page is off in this cluster", _TURN_ON)
    return web


def _user_of_link(view: View, wanted: str) -> User:
    """Return a copy of the user whom the caller's link may log in."""
    if caller().is_person:
        if wanted not in ("", caller().id):
            raise DeniedError("Only root on a manager can make a login link for another user.")
        return user_to_certify(view, caller().id)
    name = wanted or INITIAL_USER
    check_spec(UserSpec(annotations=Annotations(name=name)))
    user = view.named(USER, name)
    if user is None:
        raise RefusedError(f"There is no user {name} to log in as", _NAME_A_USER)
    if user.spec.disabled:
        raise RefusedError(f"The user {name} is disabled", _NAME_A_USER)
    return user_to_certify(view, name)


def _add_callers_link(user: User, link: str, now_ns: int) -> UserCertificate:
    """Record a link whose session does not outlive the caller's certificate."""
    ends_ns = now_ns + SESSION_NS
    if not caller().is_person:
        return web_sessions.add_link(user, link, now_ns=now_ns, origin="root", session_ends_ns=ends_ns)
    own = record_of(user, caller().fingerprint)
    if own is None or own.kind != UserCertificate.KIND_CERTIFICATE or web_sessions.is_over(own, now_ns):
        raise RefusedError("Only a context or token that the cluster has on record can make a login link", _NEW_CONTEXT)
    return web_sessions.add_link(
        user,
        link,
        now_ns=now_ns,
        origin=own.name or "a certificate",
        session_ends_ns=min(ends_ns, ns(own.ends_at)),
        made_by=own.renews or own.fingerprint,
    )


def _commit_as(user: User, session: UserCertificate, changes: ChangeSetBuilder) -> None:
    """Store the user with the new session, and have the audit log name both in place of the guest."""
    set_caller(replace(caller(), id=user.spec.annotations.name, fingerprint=session.fingerprint), method())
    changes.follow(user)
