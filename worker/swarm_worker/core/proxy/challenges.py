"""Who answers an ACME challenge: the proxy, or the route of a host for which the cluster orders nothing.

The proxy also answers for unknown hosts, because the CA may come before a new route has reached this node.
"""

from collections.abc import Iterable, Iterator

from swarm_api.routing_pb2 import ProxyAssignment, Route

from swarm_worker.core.proxy.syntax import HOST, NAME

_PATH = "/.well-known/acme-challenge/"
CHALLENGE_PATTERN = rf"^{_PATH}[\w-]+$"
_MAP = "challenges.map"


def challenge_files(proxy: ProxyAssignment, routes: Iterable[Route]) -> dict[str, str]:
    """Return the file that `challenge_rules` refers to, if it needs one."""
    if not proxy.hosts_without_acme:
        return {}
    answerers = {host: "proxy" for route in routes for host in route.hosts}
    answerers.update(dict.fromkeys(proxy.hosts_without_acme, "route"))
    return {_MAP: "".join(f"{host} {answerers[host]}\n" for host in sorted(filter(HOST.fullmatch, answerers)))}


def challenge_rules(proxy: ProxyAssignment, answer: str) -> Iterator[str]:
    """Yield the frontend's rules. `answer` begins a rule that returns text."""
    if not NAME.fullmatch(proxy.acme_thumbprint):
        return
    condition = f"{{ path_beg {_PATH} }} {{ path -m reg '{CHALLENGE_PATTERN}' }}"
    if proxy.hosts_without_acme:
        host = "req.fhdr(host),field(1,:),lower"
        wildcard = f"""{host},'regsub("^[^.]+","*")'"""
        # A lookup that finds nothing leaves the variable as it is, so a host's own entry wins over its wildcard's.
        for name in (wildcard, host):
            yield f"http-request set-var(req.answerer) {name},map_str({_MAP}) if {{ path_beg {_PATH} }}"
        condition += " !{ var(req.answerer) -m str route }"
    yield f"{answer} lf-string %[path,field(4,/)].{proxy.acme_thumbprint} if {condition}"
