"""Answers the requests to paused routes.

The frontend does that, so they are neither held nor counted for a route: no judgement of errors or of load sees them.
"""

from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from swarm_api.routing_pb2 import RouteAssignment

from swarm_worker.core.proxy.challenges import CHALLENGE_PATTERN
from swarm_worker.core.proxy.clients import UNKNOWN_CLIENT, network_list
from swarm_worker.core.proxy.pages import page_reply
from swarm_worker.core.proxy.syntax import HOST

RETRY_AFTER_S = 60
_PLAIN_REPLY = r'content-type text/plain string "503 The site is paused for now.\n" hdr cache-control no-store'
_IS_CHALLENGE = f"{{ path -m reg '{CHALLENGE_PATTERN}' }}"


class Pauses(NamedTuple):
    """The frontend's rules, which need req.route and the true client's address, and the files that they refer to."""

    rules: list[str]
    files: dict[str, str]


class _Pause(NamedTuple):
    host: str
    reply: str
    allowed: str  # the text of a list


def pauses_of(routes: Iterable[RouteAssignment]) -> Pauses:
    """Write one rule for all routes that are paused alike."""
    alike: dict[_Pause, list[str]] = defaultdict(list)
    for assigned in routes:
        for rule in assigned.pauses:
            reply = page_reply(rule.page or assigned.route.error_page.content) or _PLAIN_REPLY
            alike[_Pause(rule.host, reply, network_list(rule.allowed_addresses))].append(assigned.id)
    pauses = Pauses([], {})
    for number, pause in enumerate(sorted(alike, key=lambda pause: (not pause.host, "*" in pause.host))):
        routes_file, allowed_file = f"paused{number}.list", f"allowed{number}.list"
        pauses.files[routes_file] = "".join(f"{route_id}\n" for route_id in alike[pause])
        pauses.files[allowed_file] = pause.allowed
        # An old process leaves the answer to the current one.
        is_concerned = f"{{ var(req.route) -m str -f {routes_file} }}{_host_condition(pause.host)} !{{ stopping }}"
        # The challenge of a host for which the cluster orders no certificate goes on to its tasks.
        reasons = (f"!{{ src -f {allowed_file} }}", f"{{ src {UNKNOWN_CLIENT} }}")
        answer = f"http-request return status 503 {pause.reply} hdr retry-after {RETRY_AFTER_S}"
        pauses.rules.extend(f"{answer} if {is_concerned} !{_IS_CHALLENGE} {reason}" for reason in reasons)
    return pauses


def _host_condition(host: str) -> str:
    if not HOST.fullmatch(host):
        return ""
    method = "end" if host.startswith("*") else "str"
    return f" {{ req.fhdr(host),field(1,:),lower,rtrim(.) -m {method} -- {host.removeprefix('*')} }}"
