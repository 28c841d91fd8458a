"""Join tokens with an end or a number of uses, next to the two that are printed (`printed_tokens.py`).

The state has only what recognises a holder: the certificate of the small CA that both sides derive from the token's
secret (`swarm_api.security.identity`).  The token itself is shown once.
"""

from datetime import datetime, timedelta

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import JoinTokens, LimitedToken, RootCa
from swarm_api.security.identity import (
    JOINER_MANAGER,
    JOINER_WORKER,
    is_signed_by,
    joiner_anchor,
    load_certificate,
    make_token,
    utc_now,
)
from swarm_api.security.join_token import JoinToken
from swarm_api.types_pb2 import NodeRole, Remedy

from swarm_manager.ca import pki
from swarm_manager.core.state.times import ns
from swarm_manager.errors import DeniedError

MAX_TOKENS = 100  # each is a CA that TLS compares joiners' certificates with
_ID_DIGITS = 8


def joiner_role(role: "NodeRole.ValueType") -> str:
    """How a holder of a token for this role calls."""
    return JOINER_MANAGER if role == NodeRole.NODE_ROLE_MANAGER else JOINER_WORKER


def create(
    root: RootCa, role: "NodeRole.ValueType", now: datetime, valid_for: timedelta | None, uses: int | None
) -> tuple[LimitedToken, str]:
    """Add a token; returns it as the state has it, and its text."""
    secret = pki.new_secret()
    token = add(root, secret, role, now)
    if uses is not None:
        token.uses_left = uses
    if valid_for is not None:
        token.ends_at.FromDatetime(now + valid_for)
    return token, str(make_token(root.certificate_pem, secret))


def add(root: RootCa, secret: str, role: "NodeRole.ValueType", now: datetime) -> LimitedToken:
    """Admit the holders of this secret, so far without any limit."""
    anchor_pem = joiner_anchor(secret, joiner_role(role), now)
    token = root.limited_tokens.add(id=new_id()[:_ID_DIGITS], role=role, anchor_pem=anchor_pem)
    token.created_at.FromDatetime(now)
    return token


def drop_used_up(root: RootCa, now: Timestamp) -> None:
    """Remove the tokens that admit no one any more."""
    kept = [token for token in root.limited_tokens if not _refusal(token, now)]
    del root.limited_tokens[:]
    root.limited_tokens.extend(kept)


def use(root: RootCa, certificate_pem: bytes, now: Timestamp) -> bool:
    """Count a use of the token that a joiner's certificate is from; whether `root` has changed.

    DeniedError when the token may not be used any more.
    """
    token = find(root, certificate_pem, now)
    if token is None or not token.HasField("uses_left"):
        return False
    token.uses_left -= 1
    return True


def find(root: RootCa, certificate_pem: bytes, now: Timestamp) -> LimitedToken | None:
    """The token that a joiner's certificate is from; None: one of the printed pair.

    DeniedError when it has ended, or is not there any more: it may have been removed since the caller was admitted.
    """
    leaf = load_certificate(certificate_pem)
    for token in root.limited_tokens:
        if is_signed_by(leaf, load_certificate(token.anchor_pem)):
            if why := _refusal(token, now):
                raise _denied(why)
            return token
    if not any(is_signed_by(leaf, load_certificate(anchor)) for anchor in printed_anchors(root).values()):
        raise _denied("was revoked")
    if _has_ended(root.join_tokens, now):
        raise _denied("has ended")
    return None


def printed_anchors(root: RootCa) -> dict[str, bytes]:
    """What recognises the holders of the two printed tokens, by how they call."""
    printed = {JOINER_WORKER: root.join_tokens.worker, JOINER_MANAGER: root.join_tokens.manager}
    now = utc_now()
    return {role: joiner_anchor(JoinToken.parse(text).secret, role, now) for role, text in printed.items()}


def _denied(why: str) -> DeniedError:
    cli = "get another one with 'swarm-cli join-token worker' (or 'manager') on a manager"
    return DeniedError(f"the join token {why}:", Remedy(action="Get another join token.", cli=cli, rpc="GetJoinTokens"))


def _has_ended(token: LimitedToken | JoinTokens, now: Timestamp) -> bool:
    return token.HasField("ends_at") and ns(token.ends_at) <= ns(now)


def _refusal(token: LimitedToken, now: Timestamp) -> str:
    if _has_ended(token, now):
        return "has ended"
    return "was used as often as it may be" if token.HasField("uses_left") and not token.uses_left else ""
