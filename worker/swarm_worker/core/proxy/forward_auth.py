"""Forward authentication: a route asks a service about each request.

An action in Lua sends the question to a private frontend, the relay. Behind it the service has a backend of its own, so
its tasks are balanced and replaced like those of a route. A request passes only if the action has run to its end.
"""

import hashlib
import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from swarm_api.routing._auth_address import SIGN_IN_PAGE, SIGN_IN_STATUS, parse_auth_address
from swarm_api.routing_pb2 import ForwardAuth, Route, RouteAssignment

from swarm_worker.core.proxy.forward_auth_script import ACTIONS
from swarm_worker.core.proxy.handover import hold_ms
from swarm_worker.core.proxy.pages import page_file, page_reply
from swarm_worker.core.proxy.plan import Machine, UnusableError
from swarm_worker.core.proxy.syntax import NAME, TOKEN, checked, lua, milliseconds, section, word

_TIMEOUT_MS = 30_000
_BACKEND_HEADER = "raftswarm-auth-backend"
_HEADER_VALUE = re.compile(r"[^\x00-\x1f\x7f]*")
_ERRORS = {502: "gave no valid answer", 503: "is not available", 504: "did not answer in time"}


class Question(NamedTuple):
    """Whom a route asks, and how."""

    service: RouteAssignment  # as a route to it, whose id names the backend; routes that ask alike share that
    backend_text: str
    settings: dict[str, object]  # for the action


def question_of(assigned: RouteAssignment) -> Question:
    """Return the question of a route with forward authentication, or raise UnusableError."""
    auth = assigned.route.forward_auth
    try:
        address = parse_auth_address(auth.address)
    except ValueError:
        raise UnusableError("the address of its forward authentication is not valid") from None
    service_id = checked(assigned.auth_service_id, NAME, "the id of its authentication service")
    timeout_ms = milliseconds(auth.timeout, _TIMEOUT_MS)
    page = assigned.route.error_page.content
    identity = f"{service_id} {address.port} {address.uses_tls} {timeout_ms}{page_file(page)}"
    backend = "auth." + hashlib.sha256(identity.encode()).hexdigest()[:32]
    route = Route(port=address.port, protocol=Route.PROTOCOL_HTTPS if address.uses_tls else Route.PROTOCOL_HTTP)
    settings: dict[str, object] = {
        "backend": backend,
        "target": address.target,
        "set_headers": _set_headers(auth) | {"host": address.authority, _BACKEND_HEADER: backend},
        "request_headers": [_name_pattern(name) for name in auth.request_headers or ["*"]],
        "identity_headers": [_name_pattern(name) for name in auth.identity_headers],
        "cookies": {name: _cookie_variable(number) for number, name in enumerate(auth.cookies)},
        "sign_in_page": checked(auth.sign_in_page, SIGN_IN_PAGE, "its sign-in page"),
        "sign_in_statuses": _sign_in_statuses(auth) if auth.sign_in_page else {},
        "timeout_ms": timeout_ms,
        "hold_ms": hold_ms(assigned.route),
    }
    return Question(RouteAssignment(id=backend, route=route), _backend_text(backend, timeout_ms, page), settings)


def auth_rules(route_id: str, route: Route) -> Iterator[str]:
    """Yield the rules with which a backend admits only the requests that the service allows."""
    if not route.HasField("forward_auth"):
        return
    yield f"http-request lua.ask_service {route_id}"
    yield "http-request use-service lua.pass_refusal if { var(req.auth) -m str refused }"
    unavailable = _error_page(503, route.error_page.content)
    yield f"http-request deny deny_status 503 {unavailable} unless {{ var(req.auth) -m str admitted }}"
    for variable in map(_cookie_variable, range(len(route.forward_auth.cookies))):
        yield f"http-after-response add-header set-cookie %[var({variable})] if {{ var({variable}) -m found }}"


def relay_section(machine: Machine, threads: int) -> str:
    """Write the frontend that takes the questions, also those of older processes."""
    directives = [
        f"bind {_relay_socket(machine)} mode 600 thread 1-{threads}",
        f"http-request set-var(req.backend) req.fhdr({_BACKEND_HEADER})",
        f"http-request del-header {_BACKEND_HEADER}",
        "use_backend %[var(req.backend)]",
    ]
    return section("frontend auth.relay", directives)


def auth_script(machine: Machine, questions: Iterable[tuple[str, Question]]) -> str:
    """Return what the script needs for these questions, each with the id of its route."""
    settings = {route_id: question.settings for route_id, question in questions}
    return f'local RELAY = "{_relay_socket(machine)}"\nlocal QUESTIONS = {lua(settings)}\n{ACTIONS}'


def _backend_text(name: str, timeout_ms: int, page: bytes) -> str:
    directives = [
        "http-reuse always",  # each question is the first on its connection to the relay
        "retry-on conn-failure",
        f"timeout server {timeout_ms}",
        *(f"http-error status {status} {_error_page(status, page)}" for status in _ERRORS),
    ]
    return section(f"backend {name}", directives)


def _set_headers(auth: ForwardAuth) -> dict[str, str]:
    return {
        checked(name, TOKEN, "a header's name").lower(): checked(value, _HEADER_VALUE, "a header")
        for name, value in sorted(auth.set_headers.items())
    }


def _sign_in_statuses(auth: ForwardAuth) -> dict[int, int]:
    """Return the status that the sign-in page gets, by that of the refusal."""
    parts = (checked(text, SIGN_IN_STATUS, "a status").partition(":") for text in auth.sign_in_statuses or ["401"])
    return {int(old): int(new or old) for old, _, new in parts}


def _name_pattern(name: str) -> str:
    """Write a header's name, with an optional * at either end, as a pattern of Lua for its plain spelling."""
    start = "" if name.startswith("*") else "^"
    end = "" if name.endswith("*") else "$"
    return start + re.sub("[^a-z0-9]", "%-", name.strip("*").lower()) + end


def _cookie_variable(number: int) -> str:
    return f"txn.auth_cookie_{number}"


def _error_page(status: int, page: bytes) -> str:
    return (
        page_reply(page)
        or rf'content-type text/plain string "{status} The authentication service {_ERRORS[status]}.\n"'
    )


def _relay_socket(machine: Machine) -> str:
    return f"unix@{word(machine.directory)}/auth.sock"
