"""Keeps the containers of a rehearsal from reaching anything but each other.

    forward   from the overlays and the engine's default network: into those networks, or as the answer to a visitor
    input     the same for the node's own programs, which might pass mail or requests on. The resolver is open, and
              asks no other name server (dns/names.py)

`core/rehearsal.py` holds back the tasks that would pass neither chain.
"""

from dataclasses import dataclass

from swarm_api.naming import BRIDGE_PREFIX

from swarm_worker.net.families import FAMILIES, IPV4, Family
from swarm_worker.net.firewall.nftables import Rules, Table
from swarm_worker.net.kernel.sysctl import has_ipv6
from swarm_worker.net.plan import NetworkPlan

TABLE = "sw_rehearsal"
DEFAULT_BRIDGE = "docker0"
_OVERLAYS = f'"{BRIDGE_PREFIX}*"'
_CLOSED = (_OVERLAYS, f'"{DEFAULT_BRIDGE}"')


@dataclass(frozen=True)
class NoWayOut(Rules):
    """The contents of the table."""

    family: Family

    def full(self) -> str:
        ip = self.family.nft
        to_resolver = f"iifname {_OVERLAYS} meta l4proto {{ tcp, udp }} th dport 53 fib daddr . iif type local accept"
        return "\n".join(
            [
                f"table {ip} {TABLE}",
                f"delete table {ip} {TABLE}",
                f"table {ip} {TABLE} {{",
                "  chain only_answers {",
                "    ct direction reply accept",
                "    meta l4proto tcp reject with tcp reset",
                "    reject",
                "  }",
                "  chain forward {",
                "    type filter hook forward priority -20;",
                *(f"    oifname {bridges} accept" for bridges in _CLOSED),
                *(f"    iifname {bridges} goto only_answers" for bridges in _CLOSED),
                "  }",
                "  chain input {",
                "    type filter hook input priority -20;",
                "    meta l4proto { icmp, ipv6-icmp } accept",
                *([f"    {to_resolver}"] if self.family is IPV4 else []),
                *(f"    iifname {bridges} goto only_answers" for bridges in _CLOSED),
                "  }",
                "}",
                "",
            ]
        )

    def change(self, old: Rules) -> str:
        return "" if self == old else self.full()


class RehearsalWall:
    """Keeps the table of each IP version for as long as the cluster is a rehearsal."""

    def __init__(self) -> None:
        self._tables = {family: Table(TABLE, family.nft) for family in FAMILIES}
        self._may_exist = True  # from an earlier worker
        self.stands = False

    def apply(self, plan: NetworkPlan, *, confirmed: bool, full: bool) -> None:
        """Write or remove the tables. Saved assignments may be lost, so only a leader's open the way out.

        Raises CommandError.
        """
        families = FAMILIES if has_ipv6() else (IPV4,)
        if plan.is_rehearsal:
            self._may_exist = True
            try:
                for family in families:
                    self._tables[family].apply(NoWayOut(family), verify=full)
            finally:
                self.stands = all(self._tables[family].is_written for family in families)
        elif confirmed and self._may_exist:
            self.stands = False
            for family in families:
                self._tables[family].remove()
            self._may_exist = False
