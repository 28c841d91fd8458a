"""Who calls: from the certificate that a connection showed to a `Caller` with a role.

Theory of operation
    TLS accepts any certificate of the cluster's CA or of a join token.  `Authenticator` decides from the
    signature which of the two it is, and so the caller's role.  It recognises in the state a node that was removed,
    and a manager that was demoted and still shows its old certificate.  The door then compares the role with the
    RPC's rule.  While the CA is replaced, its signature is not enough: the state must know a node's certificate, as
    it always must a person's.

    TLS checks a certificate when the connection begins, but connections live on: `Authenticator` checks its end with
    each call.

    The local unix socket has no certificates: anyone who can open it (mode 0600) is an admin.  A browser has none
    either: its proof names the record of its session or login link (`ca/web_sessions.py`).

    The state may be behind.  So a manager that has just started identifies no one.  A caller that the state refuses, or
    gives a smaller role than its certificate has, is judged again after the state was brought up to date
    (`freshness.py`).  So is one who wants to read this manager's own copy: the leader does not judge that caller.

    A follower forwards calls to the leader (`forward.py`) with the caller's own certificate (`caller_proof.py`).  The
    leader judges that certificate as if its holder had called the leader itself.
"""

import contextlib
import contextvars
import time
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass, field, replace
from operator import is_not
from typing import Protocol

from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import name_of
from swarm_api.security.identity import (
    GUEST,
    JOINER_MANAGER,
    JOINER_ROLES,
    JOINER_WORKER,
    ROLE_ADMIN,
    ROLE_MANAGER,
    ROLE_WORKER,
    CertificateError,
    Identity,
    fingerprint,
    identify,
    utc_now,
)
from swarm_api.types_pb2 import NodeRole, Remedy

from swarm_manager.ca import web_sessions
from swarm_manager.ca.rotation import doubted
from swarm_manager.ca.trust import Trust, TrustSource
from swarm_manager.ca.user_certificates import refusal
from swarm_manager.core.access.docker_view import may_view
from swarm_manager.core.follows.attempts import may_call
from swarm_manager.core.rehearsal import (
    is_of_original,
)
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import DeniedError, JournalFullError, ManagerError, NotLeaderError, UnavailableError
from swarm_manager.rpc.caller_proof import LOCAL_ROOT, MAC, CallerProofs
from swarm_manager.rpc.freshness import Freshness
from swarm_manager.rpc.permissions import Rule
from swarm_manager.store.interface import Store

USER, MANAGER, WORKER = "user", "manager", "worker"
_ROLE_OF_CERTIFICATE = {
    ROLE_ADMIN: USER,
    ROLE_MANAGER: MANAGER,
    ROLE_WORKER: WORKER,
    JOINER_WORKER: JOINER_WORKER,
    JOINER_MANAGER: JOINER_MANAGER,
    GUEST: GUEST,
}
_CACHE_LIMIT = 4096
#: With a node's id, the proof of the containers at that node's read-only socket. Only a manager makes it.
DOCKER_VIEW = b"read-only socket of "
#: With a follow's id and an attempt's number, the proof of the process that deploys a commit. Likewise.
_ATTEMPT = b"attempt of follow "


@dataclass(frozen=True, slots=True)
class Caller:
    """Who calls: with a role of auth.proto, and the id of a node, or an admin's name; a machine that joins has none."""

    role: str
    id: str
    forwarded: bool = False  # another manager forwarded its call to this one
    via: str = ""  # that manager's id
    fingerprint: str = ""  # sha256 of its certificate, in hexadecimal digits; root on a manager's socket has none
    address: str = ""  # where it calls from, for people: ipv4:10.0.0.5:41234, or a manager's socket
    proof: bytes = field(default=b"", repr=False)  # what it showed: its certificate (PEM), LOCAL_ROOT, or a WebProof
    refused: ManagerError | None = None  # why it could not be identified; such a caller has no role
    #: What it was judged by in the state.  The judgement holds for as long as these are the same objects.
    judged_by: tuple[object, ...] = field(default=(), repr=False, compare=False)

    @property
    def is_own_process(self) -> bool:
        """Whether a manager's process calls by itself: it alone can call without an address."""
        return self.role == MANAGER and not self.address

    @property
    def is_local_root(self) -> bool:
        """Whether it is root on this manager's machine, who can read this manager's data anyway."""
        return self.proof == LOCAL_ROOT and not self.via

    @property
    def is_person(self) -> bool:
        """Whether it is a user with a certificate, and not a node or root on a manager's socket."""
        return self.role == USER and self.proof != LOCAL_ROOT

    @property
    def is_docker_view(self) -> bool:
        """Whether it is a container at a read-only socket. It counts as a person, with fixed permissions."""
        return self.proof.startswith(DOCKER_VIEW)

    @property
    def attempt(self) -> tuple[str, int] | None:
        """The follow's id and the attempt's number, if it deploys a commit. It has the rights of that follow's user."""
        return _attempt_in(self.proof)

    @property
    def is_unknown_guest(self) -> bool:
        """Whether it is a guest who could be anyone. A guest with a valid login link has its user's name."""
        return self.role == GUEST and not self.id

    @property
    def keeps_ca_certificates(self) -> bool:
        """Whether it is a user's own client, which must learn when the CA is replaced."""
        return self.role == USER and bool(self.fingerprint) and not self.forwarded


LOCAL_ADMIN = Caller(USER, "local", address="socket", proof=LOCAL_ROOT)
_caller: contextvars.ContextVar[Caller] = contextvars.ContextVar("caller")
_method: contextvars.ContextVar[str] = contextvars.ContextVar("method", default="")


def caller() -> Caller:
    """The caller of the RPC that runs in this task."""
    return _caller.get()


def calling() -> Caller | None:
    """The caller of the RPC that runs in this task; None outside an RPC."""
    return _caller.get(None)


def caller_name() -> str:
    """The caller as people call it: a person's name or a node's id; empty outside an RPC."""
    who = calling()
    return "" if who is None else who.id


def method() -> str:
    """The RPC that runs in this task, without its service: `CreateConfig`; empty outside an RPC."""
    return _method.get()


def set_caller(who: Caller, method: str = "") -> None:
    """Remember who calls what for the rest of this task; the door does so before it runs an RPC."""
    _caller.set(who)
    _method.set(method)


@dataclass(frozen=True, slots=True)
class Peer:
    """What an adapter knows of the other end of a connection, and of the call."""

    certificate_pem: bytes | None
    metadata: Iterable[tuple[str, str | bytes]] = ()
    method: str = ""
    address: str = ""


@dataclass(frozen=True, slots=True)
class _Certificate:
    """What does not change about a certificate."""

    identity: Identity
    fingerprint: str


class Authenticator:
    """Identifies the peers of a TLS port.

    Raises DeniedError with the reason, and UnavailableError or JournalFullError while this manager cannot tell.
    """

    def __init__(self, store: Store, trust: TrustSource, freshness: Freshness) -> None:
        self._store = store
        self._trust = trust
        self._freshness = freshness
        self._proofs = CallerProofs(store)
        self._seen: dict[bytes, _Certificate] = {}
        self._seen_under: Trust | None = None

    async def __call__(self, peer: Peer) -> Caller:
        """The caller at the other end, or the one for whom a manager has forwarded the call."""
        self._freshness.require()
        return await self._certain(lambda view: self._identified(peer, view))

    async def holder_of(self, proof: bytes, address: str) -> Caller:
        """Identify a caller over HTTP. The adapter must have seen the key or the secret that belongs to the proof."""
        self._freshness.require()
        return await self._certain(lambda view: self._holder(proof, address, view))

    async def latest_holder_of(self, proof: bytes, address: str) -> Caller:
        """Do the same by an up-to-date state."""
        return await self.again(await self.holder_of(proof, address), latest=True)

    async def again(self, caller: Caller, *, latest: bool = False) -> Caller:
        """The same caller, as the state has it now; `caller` itself when nothing that concerns it has changed.

        With `latest` the state is brought up to date first; UnavailableError when that fails.
        """
        if latest and not caller.is_local_root:
            await self._freshness.confirm_to_readers()
        now = _concerning(self._store.snapshot, caller.id, caller.via)
        if caller.judged_by and not any(map(is_not, caller.judged_by, now)):
            return caller

        def identify_in(view: View) -> Caller:
            if caller.via:
                self._check_forwarder(caller.via, MANAGER, shown=None)
            if caller.proof == LOCAL_ROOT:
                return caller
            return self._holder(caller.proof, caller.address, view, caller.via)

        return await self._certain(identify_in)

    async def _certain(self, identify_in: Callable[[View], Caller]) -> Caller:
        """What `identify_in` finds; whatever is to the caller's disadvantage, it must find in an up-to-date state.

        It is given a state that is not newer than the one it looks at, to remember what it was judged by.
        """
        with contextlib.suppress(DeniedError):
            found = identify_in(self._store.snapshot)
            if not self._is_demoted(found):
                return found
        await self._freshness.confirm()
        return identify_in(self._store.snapshot)

    def _is_demoted(self, found: Caller) -> bool:
        return found.role == WORKER and self._identify(found.proof).identity.role == ROLE_MANAGER

    def _identified(self, peer: Peer, view: View) -> Caller:
        if not peer.certificate_pem:
            raise DeniedError("this port admits only holders of a certificate or a join token of this cluster")
        metadata = dict(peer.metadata)
        if MAC not in metadata:
            return self._holder(peer.certificate_pem, peer.address, view)
        known = self._identify(peer.certificate_pem)
        forwarder = known.identity.node_id
        self._check_forwarder(forwarder, _ROLE_OF_CERTIFICATE.get(known.identity.role, ""), known.fingerprint)
        proof, address = self._proofs.check(peer.method, forwarder, metadata)
        if proof != LOCAL_ROOT:
            return self._holder(proof, address, view, forwarder)
        judged_by = _concerning(view, LOCAL_ADMIN.id, forwarder)
        return replace(
            LOCAL_ADMIN, address=f"{address} of node {forwarder}", forwarded=True, via=forwarder, judged_by=judged_by
        )

    def _check_forwarder(self, node_id: str, role: str, shown: str | None) -> None:
        """Raise NotLeaderError unless this node is a manager: its caller has done nothing wrong."""
        try:
            role = self._node_role(node_id, role, shown)
        except DeniedError as error:
            raise NotLeaderError(f"The manager that was asked is out of the cluster ({error}); ask another.") from error
        if role != MANAGER:
            raise NotLeaderError(f"Node {node_id} is not a manager any more; ask another manager.")

    def _holder(self, pem: bytes, address: str, view: View, via: str = "") -> Caller:
        """The caller with this certificate, for whom the manager `via` calls."""
        if pem.startswith(DOCKER_VIEW):
            return _docker_view(pem, address, view, via)
        if (attempt := _attempt_in(pem)) is not None:
            return attempt_caller(view, *attempt, via=via)
        if (shown := web_sessions.WebProof.decode(pem)) is not None:
            return _browser(shown, address, view, via)
        known = self._identify(pem)
        return Caller(
            self._role(known),
            known.identity.node_id,
            forwarded=bool(via),
            via=via,
            fingerprint=known.fingerprint,
            address=address,
            proof=pem,
            judged_by=_concerning(view, known.identity.node_id, via),
        )

    def _identify(self, pem: bytes) -> _Certificate:
        trust = self._trust.current()
        if trust is not self._seen_under or len(self._seen) > _CACHE_LIMIT:
            self._seen, self._seen_under = {}, trust
        known = self._seen.get(pem)
        if known is None:
            try:
                known = self._seen[pem] = _Certificate(identify(pem, trust.ca_pem, trust.anchors), fingerprint(pem))
            except CertificateError as error:
                raise DeniedError(str(error)) from error
        if known.identity.not_after < utc_now():
            raise DeniedError(f"the certificate shown ended at {known.identity.not_after:%Y-%m-%d %H:%M} UTC: renew it")
        return known

    def _role(self, known: _Certificate) -> str:
        """The certificate's role, unless the state has taken it away."""
        identity = known.identity
        role = _ROLE_OF_CERTIFICATE.get(identity.role)
        if role is None:
            raise DeniedError(f"a certificate of the role {identity.role} is for servers, and calls no one")
        view = self._store.snapshot
        cluster = view.cluster
        if cluster is None:
            return role
        if role == USER and (why := refusal(view, identity.node_id, known.fingerprint, time.time_ns())):
            raise why
        if role in JOINER_ROLES and cluster.keys_exposed:
            raise DeniedError(
                "a compromised node knew this join token, so it is being replaced:",
                Remedy(
                    action="Use the new join token.",
                    cli="get the new one with 'swarm-cli join-token'",
                    rpc="GetJoinTokens",
                ),
            )
        if role not in (MANAGER, WORKER):
            return role
        if identity.cluster_id != cluster.id:
            raise DeniedError(f"the certificate of node {identity.node_id} belongs to another cluster")
        return self._node_role(identity.node_id, role, known.fingerprint)

    def _node_role(self, node_id: str, role: str, shown: str | None) -> str:
        """The role that a node has of the one in its certificate; DeniedError when it was removed, or may be forged.

        `shown` is the certificate's fingerprint; None: it was checked when the call began.
        """
        view = self._store.snapshot
        if view.cluster is None:
            return role
        if is_of_original(view, node_id):
            raise DeniedError(f"this cluster is a rehearsal, and node {node_id} belongs to the original")
        node = view.nodes.get(node_id)
        if node is None or node_id in view.cluster.revoked_nodes:  # revocations are forgotten, and lost by a restore
            raise DeniedError(
                f"node {node_id} was removed from the cluster:",
                Remedy(
                    action="Force the node to leave, then join it again with a join token.",
                    cli="run 'swarm-cli leave --force' on it, then join it again with a join token",
                ),
            )
        if shown is not None and doubted(view.cluster) and shown not in node.certificate_fingerprints:
            raise DeniedError(
                f"the CA is being replaced, and the cluster has no record of this certificate of node {node_id}:",
                Remedy(
                    action="Have the node rejoin with a join token.", cli="run 'swarm-cli rejoin --token TOKEN' on it"
                ),
            )
        if role == MANAGER and node.role == NodeRole.NODE_ROLE_WORKER:
            return WORKER  # demoted, and still showing the certificate from before
        return role


def _browser(shown: web_sessions.WebProof, address: str, view: View, via: str) -> Caller:
    """Identify the user of a web session, or a guest who is about to start one."""
    is_session = shown.kind == web_sessions.SESSION
    name = digest = ""
    try:
        user, _ = web_sessions.find(view, shown, time.time_ns())
        name, digest = user.spec.annotations.name, shown.fingerprint
    except DeniedError:
        if is_session:
            raise
    return Caller(
        USER if is_session else GUEST,
        name,
        forwarded=bool(via),
        via=via,
        fingerprint=digest,
        address=address,
        proof=shown.encode(),
        judged_by=_concerning(view, name, via),
    )


def _docker_view(proof: bytes, address: str, view: View, via: str) -> Caller:
    """Identify the containers at a node's read-only socket. Without `judged_by`, each answer asks again."""
    node_id = proof.removeprefix(DOCKER_VIEW).decode(errors="replace")
    if node_id not in view.nodes or not may_view(view, node_id):
        raise DeniedError("no task on this node has the read-only socket")
    return Caller(USER, f"(socket of {node_id})", forwarded=bool(via), via=via, address=address, proof=proof)


def attempt_caller(view: View, follow_id: str, number: int, via: str = "") -> Caller:
    """Identify the process that deploys a commit. Without `judged_by`, each answer asks again."""
    follow = follow_of(view, follow_id, number)
    return Caller(
        USER,
        f"{follow.set_up_by} (follow)",
        forwarded=bool(via),
        via=via,
        address=f"attempt {number} of the follow of {name_of(follow)}",
        proof=_ATTEMPT + f"{follow_id} {number}".encode(),
    )


def follow_of(view: View, follow_id: str, number: int) -> StackFollow:
    """Return the follow of an attempt. Raises DeniedError if a person or a later attempt has made that void."""
    follow = view.stack_follows.get(follow_id)
    if follow is None or not may_call(follow, number):
        raise DeniedError("this attempt to deploy a commit was cancelled, or a later one has begun")
    return follow


def _attempt_in(proof: bytes) -> tuple[str, int] | None:
    if not proof.startswith(_ATTEMPT):
        return None
    follow_id, _, number = proof.removeprefix(_ATTEMPT).decode(errors="replace").rpartition(" ")
    return follow_id, int(number) if number.isdecimal() else 0


def _concerning(view: View, caller_id: str, via: str) -> tuple[object, ...]:
    """All that decides on a caller, and on the manager that forwards its call."""
    nodes = view.nodes
    return view.cluster, view.users, view.groups, view.roles, nodes.get(caller_id), nodes.get(via)


async def local_admin(peer: Peer) -> Caller:  # noqa: ARG001 - the socket's file mode has decided already
    """The caller on the manager's unix socket."""
    return LOCAL_ADMIN


Authenticate = Callable[[Peer], Awaitable[Caller]]


class Recheck(Protocol):
    """Judges a caller of an RPC again."""

    async def __call__(self, caller: Caller, rule: Rule, /, *, latest: bool = False) -> Caller:
        """The caller as the state has it now, with `latest` also after any removal that this manager has missed.

        DeniedError when it may not call the RPC any more; UnavailableError while that is uncertain.
        """


async def caller_of(peer: Peer, authenticate: Authenticate) -> Caller:
    """Who calls. One who cannot be identified has no role, and the door refuses its call with the reason."""
    try:
        return await authenticate(peer)
    except (DeniedError, UnavailableError, JournalFullError) as error:
        return Caller("", "", address=peer.address, refused=error)
