"""Passwords: how they are set, and how one is compared.

Theory of operation
    To log in, a person calls without a certificate, so everything here is open to strangers.  What they can do is
    bounded: from one address by the gate (`rpc/budget.py`), for one user here, and one comparison runs at a time.  A
    user who does not exist, is disabled, or has no password, takes as long as a wrong password, and gets its answer.

    Attempts are counted by user and address, so that a stranger cannot keep a user out, and by user alone at a much
    higher rate, for strangers with many addresses.
"""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from swarm_api.ca_pb2 import (
    IssueUserCertificateResponse,
    LoginRequest,
    SetPasswordRequest,
    SetPasswordResponse,
)
from swarm_api.defaults import MAX_PASSWORD_BYTES
from swarm_api.kinds import USER
from swarm_api.naming import name_error
from swarm_api.objects_pb2 import User
from swarm_api.security import password
from swarm_api.types_pb2 import Remedy

from swarm_manager.ca import user_certificates
from swarm_manager.control.permitted import find
from swarm_manager.control.user_certificates import UserCertificateRpcs
from swarm_manager.control.writes import write
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import SECOND_NS, timestamp
from swarm_manager.errors import BadRequestError, DeniedError, RefusedError
from swarm_manager.rpc.auth import caller, method, set_caller
from swarm_manager.rpc.budget import Buckets
from swarm_manager.rpc.peer_address import source_of
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

# Attempts at once, and how many are regained a second.
_OF_ONE_ADDRESS = (5.0, 1 / 60)
_OF_ALL = (100.0, 1 / 30)
_MAX_WAITING = 8
_LOGIN_VALIDITY_NS = 86_400 * SECOND_NS


class PasswordRpcs(UserCertificateRpcs):
    """SetPassword and Login, next to what there is for people's certificates."""

    def __init__(self, store: Store) -> None:
        super().__init__(store)
        self._attempts = Buckets()
        self._on_users = Buckets()  # apart from the others, or a flood of invented names would have them forgotten
        self._comparer = ThreadPoolExecutor(1, "passwords")  # also when callers go away in the middle
        self._waiting = 0

    async def SetPassword(self, request: SetPasswordRequest) -> SetPasswordResponse:
        """Set or remove a user's password; revokes the certificates that the old one was good for."""
        if request.password_hash and not password.is_hash(request.password_hash):
            raise BadRequestError(
                "the password is not hashed as this version of raftswarm does it:",
                Remedy(action="Update the client.", cli="update swarm-cli"),
            )
        hashed = request.password_hash
        if request.password:
            hashed = await self._new_hash(request)
            request = copy_of(request)
            request.password = password.NO_ONE  # the state keeps a fast digest of the request, which could be guessed

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> SetPasswordResponse:
            user = copy_of(find(snapshot, USER, request.user))
            if hashed and user.HasField("oidc"):
                raise RefusedError(
                    f"User {user.spec.annotations.name} logs in by single sign-on, which a password would bypass; "
                    "create another user."
                )
            user.password_hash = hashed
            for certificate in user.certificates:
                if certificate.by_password:
                    user_certificates.revoke(user, certificate, timestamp(changes.wall_ns))
            changes.update(user)
            return SetPasswordResponse()

        return await write(self._store, request, SetPasswordResponse, decide)

    async def _new_hash(self, request: SetPasswordRequest) -> str:
        if request.password_hash:
            raise BadRequestError("The request has both a password and a hash; send one of them.")
        if len(request.password) < password.MIN_LENGTH:
            raise BadRequestError(f"The password is too short: it needs at least {password.MIN_LENGTH} characters.")
        if len(request.password.encode()) > MAX_PASSWORD_BYTES:
            raise BadRequestError(f"The password is too long: it can have up to {MAX_PASSWORD_BYTES} bytes.")
        return await asyncio.wrap_future(self._comparer.submit(password.hash_password, request.password))

    async def Login(self, request: LoginRequest) -> IssueUserCertificateResponse:
        """Issue a certificate for a day to a guest who knows the user's password."""
        hashed = await self._proven(request.user, request.password)
        guest = caller()
        set_caller(replace(guest, id=request.user), method())  # for the audit log

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> IssueUserCertificateResponse:
            user = user_with_password(snapshot, request.user, hashed)
            purpose = f"login from {source_of(guest.address)}"
            answer = self._issued_to(user, request, purpose, _LOGIN_VALIDITY_NS, snapshot, changes)
            user.certificates[-1].by_password = True
            changes.follow(user)  # one needs no permission for what is one's own
            return answer

        return await write(self._store, request, IssueUserCertificateResponse, decide)

    async def _proven(self, name: str, text: str) -> str:
        """The hash that the password of this user matches; DeniedError when it is wrong."""
        if name_error(name, "user") is not None or len(text.encode()) > MAX_PASSWORD_BYTES:
            raise _wrong("this user")
        from_here = f"{name} {source_of(caller().address)}"
        exists = self._store.snapshot.id_of_name(USER.number, name) is not None
        on_name = self._on_users if exists else self._attempts
        if not (self._attempts.try_take(from_here, *_OF_ONE_ADDRESS) and on_name.try_take(name, *_OF_ALL)):
            raise RefusedError(f"There were too many attempts to log in as {name}; try again in a minute.")
        hashed = _hash_of(await self._view(), name)
        if not await self._matches(text, hashed or password.NO_ONE) or not hashed:
            raise _wrong(name)
        self._attempts.refill(from_here)
        return hashed

    async def _matches(self, text: str, hashed: str) -> bool:
        if self._waiting >= _MAX_WAITING:
            raise RefusedError("Too many people are logging in at the moment; try again in a few seconds.")
        self._waiting += 1
        try:
            return await asyncio.get_running_loop().run_in_executor(self._comparer, password.matches, text, hashed)
        finally:
            self._waiting -= 1


def user_with_password(view: View, name: str, hashed: str) -> User:
    """Return a copy of the user, who must still have the password that was compared."""
    if _hash_of(view, name) != hashed:
        raise DeniedError(f"the password of {name} was changed a moment ago")
    return user_certificates.user_to_certify(view, name)


def _hash_of(view: View, name: str) -> str:
    """The hash of the user's password; empty when the user cannot log in with one."""
    user: User | None = view.named(USER, name)
    return "" if user is None or user.spec.disabled else user.password_hash


def _wrong(name: str) -> DeniedError:
    return DeniedError(f"the password is wrong, or {name} cannot log in with one")
