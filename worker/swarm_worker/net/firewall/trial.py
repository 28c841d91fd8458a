"""Asks the kernel whether it would take the node's rules. `nft --check` commits nothing."""

import re

from swarm_api.defaults import API_PORT, VXLAN_PORT

from swarm_worker.net.errors import CommandError
from swarm_worker.net.families import FAMILIES, IPV4, Family
from swarm_worker.net.firewall import forwarding, guard, ingress, port_rules, proxy_targets, virtual_ips
from swarm_worker.net.firewall.nftables import Rules, Targets, by_hash, takes_only_hash
from swarm_worker.net.kernel.commands import run
from swarm_worker.net.kernel.local_node import goes_without_bridge_rules
from swarm_worker.net.kernel.sysctl import has_ipv6

_MARKED = re.compile(r":(\d+):(\d+)-(\d+): Error: ")  # a line, and its first and last column


def refused_for_all_networks() -> list[str]:
    """Return what nft refuses of the rules that every network needs. Raises CommandError if it cannot ask."""
    if refused := _refused_of(_samples(IPV4, affinity=False)):
        return refused
    if not goes_without_bridge_rules() and _refused_of([port_rules.Senders(frozenset()).full()]):
        return ["the rules for bridges (its family `bridge`)"]  # nft marks only the names of our chains
    return []


def refused_for_some_networks() -> list[str]:
    """Return the same of the rules for routes, affinity and IPv6."""
    tables = [proxy_targets.ProxyTargets(frozenset(), VXLAN_PORT).full()]
    for family in FAMILIES if has_ipv6() else (IPV4,):
        tables += _samples(family, affinity=True)
    return _refused_of(tables)


def _samples(family: Family, *, affinity: bool) -> list[str]:
    address = "192.0.2.1" if family is IPV4 else "2001:db8::1"
    none: frozenset[str] = frozenset()
    samples: list[Rules] = [
        guard.Guard(none, VXLAN_PORT, frozenset({API_PORT}), family=family),
        forwarding.Forwarding(none, none, none, family=family),
        virtual_ips.VirtualIps(none, {("bridge", address): Targets((address,), affinity)}, {}, family),
        ingress.Ports({("tcp", 80): Targets((f"{address} . 80",))}, frozenset(), frozenset(), none, family),
    ]
    tables = [rules.full() for rules in samples]
    return [by_hash(table, family.nft) for table in tables] if takes_only_hash(family.nft) else tables


def _refused_of(tables: list[str]) -> list[str]:
    """Try all tables at once, and then each: a refusal counts only if it comes twice."""
    tables = [table.replace(" sw_", " trial_sw_") for table in tables]  # apart from those in use
    if not _refused("".join(tables)):
        return []
    return list(dict.fromkeys(f"`{part}`" for table in tables for part in _refused(table)))


def _refused(commands: str) -> list[str]:
    try:
        run(["nft", "--check", "-f", "-"], commands)
    except CommandError as error:
        places = [[int(number) for number in found] for found in _MARKED.findall(error.stderr)]
        if not places:
            raise
        lines = commands.splitlines()
        if places[0][0] == 1:  # all other errors follow from the missing table
            return [" ".join(lines[0].split()[:2])]
        return [(lines[line - 1][first - 1 : last] or lines[line - 1]).strip() for line, first, last in places]
    return []
