"""How a browser keeps the secret of its session: one half in a cookie, the other in the page's storage.

Theory of operation
    Scripts cannot read the cookie, but browsers send it to every HTTPS port of the host, and so to applications that
    are published on a manager. Storage belongs to one port. So the page keeps a random key there and sends it with each
    request, and only cookie and key together make the secret.

    The cookie's name is derived from the key. Pages on two ports of one host thus do not overwrite each other's cookie.
"""

import hashlib
import re
from typing import Any

from aiohttp import hdrs, web

from swarm_manager.ca.web_sessions import SESSION, WebProof

KEY_HEADER = "X-Session-Key"
_KEY = re.compile(r"[0-9a-f]{64}")
# A link from another site works all the same: the page's files need no session, and its own requests are same-site.
_ATTRIBUTES: dict[str, Any] = {"path": "/", "secure": True, "httponly": True, "samesite": "Strict"}


def key_of(request: web.Request) -> str | None:
    """Return the page's key. A WebSocket cannot have headers of its own, so it offers the key as a subprotocol."""
    key = request.headers.get(KEY_HEADER) or request.headers.get(hdrs.SEC_WEBSOCKET_PROTOCOL, "").partition("key.")[2]
    return key if _KEY.fullmatch(key) else None


def session_secret(key: str, cookie_secret: str) -> str:
    """Join the two halves."""
    return key + cookie_secret


def session_of(request: web.Request) -> WebProof | None:
    """Return the session that the request claims, or None unless it has both halves."""
    key = key_of(request)
    if key is None:
        return None
    # Not `request.cookies`: a malformed cookie of another application on this host must not hide ours.
    found = re.search(rf"(?:^|;) *{_name(key)}=(\w+)\.(\w+)", ";".join(request.headers.getall(hdrs.COOKIE, ())))
    return None if found is None else WebProof.of_secret(SESSION, found[1], session_secret(key, found[2]))


def set_cookie(response: web.StreamResponse, key: str, user_id: str, cookie_secret: str, valid_for_s: int) -> None:
    """Have the browser keep the cookie's half of a session."""
    response.set_cookie(_name(key), f"{user_id}.{cookie_secret}", max_age=valid_for_s, **_ATTRIBUTES)


def delete_cookie(response: web.StreamResponse, key: str) -> None:
    """Have the browser forget it."""
    response.set_cookie(_name(key), "", max_age=0, **_ATTRIBUTES)


def _name(key: str) -> str:
    return f"__Host-raftswarm-{hashlib.sha256(key.encode()).hexdigest()[:12]}"
