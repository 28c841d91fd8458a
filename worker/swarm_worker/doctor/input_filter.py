"""Whether the machine's firewalls drop a packet that it receives, by the rules that are in the kernel.

ufw and firewalld write such rules, too.  Only protocol, port, interface and connection state are understood.  Any other
condition, such as a source address, may or may not hold, and a packet counts as dropped only if it is either way.
So `join` refuses no machine that would work, and probes from other nodes find the rest.
"""

import shlex
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any, NamedTuple

from swarm_worker.net.families import Family
from swarm_worker.net.firewall.ruleset import Ruleset
from swarm_worker.net.kernel.commands import is_installed, run

_VERDICTS = {"accept": "accept", "drop": "drop", "reject": "drop", "return": "return"}
_IPTABLES_FIELDS = {
    "-p": "protocol",
    "-i": "interface",
    "--dport": "port",
    "--dports": "port",
    "--ctstate": "state",
    "--state": "state",
}
_NFT_FIELDS = {
    "l4proto": "protocol",
    "protocol": "protocol",
    "nexthdr": "protocol",
    "iif": "interface",
    "iifname": "interface",
    "dport": "port",
    "state": "state",
    "status": "status",
}
_MODULES = ("tcp", "udp", "multiport", "conntrack", "state", "comment")  # whose options say all that they match
_PROTOCOLS = ("tcp", "udp", "sctp", "icmp", "icmpv6")


class Packet(NamedTuple):
    """The first packet of a connection."""

    protocol: str
    port: int
    interface: str
    state: str = "new"
    status: str = "not translated"


class _Condition(NamedTuple):
    field: str = ""  # of a Packet; empty: not understood
    values: tuple[str | range, ...] = ()
    negated: bool = False

    def excludes(self, packet: Packet) -> bool:
        if not self.field:
            return False
        have = getattr(packet, self.field)
        return self.negated == any(
            have in one if isinstance(one, range) else fnmatchcase(str(have), one) for one in self.values
        )


class _Rule(NamedTuple):
    conditions: list[_Condition]
    verdict: str  # accept, drop, return; jump or goto
    target: str = ""


@dataclass
class InputChain:
    """A chain that all received packets pass, with the chains of its table."""

    table: str  # `inet filter`; `iptables` or `ip6tables` for theirs
    name: str
    policy: str = "accept"
    chains: dict[str, list[_Rule]] = field(default_factory=dict)

    def drops(self, packet: Packet) -> bool:
        """Whether the packet is dropped for certain."""
        return {self.policy if one == "return" else one for one in self._verdicts(self.name, packet)} == {"drop"}

    def _verdicts(self, chain: str, packet: Packet) -> set[str]:
        """All ways in which the packet may leave a chain. The kernel allows no loops."""
        found: set[str] = set()
        for rule in self.chains.get(chain, ()):
            if any(condition.excludes(packet) for condition in rule.conditions):
                continue
            verdicts = self._verdicts(rule.target, packet) if rule.target else {rule.verdict}
            continues = rule.verdict == "jump" and "return" in verdicts
            found |= verdicts - {"return"} if continues else verdicts
            if not continues and all(condition.field for condition in rule.conditions):
                return found
        return found | {"return"}


def input_chains(family: Family) -> Iterator[InputChain]:
    """The chains of other programs for one IP version. Raises CommandError."""
    if is_installed(family.iptables):
        yield _of_iptables(family.iptables, run([family.iptables, "-w", "-S"]))
    ruleset = Ruleset()
    for base in ruleset.find("chain", hook="input", type="filter"):
        is_of_iptables = base["name"] == "INPUT" and base["family"] != "inet"
        if base["family"] in (family.nft, "inet") and not base["table"].startswith("sw_") and not is_of_iptables:
            found = InputChain(f"{base['family']} {base['table']}", base["name"], base["policy"])
            for rule in ruleset.find("rule", family=base["family"], table=base["table"]):
                found.chains.setdefault(rule["chain"], []).extend(_nft_rules(rule["expr"]))
            yield found


def _of_iptables(program: str, listing: str) -> InputChain:
    found = InputChain(program, "INPUT", "drop" if "-P INPUT DROP" in listing else "accept")
    for _, chain, *words in (shlex.split(line) for line in listing.splitlines() if line.startswith("-A ")):
        conditions: list[_Condition] = []
        for before, option, value in zip(["", *words], words, [*words[1:], ""], strict=False):
            if option in ("-j", "-g"):  # LOG and the like are empty chains
                verdict = "accept" if value == "NFQUEUE" else _VERDICTS.get(value.lower())
                jump = _Rule(conditions, "jump" if option == "-j" else "goto", value)
                found.chains.setdefault(chain, []).append(_Rule(conditions, verdict) if verdict else jump)
                break
            if name := _IPTABLES_FIELDS.get(option):
                conditions.append(_Condition(name, tuple(_iptables_values(name, value)), before == "!"))
            elif (
                option.startswith("-")
                and "--comment" not in (before, option)
                and not (option == "-m" and value in _MODULES)
            ):
                conditions.append(_Condition())
    return found


def _iptables_values(name: str, text: str) -> Iterator[str | range]:
    for value in text.split(","):
        if name == "port":
            first, _, last = value.partition(":")
            yield range(int(first), int(last or first) + 1)
        else:
            yield value.replace("+", "*") if name == "interface" else value.lower()


def _nft_rules(statements: list[dict[str, Any]], before: Iterable[_Condition] = ()) -> Iterator[_Rule]:
    """A rule in the form of libnftables-json(5); one with a verdict map is several."""
    conditions = list(before)
    for kind, body in (item for statement in statements for item in statement.items()):
        if kind == "match":
            conditions += _nft_conditions(body["left"], body["op"], body["right"])
        elif kind in _VERDICTS:
            yield _Rule(conditions, _VERDICTS[kind])
        elif kind in ("jump", "goto"):
            yield _Rule(conditions, kind, body["target"])
        elif kind == "vmap" and isinstance(body["data"], dict):
            for key, verdict in body["data"]["set"]:
                yield from _nft_rules([verdict], [*conditions, *_nft_conditions(body["key"], "==", key)])
        elif kind in ("vmap", "queue"):
            yield _Rule(conditions, "accept")
        elif kind not in ("counter", "log"):
            conditions.append(_Condition())


def _nft_conditions(left: Any, operator: str, right: Any) -> Iterator[_Condition]:
    header = left.get("payload") or left.get("meta") or left.get("ct") or {}
    if header.get("protocol") in _PROTOCOLS:
        yield _Condition("protocol", (header["protocol"],))
    elif header.get("protocol") in ("ip", "ip6"):  # only for packets of this version
        yield _Condition()
    name = None if header.get("key") == "protocol" else _NFT_FIELDS.get(header.get("field") or header.get("key", ""))
    values = list(_nft_values(right))
    is_understood = operator in ("==", "!=", "in") and None not in values
    yield _Condition(name, tuple(filter(None, values)), operator == "!=") if name and is_understood else _Condition()


def _nft_values(data: Any) -> Iterator[str | range | None]:
    """None stands for what is not understood."""
    match data:
        case {"set": list(items)} | list(items):
            for item in items:
                yield from _nft_values(item)
        case {"range": [int(first), int(last)]}:
            yield range(first, last + 1)
        case int() | str() if not str(data).startswith("@"):
            yield str(data)
        case _:
            yield None
