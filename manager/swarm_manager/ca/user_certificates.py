"""Certificates of people: each one is remembered with its user in the state, and only those are admitted.

So a certificate can be revoked at once, and one that was signed with a stolen key of the CA is of no use.
"""

from collections.abc import Iterable

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.ids import new_id
from swarm_api.kinds import USER
from swarm_api.objects_pb2 import User, UserCertificate
from swarm_api.security.identity import fingerprint, load_certificate
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.access.oidc import lapse
from swarm_manager.core.access.subjects import ADMIN
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.errors import BadRequestError, DeniedError, NotFoundError, RefusedError

_CREATE = Remedy(
    action="Have a new certificate issued.",
    cli="create a new context with 'swarm-cli context create' on a manager",
    rpc="IssueUserCertificate",
)


MAX_CERTIFICATES = 200

#: The user that exists from the beginning, with no certificate yet.
INITIAL_USER = "admin"


def new_admin(name: str) -> User:
    """A user who may do everything, without certificates."""
    user = User(id=new_id())
    user.spec.annotations.name = name
    user.spec.roles.add(role=ADMIN)
    return user


def user_to_certify(view: View, name: str) -> User:
    """A copy of the user; NotFoundError when there is none."""
    user = view.named(USER, name)
    if user is None:
        raise NotFoundError(
            f"There is no user {name!r}",
            Remedy(
                action="Create the user.",
                cli=f"create it with 'swarm-cli user create {name}'",
                rpc="CreateUser",
                target=name,
            ),
        )
    return copy_of(user)


def remember(user: User, certificate_pem: bytes, name: str, now: Timestamp) -> None:
    """Add a certificate that was issued to the user, and drop those that ended.

    `name` says what it is for.  RefusedError when the user has too many.
    """
    kept = [one for one in user.certificates if ns(one.ends_at) > ns(now)]
    count = sum(record.kind == UserCertificate.KIND_CERTIFICATE for record in kept)
    if count >= MAX_CERTIFICATES:
        raise RefusedError(
            f"User {user.spec.annotations.name} has {count} certificates and tokens that have not ended; "
            "wait until one has, or create another user."
        )
    made = UserCertificate(fingerprint=fingerprint(certificate_pem), name=name, issued_at=now)
    made.ends_at.FromDatetime(load_certificate(certificate_pem).not_valid_after_utc)
    del user.certificates[:]
    user.certificates.extend([*kept, made])


def find_certificate(users: Iterable[User], fingerprint: str) -> tuple[User, UserCertificate]:
    """A copy of the user who has the certificate with this fingerprint or prefix of it, and the certificate in it."""
    found = [
        (user, index)
        for user in users
        for index, one in enumerate(user.certificates)
        if fingerprint and one.fingerprint.startswith(fingerprint.lower())
    ]
    if not found:
        raise NotFoundError(
            f"There is no certificate or token {fingerprint!r}",
            Remedy(
                action="Choose one of the users' certificates and tokens.",
                cli="'swarm-cli token ls' lists them",
                rpc="ListUsers",
            ),
        )
    if len(found) > 1:
        raise BadRequestError(f"{fingerprint!r} means {len(found)} certificates: give more of it.")
    changed = copy_of(found[0][0])
    return changed, changed.certificates[found[0][1]]


def revoke(user: User, certificate: UserCertificate, now: Timestamp) -> bool:
    """Revoke a certificate with its renewals, login links and web sessions. Return whether any was still valid."""
    first = certificate.renews or certificate.fingerprint
    valid = [
        record
        for record in user.certificates
        if first in (record.fingerprint, record.renews, record.made_by) and not record.HasField("revoked_at")
    ]
    for one in valid:
        one.revoked_at.CopyFrom(now)
    return bool(valid)


def refusal(view: View, user_name: str, certificate_fingerprint: str, now_ns: int) -> DeniedError | None:
    """Why the state does not admit this user's certificate; None: it does."""
    user = view.named(USER, user_name)
    if user is None:
        return DeniedError(f"there is no user {user_name!r} in this cluster")
    known = next((one for one in user.certificates if one.fingerprint == certificate_fingerprint), None)
    if user.spec.disabled:
        return DeniedError(f"the user {user_name} is disabled")
    if known is None:
        return DeniedError(f"the cluster did not issue this certificate of {user_name}, or has forgotten it:", _CREATE)
    if known.HasField("revoked_at"):
        return _revoked(user_name, known)
    return lapse(view, user, now_ns)


def _revoked(user_name: str, certificate: UserCertificate) -> DeniedError:
    """Advise the way by which the user got what was revoked."""
    if certificate.name.partition(" ")[0] == "token":  # as `token create` names it
        cli = f"have a new one made with 'swarm-cli token create --user {user_name}'"
        remedy = Remedy(action="Have a new token made.", cli=cli, rpc="IssueUserCertificate")
        return DeniedError(f"this token of {user_name} was revoked:", remedy)
    remedy = _CREATE
    if certificate.by_password:
        remedy = Remedy(action="Log in again.", cli=f"log in again with 'swarm-cli login --user {user_name} MANAGER'")
    return DeniedError(f"this certificate of {user_name} was revoked:", remedy)
