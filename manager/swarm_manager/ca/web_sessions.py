"""Sessions of the web page, and the one-time links that start them.

Theory of operation
    Both are records among their user's certificates, with the digest of a secret as the fingerprint. So they are
    listed, audited and revoked as certificates are, and every manager knows them.

    The manager that a browser talks to turns the secret into a `WebProof`, which takes a certificate's place from there
    on, also in a forwarded call. Anyone may know a proof: it counts only from a manager (`rpc/caller_proof.py`).
"""

import hashlib
import secrets
from dataclasses import dataclass

from swarm_api.objects_pb2 import User, UserCertificate

from swarm_manager.core.access.oidc import lapse
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns, timestamp
from swarm_manager.errors import DeniedError

SESSION, LINK = UserCertificate.KIND_WEB_SESSION, UserCertificate.KIND_LOGIN_LINK
SESSION_NS = 7 * 86_400 * SECOND_NS
LINK_NS = 600 * SECOND_NS
#: A user has at most this many sessions, and as many links. One more takes the place of the oldest.
MAX_OF_A_KIND = 50
SESSION_ENDED = "Your session has ended; log in again."

_PROOF_PREFIX = b"web "
_MAX_ID_LENGTH = 64
_LINK_NAME, _SESSION_NAME = "login link", "web session"


@dataclass(frozen=True, slots=True)
class WebProof:
    """Names the record whose secret a browser has shown. There may be no such record."""

    kind: int
    fingerprint: str
    user_id: str

    @staticmethod
    def of_secret(kind: int, user_id: str, secret: str) -> "WebProof":
        """Digest a secret with its kind and user, so that no one can choose the fingerprint of another record."""
        digest = hashlib.sha256(f"raftswarm web {kind} {user_id} {secret}".encode(errors="replace"))
        return WebProof(kind, digest.hexdigest(), user_id[:_MAX_ID_LENGTH])

    @staticmethod
    def of_link(link: str) -> "WebProof":
        """Digest what `new_link` returned."""
        user_id, _, secret = link.partition(".")
        return WebProof.of_secret(LINK, user_id, secret)

    def encode(self) -> bytes:
        """Return the proof as a `Caller` carries it."""
        return _PROOF_PREFIX + f"{self.kind} {self.fingerprint} {self.user_id}".encode(errors="replace")

    @staticmethod
    def decode(proof: bytes) -> "WebProof | None":
        """Reverse `encode`. Return None for a certificate."""
        if not proof.startswith(_PROOF_PREFIX):
            return None
        kind, fingerprint, user_id = proof.removeprefix(_PROOF_PREFIX).decode().split(" ", 2)
        return WebProof(int(kind), fingerprint, user_id)


def record_of(user: User | None, fingerprint: str) -> UserCertificate | None:
    """Return the user's record with this fingerprint, valid or not."""
    records = () if user is None else user.certificates
    return next((record for record in records if record.fingerprint == fingerprint), None)


def is_over(record: UserCertificate, now_ns: int) -> bool:
    """Tell whether the record was revoked or has expired. No later commit makes it valid again."""
    return record.HasField("revoked_at") or ns(record.ends_at) <= now_ns


def find(view: View, proof: WebProof, now_ns: int) -> tuple[User, UserCertificate]:
    """Return the user and the record of a valid session or link. Raise DeniedError for any other."""
    user = view.users.get(proof.user_id)
    record = record_of(user, proof.fingerprint)
    if user is None or record is None or is_over(record, now_ns):
        if proof.kind == LINK:
            raise DeniedError("This login link has been used, has expired or is incomplete; get a new one.")
        raise DeniedError(SESSION_ENDED)
    if user.spec.disabled:
        raise DeniedError(f"The user {user.spec.annotations.name} is disabled.")
    if refusal := lapse(view, user, now_ns):
        raise refusal
    return user, record


def new_link(user_id: str) -> str:
    """Return the secret of a new link. It ends in a letter or digit, so that terminals take all of it for the URL."""
    return f"{user_id}.{secrets.token_hex(16)}"


def add_link(
    user: User, link: str, *, now_ns: int, origin: str, session_ends_ns: int, made_by: str = ""
) -> UserCertificate:
    """Record a link with its user. `origin` tells people who made it; `made_by` is revoked together with it."""
    record = UserCertificate(
        kind=LINK,
        fingerprint=WebProof.of_link(link).fingerprint,
        name=f"{_LINK_NAME} by {origin}",
        ends_at=timestamp(min(now_ns + LINK_NS, session_ends_ns)),
        session_ends_at=timestamp(session_ends_ns),
        made_by=made_by,
    )
    return _add(user, record, now_ns)


def start_by_link(user: User, link: UserCertificate, fingerprint: str, source: str, now_ns: int) -> UserCertificate:
    """Replace one of the user's links with its session, for a browser at the address `source`."""
    session = UserCertificate(
        kind=SESSION,
        fingerprint=fingerprint,
        name=f"{_SESSION_NAME} from {source}{link.name.removeprefix(_LINK_NAME)}",
        ends_at=link.session_ends_at,
        made_by=link.made_by,
    )
    user.certificates.remove(link)
    return _add(user, session, now_ns)


def start_by_password(user: User, fingerprint: str, source: str, now_ns: int) -> UserCertificate:
    """Record a session that ends when the password changes, for a browser at the address `source`."""
    session = UserCertificate(
        kind=SESSION,
        fingerprint=fingerprint,
        name=f"{_SESSION_NAME} from {source} by password",
        ends_at=timestamp(now_ns + SESSION_NS),
        by_password=True,
    )
    return _add(user, session, now_ns)


def _add(user: User, new: UserCertificate, now_ns: int) -> UserCertificate:
    """Append a record. Drop those of its kind that are over, and the oldest beyond the limit."""
    new.issued_at.CopyFrom(timestamp(now_ns))
    valid = [record for record in user.certificates if record.kind == new.kind and not is_over(record, now_ns)]
    newest = {record.fingerprint for record in valid[1 - MAX_OF_A_KIND :]}
    kept = [record for record in user.certificates if record.kind != new.kind or record.fingerprint in newest]
    del user.certificates[:]
    user.certificates.extend([*kept, new])
    return new


def kept_after_rotation(user: User, began_ns: int) -> list[UserCertificate]:
    """Return the records that outlast a rotation of the CA which began at this time.

    Older certificates end with their CA. Sessions and links need none, and end only if what made them does.
    """
    certificates = [record for record in user.certificates if record.kind == UserCertificate.KIND_CERTIFICATE]
    makers = {record.renews or record.fingerprint for record in certificates if ns(record.issued_at) >= began_ns}

    def is_kept(record: UserCertificate) -> bool:
        if record.kind == UserCertificate.KIND_CERTIFICATE:
            return ns(record.issued_at) >= began_ns
        return not record.made_by or record.made_by in makers

    return list(filter(is_kept, user.certificates))
